/** Collects rows of several keys for an atomic commit. */
import type { Hash64 } from '../../../base/keyed-hash.ts';
import type { CounterChange, StoreChange } from '../../engine/batch-row.ts';
import type { RecordKey } from '../../records/record-key.ts';
import type { PendingWrite } from './overlay.ts';

/**
 * Accepts a key's new row (empty for a delete) and the related changes that must commit in the same
 * batch.
 */
export interface RowSink<T> {
  write(
    recordKey: RecordKey,
    row: Buffer,
    isNew: boolean,
    changes: readonly StoreChange[],
    counters: readonly CounterChange[],
    change: Hash64,
  ): T;
}

type CreatePending = (
  recordKey: RecordKey,
  row: Buffer,
  change: Hash64,
  counters: readonly CounterChange[],
) => PendingWrite;

/**
 * Buffers row writes until `RowStore.writeAll` commits them. It keeps as little as possible per row,
 * because the objects of a large batch live long enough to be copied by the garbage collector.
 */
export class RowBatch implements RowSink<void> {
  readonly pendings: PendingWrite[] = [];
  /** The writes of keys that had no row. */
  readonly additions: PendingWrite[] = [];
  readonly changes: StoreChange[] = [];
  readonly counters: CounterChange[] = [];
  readonly #createPending: CreatePending;

  constructor(createPending: CreatePending) {
    this.#createPending = createPending;
  }

  write(
    recordKey: RecordKey,
    row: Buffer,
    isNew: boolean,
    changes: readonly StoreChange[],
    counters: readonly CounterChange[],
    change: Hash64,
  ): void {
    const pending = this.#createPending(recordKey, row, change, counters);
    this.pendings.push(pending);
    if (isNew) this.additions.push(pending);
    for (const storeChange of changes) this.changes.push(storeChange);
    for (const counterChange of counters) this.#count(counterChange);
  }

  /** Sums up the changes to each counter. A batch changes only a few counters per database. */
  #count(change: CounterChange): void {
    const { counters } = this;
    let at = counters.length - 1;
    while (at >= 0 && counters[at]?.index !== change.index) at -= 1;
    const earlier = at < 0 ? undefined : counters[at];
    if (earlier !== undefined && 'add' in earlier && 'add' in change)
      counters[at] = { index: change.index, add: earlier.add + change.add };
    else counters.push(change);
  }
}
