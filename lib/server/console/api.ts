/** The JSON that the console's page polls. It is private to the page and may change with it. */
import type { HealthVerdict, RingReport } from '../../cluster/status/ring-report.ts';
import type { SlowRequest } from '../activity/activity-messages.ts';

export const historyMs = 3_600_000;

/** The ring's traffic in the interval that ends at `atMs`. An idle interval has no percentiles. */
export interface TrafficPoint {
  readonly atMs: number;
  readonly requestsPerSecond: number;
  readonly errorsPerSecond: number;
  readonly p50Us: number | null;
  readonly p99Us: number | null;
  readonly p999Us: number | null;
}

export interface Traffic {
  /** The points after the request's `since` parameter, oldest first. */
  readonly points: readonly TrafficPoint[];
  /** Requests per second by member ID, for the members that the newest point covers. */
  readonly rates: Readonly<Record<string, number>>;
}

export interface SlowLogRow extends SlowRequest {
  readonly node: string;
}

export interface ConsoleState {
  readonly atMs: number;
  readonly report: RingReport;
  readonly verdict: HealthVerdict;
  /** Null if the user may not run INFO. */
  readonly traffic: Traffic | null;
  /** Newest first. Null if the user may not run SLOWLOG GET. */
  readonly slowLog: readonly SlowLogRow[] | null;
}
