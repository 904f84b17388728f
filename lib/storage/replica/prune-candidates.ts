/**
 * Tracks records with long version vectors or large counters. Both grow when a restarted node writes
 * the key again. The owners can later agree to prune retired actors
 * (replication/antientropy/reaper.ts).
 */

import type { Clock } from '../../base/runtime/interfaces.ts';
import { dotBytes, newWinnerView, peekWinner } from '../../model/causal/record-codec.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { storedCollectionKind } from '../records/meta-row.ts';
import { copyRecordKey, type RecordKey } from '../records/record-key.ts';
import { isCounterRow, recordStart, versionVectorIn } from '../records/stored-record.ts';

/**
 * Vectors up to this length are normal: a key's owners and fallbacks never need more active actors.
 */
const maxNormalActors = 10;
/** A counter's row may have this much metadata, which is enough for three writers. */
const maxNormalCounterBytes = 220;
/** No shorter row can exceed either limit. */
const minCandidateBytes = maxNormalActors * dotBytes;
/** Maximum number of queued records. Others are picked up on their next write or at startup. */
const maxRecords = 10_000;

export interface VectorPruneCandidate {
  readonly recordKey: RecordKey;
  /** The version vector at the time the record was queued. */
  readonly vv: VersionVector;
  readonly atMs: number;
  isCounter: boolean;
  /** If set, the record is queued again with this vector after the current attempt. */
  nextVv?: VersionVector;
}

export class VectorPruneCandidates {
  /** The number of linked regions, each of which has its own writers. */
  regions = 1;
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

  consider(recordKey: RecordKey, row: Buffer): void {
    if (row.length < minCandidateBytes || !isOversized(row, this.regions)) return;
    const vv = versionVectorIn(row);
    const known = this.#queued.get(recordKey.id) ?? this.#taken.get(recordKey.id)?.record;
    if (known === undefined) this.#enqueue(copyRecordKey(recordKey), vv, isCounterRow(row));
    else {
      known.nextVv = vv;
      known.isCounter = isCounterRow(row);
    }
  }

  #enqueue(recordKey: RecordKey, vv: VersionVector, isCounter: boolean): void {
    if (this.#queued.size >= maxRecords) return;
    this.#queued.set(recordKey.id, { recordKey, vv, isCounter, atMs: this.#clock.monotonicMs() });
  }

  /**
   * Dequeues up to `count` records queued at least `ageMs` ago, long enough for active actors to
   * have written again. They cannot be requeued for `forMs`.
   */
  take(count: number, ageMs: number, forMs: number): readonly VectorPruneCandidate[] {
    const nowMs = this.#clock.monotonicMs();
    for (const [id, { record, untilMs }] of this.#taken) {
      if (untilMs > nowMs) break;
      this.#taken.delete(id);
      if (record.nextVv) this.#enqueue(record.recordKey, record.nextVv, record.isCounter);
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

const winnerView = newWinnerView();

function isOversized(row: Buffer, regions: number): boolean {
  const start = recordStart(row);
  // The vector of a collection's key is never pruned, because it marks the deleted elements.
  if ((row[start + 1] ?? 0) > regions * maxNormalActors) return storedCollectionKind(row) === 0;
  if (row.length <= maxNormalCounterBytes || !isCounterRow(row)) return false;
  const { valueStart, valueEnd } = peekWinner(row, start, winnerView);
  return row.length - (valueEnd - valueStart) > regions * maxNormalCounterBytes;
}
