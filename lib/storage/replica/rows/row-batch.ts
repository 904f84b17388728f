/** New rows of several keys that are to be committed together or not at all. */
import type { Hash64 } from '../../../base/keyed-hash.ts';
import type { Change, TallyChange } from '../../engine/batch-row.ts';
import type { Place } from '../../records/place.ts';

/** Takes the new row of a key (empty: none) with all that changes in the same batch. */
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

/** Collects what `Rows.writeAll` commits. */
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
