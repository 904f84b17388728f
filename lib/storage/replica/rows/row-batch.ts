/** Collects rows of several keys for an atomic commit. */
import type { Hash64 } from '../../../base/keyed-hash.ts';
import type { Change, TallyChange } from '../../engine/batch-row.ts';
import type { Place } from '../../records/place.ts';

/**
 * Accepts a key's new row (empty for a delete) and the related changes that must commit in the same
 * batch.
 */
export interface RowSink<T> {
  write(
    place: Place,
    row: Buffer,
    isNew: boolean,
    changes: readonly Change[],
    tallies: readonly TallyChange[],
    change: Hash64,
  ): T;
}

export interface RowWrite {
  readonly place: Place;
  readonly row: Buffer;
  readonly isNew: boolean;
  readonly tallies: readonly TallyChange[];
  readonly change: Hash64;
}

/** Buffers row writes until `RowStore.writeAll` commits them. */
export class RowBatch implements RowSink<void> {
  readonly writes: RowWrite[] = [];
  readonly changes: Change[] = [];
  readonly tallies: TallyChange[] = [];

  write(
    place: Place,
    row: Buffer,
    isNew: boolean,
    changes: readonly Change[],
    tallies: readonly TallyChange[],
    { low, high }: Hash64,
  ): void {
    this.writes.push({ place, row, isNew, tallies, change: { low, high } });
    for (const change of changes) this.changes.push(change);
    for (const change of tallies) this.tallies.push(change);
  }
}
