/**
 * Tracks records with long version vectors. A vector gains an actor when a restarted node writes
 * the key again. The owners can later agree to prune retired actors
 * (replication/antientropy/reaper.ts).
 */

import type { Clock } from '../../base/runtime/interfaces.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { copyRecordKey, type RecordKey } from '../records/record-key.ts';

/**
 * Vectors up to this length are normal: a key's owners and fallbacks never need more active actors.
 */
const maxNormalActors = 10;
/** Maximum number of queued records. Others are picked up on their next write. */
const maxRecords = 10_000;

export interface VectorPruneCandidate {
  readonly recordKey: RecordKey;
  /** The version vector at the time the record was queued. */
  readonly vv: VersionVector;
  readonly atMs: number;
}

export class VectorPruneCandidates {
  readonly #clock: Clock;
  /** Queued records by ID, oldest first. */
  readonly #queued = new Map<string, VectorPruneCandidate>();
  /** Records returned by `take`, with the time at which each may be queued again. */
  readonly #taken = new Map<
    string,
    { readonly record: VectorPruneCandidate; readonly untilMs: number }
  >();

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  consider(recordKey: RecordKey, vv: VersionVector): void {
    if (vv.length <= maxNormalActors || this.#queued.size >= maxRecords) return;
    if (this.#queued.has(recordKey.id) || this.#taken.has(recordKey.id)) return;
    const atMs = this.#clock.monotonicMs();
    this.#queued.set(recordKey.id, { recordKey: copyRecordKey(recordKey), vv, atMs });
  }

  /**
   * Dequeues up to `count` records queued at least `ageMs` ago, long enough for active actors to
   * have written again. They cannot be requeued for `forMs`.
   */
  take(count: number, ageMs: number, forMs: number): readonly VectorPruneCandidate[] {
    const nowMs = this.#clock.monotonicMs();
    for (const [id, { untilMs }] of this.#taken) {
      if (untilMs > nowMs) break;
      this.#taken.delete(id);
    }
    const records: VectorPruneCandidate[] = [];
    for (const [id, record] of this.#queued) {
      if (records.length === count || record.atMs > nowMs - ageMs) break;
      records.push(record);
      this.#queued.delete(id);
      this.#taken.set(id, { record, untilMs: nowMs + forMs });
    }
    return records;
  }

  /**
   * Requeues recently taken records after their pruning was cancelled, since no later write may
   * come to queue them.
   */
  requeue(): void {
    for (const [id, { record }] of this.#taken) this.#queued.set(id, record);
    this.#taken.clear();
  }
}
