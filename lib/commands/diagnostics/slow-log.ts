/**
 * SLOWLOG: the latest requests that took long, their waits for the disk and for other nodes
 * included. What is kept of a request is cut as Redis cuts it (request-notes.ts), so the log is
 * small whatever clients send.
 */
import type { LongWaits } from '../../base/runtime/long-waits.ts';
import type { Session } from '../session/session.ts';
import type { Settings } from '../settings/settings.ts';

export interface SlowRequest {
  readonly id: number;
  /** Wall clock, seconds. */
  readonly atSeconds: number;
  readonly tookUs: number;
  readonly args: readonly Buffer[];
  readonly address: string;
  readonly name: string;
}

/** A wait is named if it takes this share of what makes a request slow, and at least so long. */
const shareNamed = 0.1;
const namedMinMs = 1;

export class SlowLog {
  #entries: SlowRequest[] = [];
  #lastId = -1;
  #thresholdMs = 0;
  #entriesMax = 0;

  constructor(settings: Settings, longWaits: LongWaits) {
    const read = (): void => {
      const thresholdUs = settings.number('slowlog-log-slower-than');
      this.#thresholdMs = thresholdUs < 0 ? Number.POSITIVE_INFINITY : thresholdUs / 1000;
      this.#entriesMax = settings.number('slowlog-max-len');
      this.#entries = this.#entries.slice(0, this.#entriesMax);
      longWaits.shortestMs = this.isOn
        ? Math.max(namedMinMs, this.#thresholdMs * shareNamed)
        : Number.POSITIVE_INFINITY;
    };
    settings.onChange('slowlog-log-slower-than', read);
    settings.onChange('slowlog-max-len', read);
    read();
  }

  /** Whether requests may have to be kept at all. */
  get isOn(): boolean {
    return this.#entriesMax > 0 && this.#thresholdMs !== Number.POSITIVE_INFINITY;
  }

  /** Latest first. */
  get entries(): readonly SlowRequest[] {
    return this.#entries;
  }

  isSlow(tookMs: number): boolean {
    return tookMs >= this.#thresholdMs && this.isOn;
  }

  /**
   * Of `count` slow requests that come at once, the log may have room for the last ones only.
   * Returns how many are passed over; they count all the same.
   */
  pass(count: number): number {
    const passed = Math.max(0, count - this.#entriesMax);
    this.#lastId += passed;
    return passed;
  }

  /** `args` are owned. */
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
