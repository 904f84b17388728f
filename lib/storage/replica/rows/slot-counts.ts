/**
 * Counts the keys in each slot of database 0. DBSIZE and COUNTKEYSINSLOT need this when the node
 * emulates Redis Cluster, because the persistent counters are only per database.
 *
 * Slot counts are not stored. They are rebuilt from a snapshot by the recount scan, after every
 * open and whenever the counters are recomputed. Writes that commit during the scan update both the
 * current and the new counts. The result is exact because the snapshot is taken in the tick in
 * which the recount starts, with no batch in flight (storage/engine/integrity-check.ts): each batch is
 * either in the snapshot or committed after it.
 */

import { Deferred } from '../../../base/maybe-promise.ts';
import type { SlotSet } from '../../../model/ring/slot-set.ts';
import { slotCount, slotOf } from '../../../model/ring/slots.ts';
import type { CounterChange } from '../../engine/batch-row.ts';
import { expiringKeysCounter, liveKeysCounter } from '../../records/counters.ts';
import type { RecordKey } from '../../records/record-key.ts';
import type { RecordState } from '../../records/record-state.ts';

/** The only database of a Redis Cluster. */
export const clusterDatabase = 0;

interface Counts {
  readonly keys: Int32Array;
  readonly expires: Int32Array;
  /** Those of `keys` that have another Redis Cluster slot (model/ring/key-placement.ts). */
  readonly displaced: Int32Array;
  /** The same keys by their Redis Cluster slot, and then by the slot that stores them. */
  readonly displacedFrom: Map<number, Map<number, number>>;
}

type Kind = 'keys' | 'expires';

export interface SlotCount {
  readonly keys: number;
  readonly expires: number;
}

export class SlotCounts {
  #counts = noCounts();
  /** The counts being built by a running recount, including writes committed since it started. */
  #recount: Counts | undefined;
  /**
   * True if the database was flushed during the recount, so the rest of its snapshot must be
   * ignored.
   */
  #flushed = false;
  /** Resolves once the first recount has finished. */
  readonly completed: Deferred<void> = new Deferred<void>();

  get complete(): boolean {
    return !this.completed.pending;
  }

  /** Counts the keys that are stored in this slot, and that Redis Cluster assigns to it too. */
  ownKeysOf(slot: number): number {
    return this.of(slot).keys - (this.#counts.displaced[slot] ?? 0);
  }

  /** Counts the other keys of a Redis Cluster slot, by the slot that stores them. */
  displacedFrom(clusterSlot: number): ReadonlyMap<number, number> {
    return this.#counts.displacedFrom.get(clusterSlot) ?? new Map();
  }

  of(slot: number): SlotCount {
    return { keys: this.#counts.keys[slot] ?? 0, expires: this.#counts.expires[slot] ?? 0 };
  }

  sum(slots: SlotSet): SlotCount {
    let keys = 0;
    let expires = 0;
    for (let slot = slots.nextFrom(0); slot < slotCount; slot = slots.nextFrom(slot + 1)) {
      keys += this.#counts.keys[slot] ?? 0;
      expires += this.#counts.expires[slot] ?? 0;
    }
    return { keys, expires };
  }

  /** Applies the counter changes of a committed row to its slot. */
  committed(recordKey: RecordKey, changes: readonly CounterChange[]): void {
    for (const change of changes) {
      if ('reset' in change) continue;
      const kind = kinds.get(change.index);
      if (kind === undefined) continue;
      add(this.#counts, kind, recordKey, change.add);
      if (this.#recount !== undefined) add(this.#recount, kind, recordKey, change.add);
    }
  }

  /** Resets the counts after a flush of database 0 has committed. */
  flushed(): void {
    this.#counts = noCounts();
    if (this.#recount === undefined) return;
    this.#recount = noCounts();
    this.#flushed = true;
  }

  beginRecount(): void {
    this.#recount = noCounts();
    this.#flushed = false;
  }

  /** Counts a record of database 0 found by the recount scan. */
  found(recordKey: RecordKey, state: RecordState | undefined): void {
    if (this.#recount === undefined || this.#flushed) return;
    if (state === 'live' || state === 'expiring') add(this.#recount, 'keys', recordKey, 1);
    if (state === 'expiring') add(this.#recount, 'expires', recordKey, 1);
  }

  endRecount(): void {
    if (this.#recount === undefined) return;
    this.#counts = this.#recount;
    this.#recount = undefined;
    this.completed.resolve();
  }
}

const kinds: ReadonlyMap<number, Kind> = new Map([
  [liveKeysCounter(clusterDatabase), 'keys'],
  [expiringKeysCounter(clusterDatabase), 'expires'],
]);

function noCounts(): Counts {
  return {
    keys: new Int32Array(slotCount),
    expires: new Int32Array(slotCount),
    displaced: new Int32Array(slotCount),
    displacedFrom: new Map(),
  };
}

function add(counts: Counts, kind: Kind, { key, slot }: RecordKey, by: number): void {
  counts[kind][slot] = (counts[kind][slot] ?? 0) + by;
  const clusterSlot = kind === 'keys' ? slotOf(key) : slot;
  if (clusterSlot === slot) return;
  counts.displaced[slot] = (counts.displaced[slot] ?? 0) + by;
  const bySlot = counts.displacedFrom.get(clusterSlot) ?? new Map<number, number>();
  const count = (bySlot.get(slot) ?? 0) + by;
  if (count === 0) bySlot.delete(slot);
  else bySlot.set(slot, count);
  counts.displacedFrom.set(clusterSlot, bySlot);
}
