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

import type { SlotSet } from '../../../model/ring/slot-set.ts';
import { slotCount } from '../../../model/ring/slots.ts';
import type { CounterChange } from '../../engine/batch-row.ts';
import { expiringKeysCounter, liveKeysCounter } from '../../records/counters.ts';
import type { RecordState } from '../../records/record-state.ts';

/** The only database of a Redis Cluster. */
export const clusterDatabase = 0;

interface Counts {
  readonly keys: Int32Array;
  readonly expires: Int32Array;
}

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
  #complete = false;

  /** True once the first recount has finished. */
  get complete(): boolean {
    return this.#complete;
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
  committed(slot: number, changes: readonly CounterChange[]): void {
    for (const change of changes) {
      if ('reset' in change) continue;
      const kind = kinds.get(change.index);
      if (kind === undefined) continue;
      add(this.#counts[kind], slot, change.add);
      if (this.#recount !== undefined) add(this.#recount[kind], slot, change.add);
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
  found(slot: number, state: RecordState | undefined): void {
    if (this.#recount === undefined || this.#flushed) return;
    if (state === 'live' || state === 'expiring') add(this.#recount.keys, slot, 1);
    if (state === 'expiring') add(this.#recount.expires, slot, 1);
  }

  endRecount(): void {
    if (this.#recount === undefined) return;
    this.#counts = this.#recount;
    this.#recount = undefined;
    this.#complete = true;
  }
}

const kinds: ReadonlyMap<number, keyof Counts> = new Map([
  [liveKeysCounter(clusterDatabase), 'keys'],
  [expiringKeysCounter(clusterDatabase), 'expires'],
]);

function noCounts(): Counts {
  return { keys: new Int32Array(slotCount), expires: new Int32Array(slotCount) };
}

function add(counts: Int32Array, slot: number, by: number): void {
  counts[slot] = (counts[slot] ?? 0) + by;
}
