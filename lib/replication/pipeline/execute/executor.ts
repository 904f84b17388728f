/**
 * The execute stage. It runs a batch's requests in order within one tick. A transaction changes its
 * collections in place, and its changes are undone if it fails, is refused or must be run again.
 */

import { appendItem } from '../../../base/arrays.ts';
import { NotCoordinator, RedisError, StoreError } from '../../../base/errors.ts';
import { andThen, isPromise } from '../../../base/maybe-promise.ts';
import { expiryTimeMs } from '../../../base/runtime/expiry-time.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import { sleepFor } from '../../../base/runtime/interfaces.ts';
import { isExpired } from '../../../model/causal/visibility.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { ReplicaStore, StagedRow } from '../../../storage/replica/record-store.ts';
import type { OperationCounts } from '../../operations/operation-counts.ts';
import { executeUpdate } from '../../operations/update-core.ts';
import { newMemberNotReadyError } from '../../quorum/quorum-errors.ts';
import { renewsLargeString } from '../../transactions/segmented-strings.ts';
import { TransactionAttempt } from '../../transactions/transaction-attempt.ts';
import type { TransactionBackend } from '../../transactions/transaction-backend.ts';
import { isIncrement } from '../../transactions/transaction-view.ts';
import type { LoadedRecords } from '../load/loaded-records.ts';
import type { Batch } from '../requests/batch.ts';
import { lockRetryMs } from '../requests/batch.ts';
import { KeyRequest } from '../requests/key-request.ts';
import type { RequestWait, WriteRequest } from '../requests/write-request.ts';
import { requestTimeoutError } from '../requests/write-request.ts';
import type { RelockListener } from './execution.ts';
import { Execution } from './execution.ts';
import { createResolution, needsResolution } from './sloppy-execution.ts';

export interface ExecutorDeps {
  readonly counts: OperationCounts;
  readonly records: ReplicaStore;
  readonly system: System;
}

/** The part of execution that depends on the commit mode. */
export interface ExecuteRules {
  readonly backend: TransactionBackend;
  /** The monotonic time for timeouts and time slices, or 0 if neither applies. */
  nowMs(): number;
  /** True if the request must stay behind an earlier one in its batch that has not committed. */
  mustWait(records: LoadedRecords, request: WriteRequest): boolean;
  /** Called when a request that has been loaded is deferred because the time slice has ended. */
  onSliceEnded?(records: LoadedRecords, request: WriteRequest): void;
  /** True if an earlier request of the same sender has failed here, and will be sent again. */
  overtakesEarlier(request: WriteRequest): boolean;
  /** True if the request may have been retried on another node (rule: no stale execution). */
  isStale(request: WriteRequest): boolean;
  /** True if the request may use keys that this node does not own. */
  spansGroups(request: WriteRequest): boolean;
  /** Encodes a finished run's changes as the rows to commit. Throws if it is refused. */
  stageRows(
    records: LoadedRecords,
    execution: Execution,
    txn: TransactionAttempt,
  ): readonly StagedRow[];
  /** True if a key that a speculative run has found is available to the next run. */
  mayLoad(request: WriteRequest, recordKey: RecordKey): boolean;
  /** Called after a speculative run, with the keys that the request had before. */
  onKeysAdded(request: WriteRequest, previous: readonly RecordKey[]): void;
  /** True if the request keeps its place in the lock queue while it waits for asynchronous steps. */
  keepsPlace(request: WriteRequest): boolean;
}

/**
 * The time slice in which a batch executes. It grows with the time taken to lock and load the keys,
 * which would otherwise dominate on a busy machine.
 */
const minSliceMs = 10;
const maxSliceMs = 100;
const sliceFraction = 0.25;
/** Extra time for each record that a transaction loads or stores. */
const recordMs = 1;

/** Asynchronous steps have timeouts of their own. */
const awaitingSteps: RequestWait = { expire: () => undefined };

export class Executor {
  readonly #deps: ExecutorDeps;
  readonly #rules: ExecuteRules;
  readonly #listener: RelockListener;

  constructor(deps: ExecutorDeps, rules: ExecuteRules, listener: RelockListener) {
    this.#deps = deps;
    this.#rules = rules;
    this.#listener = listener;
  }

