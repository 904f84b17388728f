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
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import { estimateWorkMs } from '../../../cluster/transport/busy-periods.ts';
import type { Transport } from '../../../cluster/transport/transport.ts';
import { distinctKeys } from '../../../storage/records/record-key.ts';
import type { ReplicaStore, StagedRow } from '../../../storage/replica/record-store.ts';
import type { MutationResult } from '../../../storage/replica/replica.ts';
import type { StagedRecord } from '../../../storage/replica/staged-record.ts';
import type { UpdateResult } from '../../operations/coordinator.ts';
import type { LeadershipView, OperationSettings } from '../../quorum/deps.ts';
import type { OperationCounts } from '../../operations/operation-counts.ts';
import { executeUpdate } from '../../operations/update-core.ts';
import { StepCache } from '../../transactions/step-cache.ts';
import { TransactionAttempt } from '../../transactions/transaction-attempt.ts';
import type { TransactionBackend } from '../../transactions/transaction-backend.ts';
import type { Batch } from '../requests/batch.ts';
import type { ExecutedTransaction } from '../commit/commit.ts';
import { newMemberNotReadyError } from '../commit/commit.ts';
import { shouldOrder } from '../requests/ordering.ts';
import type { ExecutionContext } from './execution.ts';
import { Execution } from './execution.ts';
import { KeyRequest } from '../requests/key-request.ts';
import { lockRetryMs } from '../lock/lease-scheduler.ts';
import type { LoadedRecords } from '../load/loaded-records.ts';
import { ParticipantRequest } from '../participant/participant-request.ts';
import type { RequestChain } from '../claim/request-chain.ts';
import { completeSloppyRun, createResolution, needsResolution } from './sloppy-execution.ts';
import { TransactionRequest } from '../requests/transaction-request.ts';
import { hasRemoteKeys } from '../route/transaction-routing.ts';
import type { RequestWait, WriteRequest } from '../requests/write-request.ts';
import { requestTimeoutError } from '../requests/write-request.ts';

export interface ExecutorDeps {
  readonly backends: { readonly singleNode: TransactionBackend; readonly ring: TransactionBackend };
  readonly chain: RequestChain;
  readonly counts: OperationCounts;
  readonly leadership: LeadershipView;
  readonly records: ReplicaStore;
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly system: System;
  readonly transport: Pick<Transport, 'announceBusy'>;
  /** True if no other node holds any data. */
  holdsOnlyCopy(): boolean;
}

/**
 * The time slice in which a batch executes in a ring. It grows with the time taken to lock and load
 * the keys, which would otherwise dominate on a busy machine.
 */
const minSliceMs = 10;
const maxSliceMs = 100;
const sliceFraction = 0.25;
/** Extra time for each record that a transaction loads or stores. */
const recordMs = 1;
/** An ordered batch is one message, so it takes no further requests beyond this size. */
const maxOrderedBatchBytes = 1024 * 1024;

/** Key writes and string edits never wait for a step, so they share this empty cache. */
const noSteps = new StepCache();
/** Asynchronous steps have timeouts of their own. */
const awaitingSteps: RequestWait = { expire: () => undefined };

export class Executor {
  readonly #deps: ExecutorDeps;
  readonly #commit: (executed: ExecutedTransaction) => void;
  readonly #context: ExecutionContext;

  constructor(
    deps: ExecutorDeps,
    commit: (executed: ExecutedTransaction) => void,
    relock: (request: WriteRequest) => void,
  ) {
    this.#deps = deps;
    this.#commit = commit;
    this.#context = { relock };
  }

