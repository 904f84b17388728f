/** The rules that all commit modes of a ring share: admission, routing, slot locks and leases. */

import { RedisError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { estimateWorkMs } from '../../../cluster/transport/busy-periods.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { Coordinators } from '../../quorum/routes.ts';
import { hasRemoteKeys } from '../../quorum/routes.ts';
import type { TransactionAttempt } from '../../transactions/transaction-attempt.ts';
import type { TransactionBackend } from '../../transactions/transaction-backend.ts';
import type { Admission, AdmissionDeps } from '../admit/admission.ts';
import type { DirectCommit, DirectCommitDeps } from '../commit/direct-commit.ts';
import type { Execution } from '../execute/execution.ts';
import type { ExecuteRules, ExecutorDeps } from '../execute/executor.ts';
import { Executor } from '../execute/executor.ts';
import type { ExtensionRules, LeaseExtensionDeps } from '../extend/lease-extension.ts';
import { extendLease } from '../extend/lease-extension.ts';
import type { LoadedRecords } from '../load/loaded-records.ts';
import type { RingLoad, RingLoadDeps } from '../load/ring-load.ts';
import type { RingLockerDeps, SlotLocker, UnleasedLocker } from '../lock/locker.ts';
import type { Batch } from '../requests/batch.ts';
import { storageRefusal } from '../requests/storage-refusal.ts';
import type { ModeName, WriteRequest } from '../requests/write-request.ts';
import { samplePrefix } from '../route/common-key-prefix.ts';
import type { RouteRules, Router, RouterDeps } from '../route/router.ts';
import { noCommonOwnerUp } from '../route/router.ts';
import type { CommitMode, Driver } from './commit-mode.ts';

export type RingModeDeps = AdmissionDeps &
  RouterDeps &
  RingLockerDeps &
  RingLoadDeps &
  ExecutorDeps &
  LeaseExtensionDeps &
  DirectCommitDeps & { readonly ringBackend: TransactionBackend };

/** The stages whose state all modes share, because requests of different modes use the same keys. */
export interface RingStages {
  readonly driver: Driver;
  readonly admission: Admission;
  readonly router: Router;
  readonly slotLocker: SlotLocker;
  readonly unleasedLocker: UnleasedLocker;
  readonly directCommit: DirectCommit;
}

/** A batch of several requests yields its locks after this long, even if some must run again. */
const maxSharedLeaseMs = 100;

export abstract class RingMode
  implements CommitMode<RingLoad>, RouteRules, ExecuteRules, ExtensionRules
{
  readonly backend: TransactionBackend;
  readonly executor: Executor;
  protected readonly stages: RingStages;
  protected abstract readonly name: ModeName;
  protected abstract readonly coordinators: Coordinators;
  readonly #deps: RingModeDeps;

  constructor(deps: RingModeDeps, stages: RingStages) {
    this.backend = deps.ringBackend;
    this.executor = new Executor(deps, this, stages.driver);
    this.stages = stages;
    this.#deps = deps;
  }

  begin(request: WriteRequest): void {
    request.mode = this.name;
    request.coordinators = this.coordinators;
  }

  admit(request: WriteRequest): boolean {
    return this.stages.admission.admit(request);
  }

  route(request: WriteRequest): boolean {
    return !request.isRouted || this.stages.router.route(request, this);
  }

  abstract executeUnlocked(request: WriteRequest): Execution | undefined;

  loadUnlocked(): undefined {
    return undefined;
  }

  lock(request: WriteRequest): void {
    const { slotLocker, unleasedLocker } = this.stages;
    (request.skipsLease ? unleasedLocker : slotLocker).lock(request);
  }

  abstract createLoad(batch: Batch): RingLoad;
  abstract claim(batch: Batch): boolean;
  abstract executeUnloaded(batch: Batch): Execution | undefined;

  commit(execution: Execution): void {
    this.#refuseIfFenced(execution);
    this.startCommit(execution);
    execution.awaitOutcome();
    if (execution.usesRemoteKeys) this.#countCrossGroup(execution.request);
  }

  #countCrossGroup({ recordKeys }: WriteRequest): void {
    const { counts } = this.#deps;
    counts.crossGroupTransactions += 1;
    if (recordKeys.length > 1)
      counts.crossGroupPrefixes.add(samplePrefix(recordKeys), this.nowMs());
  }

  /**
   * The other owners could acknowledge a write that the local store rejects. This node would then
   * build on records that lack it (rule: write fence).
   */
  #refuseIfFenced({ request, rows }: Execution): void {
    const { ring, store } = this.#deps;
    const { rejection } = store;
    const own = rejection && rows.find(({ isRemote }) => !isRemote);
    if (rejection && own) throw storageRefusal(ring, request, own.recordKey.slot, rejection);
  }

  protected abstract startCommit(execution: Execution): void;

  extend(load: RingLoad): boolean {
    return extendLease(this.#deps, this, load);
  }

  abstract finish(batch: Batch): void;

  /** Only the client's node sends a request again, and only while it has not executed there. */
  retry(request: WriteRequest, error: unknown): boolean {
    const { hasExecuted, member } = request;
    if (member === undefined || hasExecuted) return false;
    if (error instanceof RedisError && error.isResult) return false;
    if (request.isOverdue(this.nowMs())) return false;
    request.retryState().lastError = error;
    return this.resend(request, member, error);
  }

  /** Sends the request again after `member` has failed it, if that is safe and may help. */
  protected abstract resend(request: WriteRequest, member: number, error: unknown): boolean;

  /** An earlier attempt that may have been applied overrides a later refusal. */
  errorToReport({ retries }: WriteRequest, error: unknown): unknown {
    return retries?.uncertainty === undefined || retries.isFinal ? error : retries.uncertainty;
  }

  fallbackFor(request: WriteRequest, failure: unknown): (() => MaybePromise<unknown>) | undefined {
    return failure === noCommonOwnerUp ? request.otherwise : undefined;
  }

  release(request: WriteRequest, hasSucceeded: boolean): void {
    if (!request.isRouted) return;
    const { admission, router } = this.stages;
    if (hasSucceeded) router.recordSuccess(request);
    router.end(request, this);
    admission.release(request);
  }

  countFailure(request: WriteRequest, failure: unknown): void {
    if (request.isRouted) this.#deps.counts.countFailure(request.isReadOnly, failure);
  }

  abstract mayExecuteLater(request: WriteRequest): boolean;

  // The rules of the route stage

  abstract reconsider(request: WriteRequest): RouteRules | undefined;
  abstract preferredExecutor(request: WriteRequest): number | undefined;
  abstract beginAttempt(request: WriteRequest, member: number): void;
  abstract endAttempt(request: WriteRequest): void;
  abstract failsOverEarly(request: WriteRequest): boolean;

  // The rules of the execute stage

  nowMs(): number {
    return this.#deps.system.clock.monotonicMs();
  }

  /** Speculation saves round trips only for transactions that may need further keys. */
  mustWait({ batch, isSpeculative }: LoadedRecords, request: WriteRequest): boolean {
    return batch.resumeAfter !== undefined || (isSpeculative && request.declaresAllKeys);
  }

  abstract overtakesEarlier(request: WriteRequest): boolean;

  isStale({ arrivedAtMs, skipsLease }: WriteRequest): boolean {
    const { leadership } = this.#deps;
    return skipsLease
      ? leadership.lostLeadershipSince(arrivedAtMs)
      : leadership.stalledSince(arrivedAtMs);
  }

  spansGroups(request: WriteRequest): boolean {
    return request.maySpanGroups && hasRemoteKeys(this.#deps.ring);
  }

  stageRows(
    { store }: LoadedRecords,
    _execution: Execution,
    { view }: TransactionAttempt,
  ): readonly StagedRow[] {
    const { changed } = view;
    this.#deps.transport.announceBusy(estimateWorkMs(changed.length, view.written.bytes));
    return store.stage(changed, false);
  }

  mayLoad(request: WriteRequest, { slot }: RecordKey): boolean {
    return (
      this.spansGroups(request) || this.#deps.ring.isOwner(slot) || request.slots.includes(slot)
    );
  }

  abstract onKeysAdded(request: WriteRequest, previous: readonly RecordKey[]): void;

  /**
   * Later commands of the connection may be queued behind a transaction with declared keys, so it
   * keeps its place. Any other gives it up, because a step may need the same locks.
   */
  keepsPlace(request: WriteRequest): boolean {
    return request.declaresAllKeys;
  }

  // The rules for extending a lease

  mayExtendShared({ beganAtMs }: Batch): boolean {
    return this.nowMs() - beganAtMs <= maxSharedLeaseMs;
  }

  abstract extendClaim(batch: Batch): MaybePromise<boolean>;
}
