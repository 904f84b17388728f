/** Collects rows of several keys for an atomic commit. */
import type { Hash64 } from '../../../base/keyed-hash.ts';
import type { CounterChange, StoreChange } from '../../engine/batch-row.ts';
import type { RecordKey } from '../../records/record-key.ts';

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

export interface RowWrite {
  readonly recordKey: RecordKey;
  readonly row: Buffer;
  readonly isNew: boolean;
  readonly counters: readonly CounterChange[];
  readonly change: Hash64;
}

/** Buffers row writes until `RowStore.writeAll` commits them. */
export class RowBatch implements RowSink<void> {
  readonly writes: RowWrite[] = [];
  readonly changes: StoreChange[] = [];
  readonly counters: CounterChange[] = [];

  write(
    recordKey: RecordKey,
    row: Buffer,
    isNew: boolean,
    changes: readonly StoreChange[],
    counters: readonly CounterChange[],
    { low, high }: Hash64,
  ): void {
    this.writes.push({ recordKey, row, isNew, counters, change: { low, high } });
    for (const change of changes) this.changes.push(change);
    for (const change of counters) this.counters.push(change);
  }
}