  execute(records: LoadedRecords): void {
    const { clock } = this.#deps.system;
    const { batch } = records;
    const { first, requests } = batch;
    if (needsResolution(records)) {
      // The resolution may expire some of the elements, so the batch is loaded again.
      const { backends, counts } = this.#deps;
      this.#run(records, createResolution(backends.ring.locator, counts, records), undefined);
      batch.deferAll();
      return;
    }
    let nowMs = first.isSingleNode ? 0 : clock.monotonicMs();
    const sliceMs = Math.max(minSliceMs, (nowMs - batch.beganAtMs) * sliceFraction);
    const endAtMs = nowMs + Math.min(sliceMs, maxSliceMs);
    for (let at = 0; at < requests.length; at += 1) {
      const request = requests[at] as WriteRequest;
      if (!request.isPending) continue;
      if (at > 0 && !first.isSingleNode) nowMs = clock.monotonicMs();
      if (nowMs > endAtMs || mustWait(records, request)) batch.defer(request);
      else if (records.isSpeculative) this.#run(records, request, undefined);
      else if (request.isOverdue(nowMs)) request.fail(requestTimeoutError());
      else if (this.#deps.chain.isBrokenBefore(request)) request.fail(new NotCoordinator());
      else if (!(records.areLocal(request) && this.tryOverwrite(request, batch))) {
        const edits = this.#editsAfter(requests, at, nowMs);
        at += edits?.length ?? 0;
        this.#run(records, request, edits);
      }
    }
    records.discardSpeculative();
  }

  /**
   * Executes plain SETs of cached strings without decoding the records that they replace. Returns
   * false, having changed nothing, if the request must be executed in full.
   */
  tryOverwrite(request: WriteRequest, batch: Batch | undefined): boolean {
    const { backends, records } = this.#deps;
    if (request.access !== 'overwrite' || (batch !== undefined && this.#isStale(request)))
      return false;
    const owners = request.isSingleNode ? undefined : backends.ring.owners;
    let rows: StagedRow[] = [];
    for (const recordKey of request.recordKeys) {
      // The write must then supersede what it cannot see (rules: key times, counter merge).
      if (owners?.mayMissWrites(recordKey) === true) return false;
      const value = request.plainValueAt(rows.length);
      const staged = value && records.stageOverwrite(recordKey, value);
      if (staged === undefined) return false;
      rows = appendItem(rows, staged);
    }
    return this.#commitRows(request, batch, rows, request.plainResult(rows));
  }

  /**
   * Executes an update of a cached string on a single node. One record needs no undo log. Returns
   * false, having changed nothing, if the request must be executed in full.
   */
  tryUpdate(request: WriteRequest): boolean {
    if (!(request instanceof KeyRequest)) return false;
    const { backends, records, system } = this.#deps;
    const { recordKey, write } = request;
    if (write.op !== 'update' || write.options !== undefined) return false;
    const staged = records.open(recordKey, expiryTimeMs(system.clock));
    if (staged === undefined || staged.holdsCollection()) return false;
    let mutation: MutationResult<UpdateResult>;
    let rows: readonly StagedRow[];
    try {
      mutation = executeUpdate(staged, write.update, backends.singleNode.limits(), undefined);
      if (mutation.record === undefined) return false;
      staged.change(mutation.record);
      rows = records.stage([staged], false);
    } catch (error) {
      if (error instanceof RedisError || error instanceof StoreError) return false;
      throw error;
    }
    return this.#commitRows(request, undefined, rows, mutation.result);
  }

  #commitRows(
    request: WriteRequest,
    batch: Batch | undefined,
    rows: readonly StagedRow[],
    value: unknown,
  ): boolean {
    const execution = new Execution(this.#context, request, batch, this.#deps.records);
    execution.rows = rows;
    execution.value = value;
    try {
      execution.commitWith(this.#commit);
    } catch (error) {
      if (error === newMemberNotReadyError) return false;
      request.fail(error);
    }
    return true;
  }

  /**
   * Returns the following requests that can share a transaction with the one at `at`. A string is
   * stored whole, so 100 separate edits of a 10 MB bitmap would write 1 GB.
   */
  #editsAfter(
    requests: readonly WriteRequest[],
    at: number,
    nowMs: number,
  ): WriteRequest[] | undefined {
    const { editsString, isSloppy, policy, recordKeys, w } = requests[at] as WriteRequest;
    if (!editsString || isSloppy) return undefined;
    let end = at + 1;
    for (; end < requests.length; end += 1) {
      const next = requests[end] as WriteRequest;
      if (!next.editsString || next.w !== w || next.recordKeys[0]?.id !== recordKeys[0]?.id) break;
      if (next.policy.strict !== policy.strict || this.#deps.chain.isBrokenBefore(next)) break;
      if (!next.isPending || next.isOverdue(nowMs) || this.#isStale(next)) break;
    }
    return end > at + 1 ? requests.slice(at + 1, end) : undefined;
  }

  /** True if the request may have been retried on another node (rule: no stale execution). */
  #isStale({ arrivedAtMs, isSingleNode, skipsLease }: WriteRequest): boolean {
    const { leadership } = this.#deps;
    if (isSingleNode) return false;
    return skipsLease
      ? leadership.lostLeadershipSince(arrivedAtMs)
      : leadership.stalledSince(arrivedAtMs);
  }

  #run(records: LoadedRecords, request: WriteRequest, edits: WriteRequest[] | undefined): void {
    const { backends, transport } = this.#deps;
    const isStale = this.#isStale(request);
    const txn = new TransactionAttempt(
      request.isSingleNode ? backends.singleNode : backends.ring,
      records,
      records.recordsFor(request),
      request instanceof TransactionRequest ? request.steps : noSteps,
      request instanceof TransactionRequest && this.#spansGroups(request)
        ? request.beginRemoteRun(records.batch.lease)
        : undefined,
    );
    txn.isSloppy = request.isSloppy;
    const execution = new Execution(this.#context, request, records.batch, records.store);
    if (!execution.run(txn, edits)) {
      this.#prepareRerun(records, request, txn);
      for (const edit of edits ?? []) records.batch.defer(edit);
      return;
    }
    try {
      if (request.isSloppy) completeSloppyRun(txn.view, records.batch.hintTarget !== undefined);
      const { changed, flushes } = txn.view;
      // A peer retries refused writes, so a read pipelined after them must be refused too.
      const needsOrder = changed.length + flushes.size > 0 || request.origin === 'peer';
      if (isStale && needsOrder) throw new NotCoordinator();
      const isOnlyCopy =
        request.isSingleNode && changed.some(isRemoval) && this.#deps.holdsOnlyCopy();
      if (!request.isSingleNode)
        transport.announceBusy(estimateWorkMs(changed.length, txn.view.written.bytes));
      const rows = records.store.stage(changed, isOnlyCopy);
      if (request instanceof ParticipantRequest) {
        request.isCurrent = records.areLocal(request);
        request.withhold(txn, execution.value, rows);
      }
      execution.setWrites(txn, request instanceof ParticipantRequest ? [] : rows);
      if (isStale && execution.rows.length > 0) throw new NotCoordinator();
      if (request.isExtensible) request.extendDeadline(execution.rows.length * recordMs);
      execution.commitWith(this.#commit);
      if (txn.view.usesRemoteKeys) this.#deps.counts.crossGroupTransactions += 1;
    } catch (error) {
      txn.view.revert(0);
      this.#refuse(records.batch, [request, ...(edits ?? [])], error);
    }
  }

  #spansGroups(request: WriteRequest): boolean {
    return !request.isSingleNode && request.maySpanGroups && hasRemoteKeys(this.#deps.ring);
  }

  #refuse(batch: Batch, requests: readonly WriteRequest[], error: unknown): void {
    const isTemporary = error === newMemberNotReadyError;
    if (isTemporary) batch.resumeAfter = sleepFor(this.#deps.system.timers, lockRetryMs);
    for (const request of requests) {
      if (isTemporary) batch.defer(request);
      else request.fail(error);
    }
  }

  #prepareRerun(records: LoadedRecords, request: WriteRequest, txn: TransactionAttempt): void {
    const { batch } = records;
    records.keepSpeculative(txn.view);
    if (!(request instanceof TransactionRequest)) {
      // Deleting a collection may need the records of its counters.
      request.recordKeys = distinctKeys([...request.recordKeys, ...txn.view.missing]);
      batch.defer(request);
      return;
    }
    const mayUseAnyKey = request.isSingleNode || this.#spansGroups(request);
    const isDirect = !request.isSingleNode && !shouldOrder(this.#deps, request);
    try {
      request.prepareRerun(
        txn,
        ({ slot }) => mayUseAnyKey || this.#deps.ring.isOwner(slot) || request.slots.includes(slot),
      );
    } catch (error) {
      // Replying may start further requests, which must not see the speculative changes.
      void Promise.resolve().then(() => request.fail(error));
      return;
    }
    // A script that has declared no key, or none in a strict database, must be fenced as well.
    if (isDirect && shouldOrder(this.#deps, request)) request.isOrdered = true;
    const resume = (): void => {
      request.waitsFor = undefined;
      if (request.isExtensible) request.extendDeadline(request.recordKeys.length * recordMs);
    };
    request.waitsFor = awaitingSteps;
    const steps = andThen(request.steps.settled(), resume);
    // Later commands of the connection may be queued behind a transaction with declared keys, so it
    // keeps its place. Any other gives it up, because a step may need the same locks.
    if (!isPromise(steps)) batch.defer(request);
    else if (request.declaresAllKeys && !request.isSingleNode) {
      batch.resumeAfter = steps;
      batch.defer(request);
    } else void steps.then(() => this.#context.relock(request));
  }
}

/** True if the request must stay behind an earlier one in its batch that has not committed. */
function mustWait(records: LoadedRecords, request: WriteRequest): boolean {
  const { batch, isSpeculative } = records;
  if ((batch.ordered?.bytes ?? 0) > maxOrderedBatchBytes) return true;
  if (batch.isOrdered && !isSpeculative)
    return (
      batch.deferred !== undefined || request.recordKeys.some((key) => records.awaitsCommit(key))
    );
  if (batch.resumeAfter !== undefined) return true;
  // Speculation saves round trips, and only for transactions that may need further keys.
  return isSpeculative && (request.isSingleNode || request.declaresAllKeys);
}

function isRemoval({ record }: StagedRecord): boolean {
  return record.siblings.length === 0;
}
