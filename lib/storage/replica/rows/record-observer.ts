/**
 * Observer interface for committed record changes and for the records found by a full scan. The
 * Merkle trees implement it from a higher layer (replication/antientropy/merkle-trees.ts).
 */
import type { Hash64 } from '../../../base/keyed-hash.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';

/** A record's position in the hash space. */
export interface HashLocation {
  readonly hash32: number;
  readonly slot: number;
  readonly db: number;
}

export interface RecordObserver {
  /**
   * Stores in `change` the hash delta of replacing `before` with `row`. Either row may be absent.
   */
  computeDelta(
    change: Hash64,
    key: Buffer,
    before: Buffer | undefined,
    row: Buffer | undefined,
    flushTimestamp: Timestamp,
  ): void;
  /** Called with the hash delta once the change is committed. */
  committed(location: HashLocation, change: Hash64): void;
  /** Called when a flush of these databases is committed. */
  flushed(dbs: readonly number[]): void;
  /** Marks the observer's state as unreliable until the next recount scan completes. */
  invalidate(): void;
  /** Called in the tick in which the recount takes its snapshot, while no batch is in flight. */
  beginRecount(): void;
  /** Called for each intact row in the recount's snapshot. */
  found(location: HashLocation, key: Buffer, row: Buffer, flushTimestamp: Timestamp): void;
  endRecount(): void;
}
