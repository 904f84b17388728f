/**
 * An interface that receives every committed record, and all records whenever the storage is
 * scanned. The hash trees implement it (replication/antientropy/hash-trees.ts), which are on a higher floor.
 */
import type { Hash64 } from '../../../base/keyed-hash.ts';
import type { Stamp } from '../../../model/causal/stamp-clock.ts';

/** Where a record lies in the hash space. */
export interface Hashed {
  readonly hash32: number;
  readonly slot: number;
  readonly db: number;
}

export interface RecordFollower {
  /** Fills `change` with the effect of replacing one row by another; either may be missing. */
  weigh(
    change: Hash64,
    key: Buffer,
    before: Buffer | undefined,
    row: Buffer | undefined,
    flushStamp: Stamp,
  ): void;
  /** The change is committed. */
  committed(place: Hashed, change: Hash64): void;
  /** A flush of these databases is committed. */
  flushed(dbs: readonly number[]): void;
  /** The counts may be wrong until the next census has ended. */
  doubt(): void;
  /** Called in the turn in which a snapshot is taken, while no batch is in flight. */
  beginCensus(): void;
  /** The snapshot has this sound row. */
  found(place: Hashed, key: Buffer, row: Buffer, flushStamp: Stamp): void;
  endCensus(): void;
}
