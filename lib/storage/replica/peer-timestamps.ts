/**
 * Feeds the timestamps of remote records into the local hybrid clock, so that later writes sort
 * after everything this node has seen. A skewed timestamp, more than a second ahead, does not
 * advance the clock. Its record is still stored unchanged, and a warning is logged unless a restart
 * could explain the skew (rule: bounded clock skew).
 */

import type { System } from '../../base/runtime/interfaces.ts';
import {
  type HybridClock,
  type Timestamp,
  timestampFromMs,
  timestampToMs,
} from '../../model/causal/hybrid-clock.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';

const logPeriodMs = 60_000;
/**
 * How far ahead a restarted node's timestamps may legitimately be: its clock resumes at the
 * persisted ceiling, and wall clocks differ.
 */
const restartAheadMs = 15_000;

export class PeerTimestamps {
  readonly #system: System;
  readonly #clock: HybridClock;
  #highestSkewed: Timestamp = 0;
  #loggedAtMs = Number.NEGATIVE_INFINITY;
  /** Number of records received with a skewed timestamp since startup. */
  skewedRecords = 0;

  constructor(system: System, clock: HybridClock) {
    this.#system = system;
    this.#clock = clock;
  }

  /** The highest timestamp issued or seen, including skewed ones. */
  get newest(): Timestamp {
    return Math.max(this.#clock.last, this.#highestSkewed);
  }

  /**
   * The timestamp that a flush must exceed. Like `newest`, but capped at the skew that a restart
   * can explain: a killed process resumes up to ten seconds ahead.
   */
  get newestPlausible(): Timestamp {
    const limit = timestampFromMs(this.#system.clock.wallMs() + restartAheadMs);
    return Math.max(this.#clock.last, Math.min(this.#highestSkewed, limit));
  }

  /**
   * Observes only the highest timestamp of a version vector. Returns false if it is skewed; the
   * caller must then use `observe`.
   */
  observeNewest(timestamp: Timestamp): boolean {
    if (timestamp <= this.#clock.last) return true;
    return this.#clock.observe(timestamp, this.#system.clock.wallMs());
  }

  /**
   * Advances the local clock to that of a coordinator this node is replacing, so that new writes
   * sort after the old coordinator's. The jump is capped at the skew that a restart can explain.
   */
  advanceTo(timestamp: Timestamp): void {
    this.#clock.advanceTo(
      Math.min(timestamp, timestampFromMs(this.#system.clock.wallMs() + restartAheadMs)),
    );
  }

  observe(vv: VersionVector): void {
    const nowMs = this.#system.clock.wallMs();
    let maxSkewed = 0;
    for (const { timestamp } of vv) {
      if (!this.#clock.observe(timestamp, nowMs)) maxSkewed = Math.max(maxSkewed, timestamp);
    }
    if (maxSkewed > 0) this.#recordSkew(maxSkewed, nowMs);
  }

  #recordSkew(timestamp: Timestamp, nowMs: number): void {
    this.skewedRecords += 1;
    const isNewHigh = timestamp > this.#highestSkewed;
    this.#highestSkewed = Math.max(this.#highestSkewed, timestamp);
    if (!isNewHigh || timestamp <= timestampFromMs(nowMs + restartAheadMs)) return;
    const { clock, log } = this.#system;
    if (clock.monotonicMs() - this.#loggedAtMs < logPeriodMs) return;
    this.#loggedAtMs = clock.monotonicMs();
    log.warning('received a record with a timestamp far ahead of the local clock', {
      aheadMs: timestampToMs(timestamp) - nowMs,
      records: this.skewedRecords,
    });
  }
}
