/**
 * A commit mode holds all rules that depend on how a write is committed. The driver (pipeline.ts)
 * calls these methods in the order in which they are declared.
 */

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { AdmissionListener } from '../admit/admission.ts';
import type { Execution, RelockListener } from '../execute/execution.ts';
import type { Executor } from '../execute/executor.ts';
import type { BatchLoad, LoadListener } from '../load/batch-load.ts';
import type { Batch, LockListener } from '../requests/batch.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { RouteListener } from '../route/router.ts';

/** Resumes a request or a batch after a stage that had to wait. */
export interface Driver
  extends AdmissionListener,
    RouteListener,
    LockListener,
    LoadListener,
    RelockListener {
  onClaimed(batch: Batch): void;
}

export interface CommitMode<Load extends BatchLoad = BatchLoad> {
  /** Assigns the request's next attempt to this mode. */
  begin(request: WriteRequest): void;
  /** Returns false if the request must wait. It then resumes with `onAdmitted`. */
  admit(request: WriteRequest): boolean;
  /** Returns false if the request has been forwarded, has failed or resumes with `onRoutedHere`. */
  route(request: WriteRequest): boolean;
  /** Executes a simple write without a lock or a load, if it can. */
  executeUnlocked(request: WriteRequest): Execution | undefined;
  /** Returns a finished load if the request can execute on cached records without a lock. */
  loadUnlocked(request: WriteRequest): Load | undefined;
  /** The request continues in a batch with `onLocked`, which may be called at once. */
  lock(request: WriteRequest): void;
  /** Returns false if the batch has ended or resumes with `onClaimed`. */
  claim(batch: Batch): boolean;
  /** Executes a claimed batch of one simple write without a load, if it can. */
  executeUnloaded(batch: Batch): Execution | undefined;
  createLoad(batch: Batch): Load;
  readonly executor: Executor;
  /**
   * Called in the tick in which the transaction executed. Throws if it is refused, in which case
   * nothing was written. Otherwise the execution is resolved once its writes are durable and no later
   * read can return older data than it saw, or it is rejected.
   */
  commit(execution: Execution): void;
  /** Returns true if the batch goes on loading under its locks, because a run needs further keys. */
  extend(load: Load): boolean;
  /** Releases the batch's locks, at once or when its commit has ended. */
  finish(batch: Batch): void;

  /** Starts another attempt after `error`, or returns false (rule: write outcomes). */
  retry(request: WriteRequest, error: unknown): boolean;
  /** Returns the error for the client, which also depends on the earlier attempts. */
  errorToReport(request: WriteRequest, error: unknown): unknown;
  /** Returns another way to run the failed request, such as key by key, or undefined if none is safe. */
  fallbackFor(request: WriteRequest, failure: unknown): (() => MaybePromise<unknown>) | undefined;
  /** Returns the resources that `admit` and `route` have acquired. */
  release(request: WriteRequest, hasSucceeded: boolean): void;
  countFailure(request: WriteRequest, failure: unknown): void;
  /** True if a pending request may still execute, and so must keep copies of its buffers. */
  mayExecuteLater(request: WriteRequest): boolean;
}
