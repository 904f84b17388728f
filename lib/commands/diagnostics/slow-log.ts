/**
 * Stores the most recent slow requests for SLOWLOG. Durations include time spent waiting for the
 * disk and for other nodes. Arguments are truncated as in Redis (request-capture.ts), which bounds
 * the size of the log.
 */
import type { WaitTracker } from '../../base/runtime/wait-tracker.ts';
import type { Session } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';

export interface SlowLogEntry {
  readonly id: number;
  /** Unix time in seconds. */
  readonly atSeconds: number;
  readonly durationUs: number;
  readonly args: readonly Buffer[];
  readonly address: string;
  readonly name: string;
}

/**
 * A wait is reported if it lasts at least this fraction of the slow log threshold, and at least
 * `minReportedWaitMs`.
 */
const reportedWaitFraction = 0.1;
const minReportedWaitMs = 1;

export class SlowLog {
  #entries: SlowLogEntry[] = [];
  #lastId = -1;
  #thresholdMs = 0;
  #maxEntries = 0;

  constructor(settings: Settings, longWaits: WaitTracker) {
    const read = (): void => {
      const thresholdUs = settings.number('slowlog-log-slower-than');
      this.#thresholdMs = thresholdUs < 0 ? Number.POSITIVE_INFINITY : thresholdUs / 1000;
      this.#maxEntries = settings.number('slowlog-max-len');
      this.#entries = this.#entries.slice(0, this.#maxEntries);
      longWaits.thresholdMs = this.isOn
        ? Math.max(minReportedWaitMs, this.#thresholdMs * reportedWaitFraction)
        : Number.POSITIVE_INFINITY;
    };
    settings.onChange('slowlog-log-slower-than', read);
    settings.onChange('slowlog-max-len', read);
    read();
  }

  /** False if the configuration disables the slow log. */
  get isOn(): boolean {
    return this.#maxEntries > 0 && this.#thresholdMs !== Number.POSITIVE_INFINITY;
  }

  /** Newest first. */
  get entries(): readonly SlowLogEntry[] {
    return this.#entries;
  }

  isSlow(durationMs: number): boolean {
    return durationMs >= this.#thresholdMs && this.isOn;
  }

  /**
   * Returns how many of the oldest requests in a batch of `count` to skip because they would not
   * fit in the log. Skipped requests still consume entry ids.
   */
  skipOverflow(count: number): number {
    const skipped = Math.max(0, count - this.#maxEntries);
    this.#lastId += skipped;
    return skipped;
  }

  /** `args` are retained, so they must not be borrowed buffers. */
  add(session: Session, args: readonly Buffer[], durationMs: number, nowMs: number): void {
    this.#lastId += 1;
    this.#entries.unshift({
      id: this.#lastId,
      atSeconds: Math.floor(nowMs / 1000),
      durationUs: Math.round(durationMs * 1000),
      args,
      address: session.address,
      name: session.name,
    });
    if (this.#entries.length > this.#maxEntries) this.#entries.pop();
  }

  clear(): void {
    this.#entries = [];
  }
}
