/**
 * Records whose version vector was long when they were written. A node that restarts and writes a
 * key again adds an actor to it. The owners may agree to forget actors that are gone
 * (replication/antientropy/reaper.ts).
 */

import type { Clock } from '../../base/runtime/ports.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { lastingPlace, type Place } from '../records/place.ts';

/** Owners and fallbacks need no more actors than this at once. */
const actorsUsual = 10;
/** Records noted at once; others are found when they are written again. */
const recordsMax = 10_000;

export interface CrowdedRecord {
  readonly place: Place;
  /** As it was when the record was noted. */
  readonly vv: VersionVector;
  readonly atMs: number;
}

export class CrowdedRecords {
  readonly #clock: Clock;
  /** By id, oldest first. */
  readonly #noted = new Map<string, CrowdedRecord>();
  /** Records that were taken, and when each may be noted again. */
  readonly #taken = new Map<string, { readonly record: CrowdedRecord; readonly untilMs: number }>();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  note(place: Place, vv: VersionVector): void {
    if (vv.length <= actorsUsual || this.#noted.size >= recordsMax) return;
    if (this.#noted.has(place.id) || this.#taken.has(place.id)) return;
    const atMs = this.#clock.monotonicMs();
    this.#noted.set(place.id, { place: lastingPlace(place), vv, atMs });
  }

  /**
   * Takes out up to `count` records that were noted `ageMs` ago: actors that still write the key
   * have done so since. They are not noted again for `forMs`.
   */
  take(count: number, ageMs: number, forMs: number): readonly CrowdedRecord[] {
    const nowMs = this.#clock.monotonicMs();
    for (const [id, { untilMs }] of this.#taken) {
      if (untilMs > nowMs) break;
      this.#taken.delete(id);
    }
    const records: CrowdedRecord[] = [];
    for (const [id, record] of this.#noted) {
      if (records.length === count || record.atMs > nowMs - ageMs) break;
      records.push(record);
      this.#noted.delete(id);
      this.#taken.set(id, { record, untilMs: nowMs + forMs });
    }
    return records;
  }

  /** What came of those that were taken lately is void: they may not be written again. */
  putBack(): void {
    for (const [id, { record }] of this.#taken) this.#noted.set(id, record);
    this.#taken.clear();
  }
}
