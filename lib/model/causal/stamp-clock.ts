/**
 * The hybrid logical clock that numbers writes. A stamp is one safe integer:
 *
 *   stamp = (ms since 2020-01-01) * 4096 + counter          below 2^53 until the year 2089
 *
 * Invariant: `tick` strictly increases over the life of the clock, whatever the wall clock does. A
 * burst of more than 4096 ticks in one millisecond carries into the next; a wall clock that steps
 * back leaves the stamps counting on from where they were. Over restarts the invariant holds
 * because the owner of the clock starts it at a ceiling that it synced ahead of use.
 *
 * Stamps from other nodes lift the clock, so that the next write sorts after what this node has
 * seen; but only up to a second ahead of its own wall clock (rule: bounded clocks). Source:
 * Kulkarni et al. 2014, "Logical Physical Clocks".
 */
import { assert } from '../../base/assert.ts';

/** Hybrid logical clock: (ms since 2020-01-01) * 4096 + counter, a safe integer. */
export type Stamp = number;

/** 2020-01-01T00:00:00Z in ms since 1970. */
const epochAtMs = 1_577_836_800_000;
const ticksPerMs = 4096;
/** How far ahead of the own wall clock a stamp from another node may lift this clock. */
const aheadMsMax = 1000;

/** The difference between stamps so many milliseconds apart. */
export function ticksIn(ms: number): number {
  return ms * ticksPerMs;
}

/** The first stamp of a millisecond; 0 for an instant before 2020. */
export function stampOf(wallMs: number): Stamp {
  return Math.max(0, (wallMs - epochAtMs) * ticksPerMs);
}

/** The wall clock of a stamp in ms since 1970, to show to operators. */
export function wallMsOf(stamp: Stamp): number {
  return epochAtMs + Math.floor(stamp / ticksPerMs);
}

export class StampClock {
  #last: Stamp;

  /** No stamp up to `atLeast` will be given out. */
  constructor(atLeast: Stamp) {
    assert(Number.isSafeInteger(atLeast) && atLeast >= 0, 'a clock starts at a stamp');
    this.#last = atLeast;
  }

  /** The highest stamp that was given out or observed. */
  get last(): Stamp {
    return this.#last;
  }

  tick(wallMs: number): Stamp {
    this.#last = Math.max(this.#last + 1, stampOf(wallMs));
    assert(Number.isSafeInteger(this.#last), 'the clock has run out of stamps');
    return this.#last;
  }

  /** Returns false if the stamp is more than a second ahead; it does not lift the clock then. */
  observe(stamp: Stamp, wallMs: number): boolean {
    if (stamp <= this.#last) return true;
    if (stamp > stampOf(wallMs + aheadMsMax)) return false;
    this.#last = stamp;
    return true;
  }

  /** Lifts the clock without a limit: a flush, whose stamp every later write must exceed. */
  lift(stamp: Stamp): void {
    assert(Number.isSafeInteger(stamp), 'a stamp is a safe integer');
    if (stamp > this.#last) this.#last = stamp;
  }
}
