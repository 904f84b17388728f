/**
 * The hybrid logical clock (HLC) that timestamps writes. A timestamp is a single safe integer:
 *
 *   timestamp = (ms since 2020-01-01) * 4096 + counter          below 2^53 until the year 2089
 *
 * Invariant: `tick` is strictly increasing, regardless of the wall clock. More than 4096 ticks in
 * one millisecond carry into the next, and if the wall clock steps back, counting continues from
 * the last timestamp. The invariant survives restarts because the caller starts the clock at an
 * upper bound that was synced to disk in advance.
 *
 * Timestamps from other nodes advance the clock so that the next write sorts after everything this
 * node has seen, but never to more than one second ahead of the local wall clock
 * (rule: bounded clock skew). Source: Kulkarni et al. 2014, "Logical Physical Clocks".
 */
import { assert } from '../../base/assert.ts';

/**
 * A hybrid logical clock timestamp: (ms since 2020-01-01) * 4096 + counter. Always a safe integer.
 */
export type Timestamp = number;

/** 2020-01-01T00:00:00Z in ms since 1970. */
const epochAtMs = 1_577_836_800_000;
const ticksPerMs = 4096;
/**
 * Maximum distance ahead of the local wall clock to which a remote timestamp may advance this
 * clock.
 */
const maxSkewMs = 1000;

/** Converts a duration in milliseconds to a difference between timestamps. */
export function msToClockTicks(ms: number): number {
  return ms * ticksPerMs;
}

/** Returns the first HLC timestamp of a Unix millisecond, or 0 for a time before 2020. */
export function timestampFromMs(wallMs: number): Timestamp {
  return Math.max(0, (wallMs - epochAtMs) * ticksPerMs);
}

/** Converts an HLC timestamp to Unix milliseconds, for display to operators. */
export function timestampToMs(timestamp: Timestamp): number {
  return epochAtMs + Math.floor(timestamp / ticksPerMs);
}

export class HybridClock {
  #last: Timestamp;

  /** Every timestamp issued will be greater than `floor`. */
  constructor(floor: Timestamp) {
    assert(
      Number.isSafeInteger(floor) && floor >= 0,
      'the initial timestamp must be a non-negative safe integer',
    );
    this.#last = floor;
  }

  /** The highest timestamp issued or observed so far. */
  get last(): Timestamp {
    return this.#last;
  }

  tick(wallMs: number): Timestamp {
    this.#last = Math.max(this.#last + 1, timestampFromMs(wallMs));
    assert(Number.isSafeInteger(this.#last), 'the hybrid clock has run out of timestamps');
    return this.#last;
  }

  /**
   * Calls `run` with the clock set back to `from`, so that it gets the same timestamps as an earlier
   * call. It may write only keys that have been locked since the clock showed `from`.
   */
  repeatFrom<T>(from: Timestamp, run: () => T): T {
    const last = this.#last;
    this.#last = from;
    try {
      return run();
    } finally {
      this.#last = Math.max(last, this.#last);
    }
  }

  /**
   * Advances the clock to a remote timestamp. Returns false, without advancing, if the timestamp is
   * more than a second ahead.
   */
  observe(timestamp: Timestamp, wallMs: number): boolean {
    if (timestamp <= this.#last) return true;
    if (timestamp > timestampFromMs(wallMs + maxSkewMs)) return false;
    this.#last = timestamp;
    return true;
  }

  /**
   * Advances the clock without the skew limit. Used for a timestamp that all later writes must
   * exceed, such as that of a flush.
   */
  advanceTo(timestamp: Timestamp): void {
    assert(Number.isSafeInteger(timestamp), 'timestamp must be a safe integer');
    if (timestamp > this.#last) this.#last = timestamp;
  }
}
