/** The interface between the execute stage and the ways of committing a transaction. */

import { RedisError } from '../../../base/errors.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import type { CommitWaiter } from '../../../storage/engine/write-batch.ts';
import type { RecordStore, StagedRow } from '../../../storage/replica/record-store.ts';
import type { StagedRecord } from '../../../storage/replica/staged-record.ts';
import type { PoppedElements } from '../../transactions/key-elements.ts';
import type { UnackedPop } from '../../transactions/transaction.ts';
import type { Batch } from '../requests/batch.ts';
import type { WriteRequest } from '../requests/write-request.ts';

export interface Commit {
  /**
   * Called in the tick in which the transaction executed. Throws if it is refused, in which case
   * nothing was written. Otherwise it later calls `resolve`, once the writes are durable and no later
   * read can return older data than the transaction saw, or `reject`.
   */
  commit(executed: ExecutedTransaction): void;
}

export interface ExecutedTransaction extends CommitWaiter {
  readonly request: WriteRequest;
  /** Undefined if the transaction needed no locks. */
  readonly batch: Batch | undefined;
  readonly store: RecordStore;
  /** The new rows, in timestamp order. The log and all peers get these same bytes. */
  readonly rows: readonly StagedRow[];
  /** The records that were opened. Valid only during `commit`. */
  readonly read: readonly StagedRecord[];
  /** The flush timestamp of each database that was flushed. */
  readonly flushes: ReadonlyMap<number, Timestamp>;
  /** The popped elements, if the transaction did nothing but pop. */
  readonly popped: readonly PoppedElements[];
  /** The request's result. A second round replaces it. */
  value: unknown;
  /** Set by the commit if the popped elements await their delivery. */
  pop: UnackedPop | undefined;
  /** The requests that share the transaction, with their results. */
  results(): readonly { readonly request: WriteRequest; readonly value: unknown }[];
}

/** Thrown by a commit that cannot reach W until a newly joined node is up. */
export const newMemberNotReadyError: RedisError = new RedisError(
  'CLUSTERDOWN a new member has not come up yet',
);

export function groupFlushes(
  flushes: ReadonlyMap<number, Timestamp>,
): readonly { readonly dbs: readonly number[]; readonly timestamp: Timestamp }[] {
  return [...new Set(flushes.values())].map((timestamp) => ({
    dbs: [...flushes.keys()].filter((db) => flushes.get(db) === timestamp),
    timestamp,
  }));
}