  /** Runs the batch. `commit` must commit or refuse each transaction before it returns. */
  execute(records: LoadedRecords, commit: (execution: Execution) => void): void {
    const rules = this.#rules;
    const { batch } = records;
    const { requests } = batch;
    if (needsResolution(records)) {
      const resolution = createResolution(rules.backend.locator, this.#deps.counts, records);
      const execution = this.#run(records, resolution, undefined);
      if (execution !== undefined) commit(execution);
      // The resolution may expire some of the elements, so the batch is loaded again.
      batch.deferAll();
      return;
    }
    let nowMs = rules.nowMs();
    const sliceMs = Math.max(minSliceMs, (nowMs - batch.beganAtMs) * sliceFraction);
    const endAtMs = nowMs + Math.min(sliceMs, maxSliceMs);
    for (let at = 0; at < requests.length; at += 1) {
      const request = requests[at] as WriteRequest;
      if (!request.isPending || request.hasExecuted) continue;
      if (at > 0) nowMs = rules.nowMs();
      let execution: Execution | undefined;
      if (nowMs > endAtMs) {
        rules.onSliceEnded?.(records, request);
        batch.defer(request);
      } else if (rules.mustWait(records, request)) batch.defer(request);
      else if (records.isSpeculative) execution = this.#run(records, request, undefined);
      else if (request.isOverdue(nowMs)) request.fail(requestTimeoutError());
      else if (rules.overtakesEarlier(request)) request.fail(new NotCoordinator());
      else {
        if (records.areLocal(request)) execution = this.tryOverwrite(request, batch);
        const edits = execution ? undefined : this.#editsAfter(requests, at, nowMs);
        at += edits?.length ?? 0;
        execution ??= this.#run(records, request, edits);
      }
      if (execution !== undefined) commit(execution);
    }
    records.discardSpeculative();
  }

  /**
   * Executes plain SETs of cached strings without decoding the records that they replace. Returns
   * undefined, having changed nothing, if the request must be executed in full.
   */
  tryOverwrite(request: WriteRequest, batch: Batch | undefined): Execution | undefined {
    if (request.access !== 'overwrite' || (batch !== undefined && this.#rules.isStale(request)))
      return undefined;
    const { owners } = this.#rules.backend;
    let rows: StagedRow[] = [];
    for (const recordKey of request.recordKeys) {
      // The write must then supersede what it cannot see (rules: key times, counter merge).
      if (owners?.mayMissWrites(recordKey) === true) return undefined;
      const value = request.plainValueAt(rows.length);
      const staged = value && this.#deps.records.stageOverwrite(recordKey, value);
      if (staged === undefined) return undefined;
      rows = appendItem(rows, staged);
    }
    return this.#executionOf(request, batch, rows, request.plainResult(rows));
  }

  /**
   * Executes an update of a cached string whose local copy is current. One record needs no undo log.
   * Returns undefined, having changed nothing, if the request must be executed in full.
   */
  tryUpdate(request: WriteRequest, batch: Batch | undefined): Execution | undefined {
    if (!(request instanceof KeyRequest)) return undefined;
    const { records, system } = this.#deps;
    const { recordKey, write } = request;
    if (write.op !== 'update' || write.options !== undefined) return undefined;
    if (batch !== undefined && (!isIncrement(write.update) || this.#rules.isStale(request)))
      return undefined;
    const { backend } = this.#rules;
    const staged = records.open(recordKey, expiryTimeMs(system.clock));
    if (staged === undefined || staged.holdsCollection()) return undefined;
    if (renewsLargeString(staged, write.update)) return undefined;
    // An expired key may still be live on nodes with slower clocks, for which the load waits.
    if (batch !== undefined && isExpired(staged.expireAtMs, staged.nowMs)) return undefined;
    try {
      const { record, result } = executeUpdate(
        staged,
        write.update,
        backend.limits(),
        undefined,
        backend.counterContext(recordKey.slot),
      );
      if (record === undefined) return undefined;
      staged.change(record);
      return this.#executionOf(request, batch, records.stage([staged], false), result);
    } catch (error) {
      if (error instanceof RedisError || error instanceof StoreError) return undefined;
      throw error;
    }
  }

  /**
   * Undoes a transaction that was refused. Returns false if its request holds no locks and must take
   * them, in order to wait for a member that is joining.
   */
  refuse(execution: Execution, error: unknown): boolean {
    const { batch } = execution;
    execution.undo();
    if (error !== newMemberNotReadyError)
      for (const { request } of execution.results()) request.fail(error);
    else if (batch === undefined) return false;
    else {
      batch.resumeAfter = sleepFor(this.#deps.system.timers, lockRetryMs);
      for (const { request } of execution.results()) batch.defer(request);
    }
    return true;
  }

  #executionOf(
    request: WriteRequest,
    batch: Batch | undefined,
    rows: readonly StagedRow[],
    value: unknown,
  ): Execution {
    const execution = new Execution(this.#listener, request, batch, this.#deps.records);
    execution.rows = rows;
    execution.value = value;
    return execution;
  }

  /**
   * Returns the following requests that can share a transaction with the one at `at`. The string,
   * or each of its segments, is then stored once for all of them.
   */
  #editsAfter(
    requests: readonly WriteRequest[],
    at: number,
    nowMs: number,
  ): WriteRequest[] | undefined {
    const rules = this.#rules;
    const { editsString, isSloppy, policy, recordKeys, w } = requests[at] as WriteRequest;
    if (!editsString || isSloppy) return undefined;
    let end = at + 1;
    for (; end < requests.length; end += 1) {
      const next = requests[end] as WriteRequest;
      if (!next.editsString || next.w !== w || next.recordKeys[0]?.id !== recordKeys[0]?.id) break;
      if (next.policy.strict !== policy.strict || rules.overtakesEarlier(next)) break;
      if (!next.isPending || next.hasExecuted || next.isOverdue(nowMs) || rules.isStale(next))
        break;
    }
    return end > at + 1 ? requests.slice(at + 1, end) : undefined;
  }

  /** Returns undefined if the run was speculative or has been refused. */
  #run(
    records: LoadedRecords,
    request: WriteRequest,
    edits: WriteRequest[] | undefined,
  ): Execution | undefined {
    const rules = this.#rules;
    const { batch } = records;
    const isStale = rules.isStale(request);
    const remoteLogs = rules.spansGroups(request) ? request.beginRemoteRun(batch.lease) : undefined;
    const txn = new TransactionAttempt(
      rules.backend,
      records,
      records.recordsFor(request),
      request.steps,
      remoteLogs,
    );
    txn.isSloppy = request.isSloppy;
    const execution = new Execution(this.#listener, request, batch, records.store);
    if (!execution.run(txn, edits)) {
      this.#prepareRerun(records, request, txn);
      for (const edit of edits ?? []) batch.defer(edit);
      return undefined;
    }
    try {
      const { changed, flushes } = txn.view;
      // A peer retries refused writes, so a read pipelined after them must be refused too.
      const needsOrder = changed.length + flushes.size > 0 || request.origin === 'peer';
      if (isStale && needsOrder) throw new NotCoordinator();
      execution.setWrites(txn, rules.stageRows(records, execution, txn));
      if (isStale && execution.rows.length > 0) throw new NotCoordinator();
      request.allowTimeToCommit(execution.rows.length * recordMs);
      return execution;
    } catch (error) {
      this.refuse(execution, error);
      return undefined;
    }
  }

  #prepareRerun(records: LoadedRecords, request: WriteRequest, txn: TransactionAttempt): void {
    const rules = this.#rules;
    const { batch } = records;
    const previous = request.recordKeys;
    records.keepSpeculative(txn.view);
    try {
      request.prepareRerun(txn, (recordKey) => rules.mayLoad(request, recordKey));
    } catch (error) {
      // Replying may start further requests, which must not see the speculative changes.
      void Promise.resolve().then(() => request.fail(error));
      return;
    }
    rules.onKeysAdded(request, previous);
    const resume = (): void => {
      request.waitsFor = undefined;
      if (request.isExtensible) request.extendDeadline(request.recordKeys.length * recordMs);
    };
    request.waitsFor = awaitingSteps;
    const steps = andThen(request.steps.settled(), resume);
    if (!isPromise(steps)) batch.defer(request);
    else if (rules.keepsPlace(request)) {
      batch.resumeAfter = steps;
      batch.defer(request);
    } else void steps.then(() => this.#listener.relock(request));
  }
}
