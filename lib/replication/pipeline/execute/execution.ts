/** One run of a transaction. It holds the results until the commit has succeeded or failed. */

import { NotLoadedError, notLoaded } from '../../../base/errors.ts';
import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import type { CommitWaiter } from '../../../storage/engine/write-batch.ts';
import type { RecordStore, StagedRow } from '../../../storage/replica/record-store.ts';
import type { StagedRecord } from '../../../storage/replica/staged-record.ts';
import type { PoppedElements } from '../../transactions/key-elements.ts';
import type { UnackedPop } from '../../transactions/transaction.ts';
import type { TransactionAttempt } from '../../transactions/transaction-attempt.ts';
import type { Batch } from '../requests/batch.ts';
import { TransactionRequest } from '../requests/transaction-request.ts';
import type { WriteRequest } from '../requests/write-request.ts';

export interface RelockListener {
  /** Sends a request back to the lock stage. */
  relock(request: WriteRequest): void;
}

/** An error that is the request's result. It reveals data, so it awaits the commit as a value does. */
export class ErrorResult {
  readonly error: unknown;

  constructor(error: unknown) {
    this.error = error;
  }
}

const none: readonly never[] = [];
const noFlushes: ReadonlyMap<number, Timestamp> = new Map();

/** A request and its result. */
interface Outcome {
  readonly request: WriteRequest;
  readonly value: unknown;
}

export class Execution implements CommitWaiter, Outcome {
  readonly request: WriteRequest;
  /** Undefined if the transaction needed neither locks nor a load. */
  readonly batch: Batch | undefined;
  readonly store: RecordStore;
  /** The new rows, in timestamp order. The log and all peers get these same bytes. */
  rows: readonly StagedRow[] = none;
  /** The records that were opened. Valid only until `awaitOutcome`. */
  read: readonly StagedRecord[] = none;
  /** The flush timestamp of each database that was flushed. */
  flushes: ReadonlyMap<number, Timestamp> = noFlushes;
  /** The popped elements, if the transaction did nothing but pop. */
  popped: readonly PoppedElements[] = none;
  usesRemoteKeys = false;
  /** The request's result. A second round replaces it. */
  value: unknown;
  /** Set by the commit if the popped elements await their delivery. */
  pop: UnackedPop | undefined;
  readonly #listener: RelockListener;
  /** Retained after `awaitOutcome` only if it has work to do after the commit. */
  #txn: TransactionAttempt | undefined;
  /** Further edits of the same string that share this transaction. */
  #edits: readonly Outcome[] = none;
  /** An outcome that arrives before `awaitOutcome` is held until then. */
  #state: 'committing' | 'waiting' | 'committed' | ErrorResult = 'committing';

  constructor(
    listener: RelockListener,
    request: WriteRequest,
    batch: Batch | undefined,
    store: RecordStore,
  ) {
    this.#listener = listener;
    this.request = request;
    this.batch = batch;
    this.store = store;
  }

  /** Runs the request and the edits. Returns false if the run was speculative. */
  run(txn: TransactionAttempt, edits: readonly WriteRequest[] | undefined): boolean {
    this.#txn = txn;
    this.value = runRequest(txn, this.request);
    txn.view.endRun();
    if (this.value === notLoaded) return false;
    if (edits !== undefined)
      this.#edits = edits.map((request) => ({ request, value: runRequest(txn, request) }));
    if (txn.isSpeculative) return false;
    txn.emitReports();
    return true;
  }

  /** The requests that share the transaction, with their results. */
  results(): readonly Outcome[] {
    return this.#edits.length === 0 ? [this] : [this, ...this.#edits];
  }

  setWrites(txn: TransactionAttempt, rows: readonly StagedRow[]): void {
    const { view } = txn;
    const { remoteRows } = view;
    this.rows = remoteRows.length === 0 ? rows : [...rows, ...remoteRows];
    for (const { row } of remoteRows) view.written.addRemote(row.length);
    this.flushes = this.value instanceof ErrorResult ? noFlushes : view.flushes;
    this.popped = view.popped;
    this.read = this.#isReader() ? view.allStaged : view.stagedRecords;
    this.usesRemoteKeys = view.usesRemoteKeys;
  }

  /** The flushed databases, grouped by their timestamp. */
  flushGroups(): readonly { readonly dbs: readonly number[]; readonly timestamp: Timestamp }[] {
    const { flushes } = this;
    return [...new Set(flushes.values())].map((timestamp) => ({
      dbs: [...flushes.keys()].filter((db) => flushes.get(db) === timestamp),
      timestamp,
    }));
  }

  /** Reverts the changes to cached collections, because the transaction was refused. */
  undo(): void {
    this.#txn?.view.revert(0);
  }

  throwIfRejected(): void {
    if (this.#state instanceof ErrorResult) throw this.#state.error;
  }

  /** Call once the commit has started. Returns false if its outcome has been delivered already. */
  awaitOutcome(): boolean {
    const { request } = this;
    const state = this.#state;
    if (this.#txn?.awaitsCommit === false) this.#txn = undefined;
    this.read = none;
    this.#state = 'waiting';
    request.hasExecuted = true;
    for (const edit of this.#edits) {
      edit.request.hasExecuted = true;
      edit.request.waitsFor = request.waitsFor;
    }
    if (state === 'committed') this.resolve();
    else if (state instanceof ErrorResult) this.reject(state.error);
    return state === 'committing';
  }

  resolve(): void {
    const { request, pop } = this;
    if (this.#state === 'committing') {
      this.#state = 'committed';
      return;
    }
    this.#txn?.committed();
    if (pop !== undefined && request.isPending) request.recipient?.addPop(pop);
    settle(request, this.value);
    for (const edit of this.#edits) settle(edit.request, edit.value);
  }

  reject(error: unknown): void {
    if (this.#state === 'committing') {
      this.#state = new ErrorResult(error);
      return;
    }
    for (const { request } of this.results()) {
      if (!this.#isReader() || !(request instanceof TransactionRequest)) request.fail(error);
      else {
        // It has read a write that then failed, so its result may be wrong.
        request.hasExecuted = false;
        request.waitsFor = undefined;
        void Promise.resolve().then(() => request.isPending && this.#listener.relock(request));
      }
    }
  }

  #isReader(): boolean {
    return this.rows.length + this.flushes.size === 0;
  }

  /** True if the commit can only confirm or fail the result, so the connection may go on. */
  isFinal(): boolean {
    const isValue = !(this.value instanceof ErrorResult);
    return isValue && !this.#isReader() && this.#txn?.awaitsCommit !== true;
  }
}

/** Returns the request's result, or `notLoaded`. A request that fails leaves no changes. */
export function runRequest(txn: TransactionAttempt, request: WriteRequest): unknown {
  const mark = txn.mark();
  const { commitCallbackCount } = txn;
  try {
    const value = request.execute(txn);
    if (txn.isSpeculative) return notLoaded;
    if (txn.failure !== undefined) throw txn.failure;
    txn.view.written.check();
    return value;
  } catch (error) {
    // Errors in a speculative run may result from guessed values.
    if (error instanceof NotLoadedError || txn.isSpeculative) return notLoaded;
    txn.rollBack(mark, commitCallbackCount);
    return new ErrorResult(error);
  }
}

function settle(request: WriteRequest, value: unknown): void {
  if (value instanceof ErrorResult) request.fail(value.error);
  else request.succeed(value);
}
