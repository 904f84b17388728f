/**
 * Stores the most recent slow requests for SLOWLOG. Durations include time spent waiting for the
 * disk and for other nodes. Arguments are truncated as in Redis (request-notes.ts), which bounds
 * the size of the log.
 */
import type { WaitTracker } from '../../base/runtime/long-waits.ts';
import type { Session } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';

export interface SlowRequest {
  readonly id: number;
  /** Unix time in seconds. */
  readonly atSeconds: number;
  readonly tookUs: number;
  readonly args: readonly Buffer[];
  readonly address: string;
  readonly name: string;
}

/**
 * A wait is reported if it lasts at least this fraction of the slow log threshold, and at least
 * `minReportedWaitMs`.
 */
const shareNamed = 0.1;
const namedMinMs = 1;

export class SlowLog {
  #entries: SlowRequest[] = [];
  #lastId = -1;
  #thresholdMs = 0;
  #entriesMax = 0;

  constructor(settings: Settings, longWaits: WaitTracker) {
    const read = (): void => {
      const thresholdUs = settings.number('slowlog-log-slower-than');
      this.#thresholdMs = thresholdUs < 0 ? Number.POSITIVE_INFINITY : thresholdUs / 1000;
      this.#entriesMax = settings.number('slowlog-max-len');
      this.#entries = this.#entries.slice(0, this.#entriesMax);
      longWaits.thresholdMs = this.isOn
        ? Math.max(namedMinMs, this.#thresholdMs * shareNamed)
        : Number.POSITIVE_INFINITY;
    };
    settings.onChange('slowlog-log-slower-than', read);
    settings.onChange('slowlog-max-len', read);
    read();
  }

  /** False if the configuration disables the slow log. */
  get isOn(): boolean {
    return this.#entriesMax > 0 && this.#thresholdMs !== Number.POSITIVE_INFINITY;
  }

  /** Newest first. */
  get entries(): readonly SlowRequest[] {
    return this.#entries;
  }

  isSlow(tookMs: number): boolean {
    return tookMs >= this.#thresholdMs && this.isOn;
  }

  /**
   * Returns how many of the oldest requests in a batch of `count` to skip because they would not
   * fit in the log. Skipped requests still consume entry ids.
   */
  pass(count: number): number {
    const passed = Math.max(0, count - this.#entriesMax);
    this.#lastId += passed;
    return passed;
  }

  /** `args` are retained, so they must not be borrowed buffers. */
  add(session: Session, args: readonly Buffer[], tookMs: number, nowMs: number): void {
    this.#lastId += 1;
    this.#entries.unshift({
      id: this.#lastId,
      atSeconds: Math.floor(nowMs / 1000),
      tookUs: Math.round(tookMs * 1000),
      args,
      address: session.address,
      name: session.name,
    });
    if (this.#entries.length > this.#entriesMax) this.#entries.pop();
  }

  clear(): void {
    this.#entries = [];
  }
}
