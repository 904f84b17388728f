/** What the write path and the flush of a node with a `region` need from its links. */

import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { StagedRow } from '../../storage/replica/record-store.ts';

export interface RegionHooks {
  /** True if another region may write this ring's keys. */
  isLinked(): boolean;
  /** This region's number, or undefined if the ring has never been linked. */
  ownNumber(): number | undefined;
  /** The time from which every member is assumed to know of another region, or infinity if there is none. */
  linkedSince(): Timestamp;
  /** Every acknowledged write of another region up to this timestamp has arrived (rule: region gaps). */
  gaplessUpTo(): Timestamp;
  /** Reconciles the key again once `gaplessUpTo` has reached `timestamp`. */
  reconcileAfter(meta: RecordKey, timestamp: Timestamp): void;
  /** Sends the rows of a transaction to the other regions. Call it before the client gets a reply. */
  ship(rows: readonly StagedRow[]): void;
  /** Call instead of `ship` for a write that may be acknowledged but cannot be sent from here. */
  reportGap(): void;
  /** Returns a timestamp above all writes that the other regions can make before a flush reaches them. */
  prepareFlush(dbs: readonly number[]): Promise<Timestamp>;
  /** Resolves with the names of the regions that have not confirmed the flush. */
  flush(body: Buffer): Promise<readonly string[]>;
}
