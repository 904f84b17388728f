/**
 * Handles the stamps of records from other nodes. They lift the own clock, so that later writes
 * sort after what this node has seen. A wild stamp, more than a second ahead, does not; its record
 * is stored as it is, and the log says so unless a restart explains it (rule: bounded clocks).
 */

import type { System } from '../../base/runtime/ports.ts';
import { type Stamp, type StampClock, stampOf, wallMsOf } from '../../model/causal/stamp-clock.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';

const logPeriodMs = 60_000;
/**
 * How far stamps may be ahead after a restart: the clock starts at its ceiling, and wall clocks
 * differ.
 */
const restartAheadMs = 15_000;

export class PeerStamps {
  readonly #system: System;
  readonly #clock: StampClock;
  #highestWild: Stamp = 0;
  #loggedAtMs = Number.NEGATIVE_INFINITY;
  /** The number of records with a wild stamp since the start. */
  wild = 0;

  constructor(system: System, clock: StampClock) {
    this.#system = system;
    this.#clock = clock;
  }

  /** The highest stamp given out or seen, including wild ones. */
  get newest(): Stamp {
    return Math.max(this.#clock.last, this.#highestWild);
  }

  /**
   * The stamp that a flush must exceed: as `newest`, but ignoring wild stamps that no restart
   * explains. A process that was killed starts at a ceiling up to ten seconds ahead.
   */
  get credible(): Stamp {
    const limit = stampOf(this.#system.clock.wallMs() + restartAheadMs);
    return Math.max(this.#clock.last, Math.min(this.#highestWild, limit));
  }

  /**
   * Observes the highest stamp of a vector; false if it is wild, so that each stamp must be
   * observed.
   */
  observeNewest(stamp: Stamp): boolean {
    return this.#clock.observe(stamp, this.#system.clock.wallMs());
  }

  /**
   * Lifts the own clock to the stamp of a member in whose stead this node writes from now on, so
   * that its writes sort after all of that member's: up to what a restart explains.
   */
  follow(stamp: Stamp): void {
    this.#clock.lift(Math.min(stamp, stampOf(this.#system.clock.wallMs() + restartAheadMs)));
  }

  observe(vv: VersionVector): void {
    const nowMs = this.#system.clock.wallMs();
    let wildest = 0;
    for (const { stamp } of vv) {
      if (!this.#clock.observe(stamp, nowMs)) wildest = Math.max(wildest, stamp);
    }
    if (wildest > 0) this.#note(wildest, nowMs);
  }

  #note(stamp: Stamp, nowMs: number): void {
    this.wild += 1;
    const isNews = stamp > this.#highestWild;
    this.#highestWild = Math.max(this.#highestWild, stamp);
    if (!isNews || stamp <= stampOf(nowMs + restartAheadMs)) return;
    const { clock, log } = this.#system;
    if (clock.monotonicMs() - this.#loggedAtMs < logPeriodMs) return;
    this.#loggedAtMs = clock.monotonicMs();
    log.warning('a record comes from a clock far ahead of this one', {
      aheadMs: wallMsOf(stamp) - nowMs,
      records: this.wild,
    });
  }
}
