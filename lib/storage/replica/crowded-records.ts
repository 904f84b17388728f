/**
 * Tracks records with long version vectors. A vector gains an actor when a restarted node writes
 * the key again. The owners can later agree to prune retired actors
 * (replication/antientropy/reaper.ts).
 */

import type { Clock } from '../../base/runtime/ports.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { lastingPlace, type Place } from '../records/place.ts';

/**
 * Vectors up to this length are normal: a key's owners and fallbacks never need more active actors.
 */
const actorsUsual = 10;
/** Maximum number of queued records. Others are picked up on their next write. */
const recordsMax = 10_000;

export interface CrowdedRecord {
  readonly place: Place;
  /** The version vector at the time the record was queued. */
  readonly vv: VersionVector;
  readonly atMs: number;
}

export class CrowdedRecords {
  readonly #clock: Clock;
  /** Queued records by ID, oldest first. */
  readonly #noted = new Map<string, CrowdedRecord>();
  /** Records returned by `take`, with the time at which each may be queued again. */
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
   * Dequeues up to `count` records queued at least `ageMs` ago, long enough for active actors to
   * have written again. They cannot be requeued for `forMs`.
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

  /**
   * Requeues recently taken records after their pruning was cancelled, since no later write may
   * come to queue them.
   */
  putBack(): void {
    for (const [id, { record }] of this.#taken) this.#noted.set(id, record);
    this.#taken.clear();
  }
}
