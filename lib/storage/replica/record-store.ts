/**
 * The interface through which the write pipeline uses storage. A transaction loads records, changes
 * them in memory, stages them as rows and writes those. Staged rows have no effect until they are
 * written, so dropping them discards the transaction once its in-memory changes are undone.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import { isPromise } from '../../base/maybe-promise.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { Record } from '../../model/causal/record.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import type { CommitWaiter } from '../engine/write-batch.ts';
import type { RecordKey } from '../records/record-key.ts';
import type { RecordStatus } from '../records/record-state.ts';
import type { LoadOptions } from './point-lookup.ts';
import type { OpenStagedRecord, StagedRecord } from './staged-record.ts';

/** A record in its stored encoding, together with the row that it replaces. */
export interface StagedRow {
  readonly recordKey: RecordKey;
  /** A view that is valid only until the next write. */
  readonly previous: Buffer | undefined;
  /** Empty if the row is deleted. */
  readonly row: Buffer;
  readonly status: RecordStatus | undefined;
  /** For a key's own row, the cached collection that already reflects it. */
  readonly appliedTo?: object;
  /** Set if another node staged the row. This node does not own it, and only sends it on. */
  readonly isRemote?: true;
}

export interface RecordStore {
  /** Returns a record, or undefined if it must be loaded first. */
  open(recordKey: RecordKey, nowMs: number, flushedBy?: Timestamp): StagedRecord | undefined;
  /** Runs `body` in a single tick once these keys are in memory. */
  load<T>(
    recordKeys: readonly RecordKey[],
    nowMs: number,
    body: (open: OpenStagedRecord) => T,
    options?: LoadOptions,
  ): MaybePromise<T>;
  /**
   * Encodes changed records, or throws `full` if the disk has no space for them. With `isOnlyCopy`,
   * no replica can resurrect a removed element or a packed collection, so it needs no tombstone.
   */
  stage(changed: readonly StagedRecord[], isOnlyCopy: boolean): readonly StagedRow[];
  /** Writes rows atomically, in the tick in which they were staged. */
  write(rows: readonly StagedRow[], waiter: CommitWaiter): void;
  /** Waits until the rows that were read are committed. Rejects if one of those commits fails. */
  committed(read: readonly StagedRecord[]): MaybePromise<void>;
}

/** The store of a node's own replica, which also takes the records of other nodes. */
export interface ReplicaStore extends RecordStore {
  /** Returns a best-effort record for a speculative run, without waiting. */
  openSpeculative(recordKey: RecordKey, nowMs: number): StagedRecord;
  /** Stages a plain SET of a cached string without decoding it, or returns undefined. */
  stageOverwrite(recordKey: RecordKey, value: VisibleValue): StagedRow | undefined;
  /** Stages a peer's encoded records if each simply supersedes a cached row. Otherwise use `merge`. */
  stageSuccessors(
    incoming: readonly { readonly recordKey: RecordKey; readonly bytes: Buffer }[],
  ): readonly StagedRow[] | undefined;
  /**
   * Merges the records of a transaction from peer `from` and writes them atomically. `onMerged` sees
   * the results just before they are written. With `ifFits`, fails with `full` for lack of disk space.
   */
  merge(
    incoming: readonly { readonly recordKey: RecordKey; readonly record: Record }[],
    onMerged: (merged: readonly StagedRecord[]) => void,
    from: string,
    ifFits?: boolean,
  ): MaybePromise<void>;
}

/** Reports the outcome of `result` to `waiter`, at once if it is known. */
export function notifyWhenSettled(result: MaybePromise<unknown>, waiter: CommitWaiter): void {
  if (!isPromise(result)) waiter.resolve();
  else {
    result.then(
      () => waiter.resolve(),
      (error: unknown) => waiter.reject(error),
    );
  }
}
