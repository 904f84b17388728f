/** The data from which one response to `/metrics` is rendered. */
import type { RegionsReport } from '../../cluster/status/ring-report.ts';
import type { MemberView } from '../../commands/core/deps.ts';
import type { CommandMetrics } from '../../commands/server/command-metrics.ts';
import type { KeyCounts } from '../../commands/server/info.ts';

/** A running process returns to `starting` when DYN.RING JOIN restarts its node. */
export const phases = ['starting', 'running', 'stopping'] as const;
export type Phase = (typeof phases)[number];

export interface NodeSnapshot extends Omit<CommandMetrics, 'countKeys'> {
  readonly members: readonly Pick<MemberView, 'id' | 'name' | 'state'>[];
  /** Non-empty databases, as in INFO keyspace. */
  readonly keyspace: readonly KeyCounts[];
  /** Undefined unless the node has a `region`. */
  readonly regions?: RegionsReport | undefined;
  readonly hintQuotaBytes: number;
  readonly cacheLimitBytes: number;
}

export interface Snapshot {
  readonly version: string;
  readonly phase: Phase;
  readonly isReady: boolean;
  readonly startedAtMs: number;
  readonly eventLoopBusyMs: number;
  readonly heapUsedBytes: number;
  readonly heapLimitBytes: number;
  /** Expiry time of the server certificate, or undefined without TLS. */
  readonly certificateExpiresAtMs: number | undefined;
  /** Undefined unless the phase is `running`. */
  readonly node: NodeSnapshot | undefined;
}
