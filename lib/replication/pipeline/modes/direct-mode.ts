/**
 * Dynamo's write (section 4.5), for requests that are not fenced. A request reads a quorum if it depends
 * on its keys, and is stored at once. It is never undone, so it can be repeated only if it was refused
 * or if repeating it is harmless. Without enough owners, it may go on as a sloppy write.
 */

import { hasCode, isDefiniteFailure, isUnavailable } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { maxReroutes } from '../../../cluster/leadership/leadership.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import { notifyWhenSettled } from '../../../storage/replica/record-store.ts';
import type { Failover } from '../../ordered/failover.ts';
import { isFenceable } from '../../quorum/fencing.ts';
import { NoResponseError } from '../../quorum/quorum-errors.ts';
import type { Coordinators } from '../../quorum/routes.ts';
import { announcedCoordinators } from '../../quorum/routes.ts';
import type { TransactionAttempt } from '../../transactions/transaction-attempt.ts';
import type { Execution } from '../execute/execution.ts';
import {
  completeSloppyRead,
  completeSloppyRun,
  isSloppyRead,
} from '../execute/sloppy-execution.ts';
import type { DirectLoadDeps } from '../load/direct-load.ts';
import { DirectLoad, FallbackLoad } from '../load/direct-load.ts';
import type { LoadedRecords } from '../load/loaded-records.ts';
import type { RingLoad } from '../load/ring-load.ts';
import type { Batch } from '../requests/batch.ts';
import { KeyRequest } from '../requests/key-request.ts';
import { type OrderingDeps, shouldOrder } from '../requests/ordering.ts';
import type { ModeName, WriteRequest } from '../requests/write-request.ts';
import { isResultError } from '../requests/write-request.ts';
import type { RingModeDeps, RingStages } from './ring-mode.ts';
import { RingMode } from './ring-mode.ts';

export type DirectModeDeps = RingModeDeps &
  DirectLoadDeps &
  OrderingDeps & { readonly failover: Pick<Failover, 'isSloppyQuorumInDoubt'> };

export class DirectMode extends RingMode {
  protected readonly name: ModeName = 'direct';
  protected readonly coordinators: Coordinators;
  readonly #deps: DirectModeDeps;
  readonly #sloppyCoordinators: Coordinators;
  readonly #beginOrdered: (request: WriteRequest) => void;

  constructor(
    deps: DirectModeDeps,
    stages: RingStages,
    beginOrdered: (request: WriteRequest) => void,
  ) {
    super(deps, stages);
    this.coordinators = announcedCoordinators(deps.ring);
    this.#deps = deps;
    this.#sloppyCoordinators = {
      ...this.coordinators,
      isInDoubt: (slot) => deps.failover.isSloppyQuorumInDoubt(slot),
    };
    this.#beginOrdered = beginOrdered;
  }

  /**
   * A node that is cut off on its own must not write sloppily to keys that the others keep fenced, so such
   * a write waits while the node's view of its peers is changing (rule: going sloppy).
   */
  override begin(request: WriteRequest): void {
    super.begin(request);
    const { access, isReadOnly, policy, recordKeys, w } = request;
    if (isReadOnly || access === 'context' || policy.isDirect) return;
    if (isFenceable(this.#deps, recordKeys[0]?.db ?? 0, policy.strict, undefined, w))
      request.coordinators = this.#sloppyCoordinators;
  }

  /** A plain SET needs no quorum read. */
  executeUnlocked(request: WriteRequest): Execution | undefined {
    if (request.access !== 'overwrite' || !this.stages.slotLocker.isUncontended(request))
      return undefined;
    return this.canFence(request) ? undefined : this.executor.tryOverwrite(request, undefined);
  }

  createLoad(batch: Batch): RingLoad {
    const { skipsLease, slots } = batch.first;
    const isFallback = skipsLease && !this.#deps.ring.isOwner(slots[0] ?? 0);
    return new (isFallback ? FallbackLoad : DirectLoad)(this.#deps, batch, this.stages.driver);
  }

  claim(): boolean {
    return true;
  }

  executeUnloaded(): undefined {
    return undefined;
  }

  protected startCommit(execution: Execution): void {
    if (!isSloppyRead(execution.request)) {
      this.stages.directCommit.commit(execution);
      return;
    }
    // Nothing is written back, and the writes that were read need not reach W nodes.
    this.#deps.counts.readsSloppy += 1;
    notifyWhenSettled(execution.store.committed(execution.read), execution);
  }

  /** The next batch loads while this one commits. */
  finish(batch: Batch): void {
    batch.finish();
  }

  protected resend(request: WriteRequest, member: number, error: unknown): boolean {
    const { router } = this.stages;
    const retries = request.retryState();
    const isUnanswered = error instanceof NoResponseError;
    if (isUnanswered && error.mayHaveExecuted) {
      if (router.mayRepeat(request)) retries.uncertainty = error;
      else if (!request.isReadOnly) return false;
      router.resend(request, this);
    } else if (hasCode(error, 'busy')) router.resend(request, this);
    else if (
      (isUnanswered || hasCode(error, 'not-coordinator')) &&
      retries.reroutes < maxReroutes
    ) {
      retries.reroutes += 1;
      if (!isUnanswered) router.fetchLayout(member, request);
      router.resend(request, this);
    } else if (this.#mayFailOver(request, member, error)) {
      retries.excluded.push(member);
      router.failOver(request, this);
    } else return false;
    return true;
  }

  /** A write to one key that its coordinator refuses may still succeed on the next candidate. */
  #mayFailOver(request: WriteRequest, member: number, error: unknown): boolean {
    if (!(request instanceof KeyRequest)) return false;
    if (member === this.#deps.ring.self && !request.skipsLease) return false;
    return isUnavailable(error) || hasCode(error, 'not-writable');
  }

  override fallbackFor(
    request: WriteRequest,
    failure: unknown,
  ): (() => MaybePromise<unknown>) | undefined {
    return this.#keyByKey(request, failure) ?? super.fallbackFor(request, failure);
  }

  /** Each key may find a quorum or a fallback although no node could run the whole request. */
  #keyByKey(request: WriteRequest, failure: unknown): (() => MaybePromise<unknown>) | undefined {
    const { leadership, settings } = this.#deps;
    const { access, arrivedAtMs, isReadOnly, keyByKey } = request;
    if (keyByKey === undefined) return undefined;
    if (isReadOnly)
      return isDefiniteFailure(failure) && !isResultError(failure) ? keyByKey : undefined;
    // After a stall, the client may have continued elsewhere (rule: no stale execution).
    if (leadership.stalledSince(arrivedAtMs)) return undefined;
    if (isDefiniteFailure(failure)) return keyByKey;
    // Like SET, an unanswered MSET continues on fallbacks. If they refuse it, it stays uncertain.
    const isInTime = this.nowMs() - arrivedAtMs < settings().timeoutMs;
    if (!(failure instanceof NoResponseError && access === 'overwrite' && isInTime))
      return undefined;
    return async () => {
      try {
        return await keyByKey();
      } catch {
        throw failure;
      }
    };
  }

  mayExecuteLater(request: WriteRequest): boolean {
    return !request.hasExecuted;
  }

  reconsider(request: WriteRequest): this | undefined {
    const isRepeat = request.retries?.uncertainty !== undefined;
    return isRepeat && !this.stages.router.mayRepeat(request) ? undefined : this;
  }

  preferredExecutor(): undefined {
    return undefined;
  }

  /** An earlier attempt may have been ordered. */
  beginAttempt(request: WriteRequest): void {
    request.identity = undefined;
    request.followsBy = 0;
  }

  endAttempt(): void {}

  failsOverEarly(): boolean {
    return false;
  }

  /** The owners may have returned since the request went sloppy, or only its sender misses them. */
  override mustWait(records: LoadedRecords, request: WriteRequest): boolean {
    if (this.canFence(request)) this.#beginOrdered(request);
    if (request.mode === 'ordered' || records.batch.deferred?.some(isOrdered)) return true;
    return super.mustWait(records, request);
  }

  /** A strict request is never sloppy, so its sender had another reason to choose this mode. */
  protected canFence(request: WriteRequest): boolean {
    const { ring } = this.#deps;
    const { policy, recordKeys, skipsLease, slots } = request;
    if (policy.strict === true || !shouldOrder(this.#deps, request, recordKeys)) return false;
    return !skipsLease || ring.isOwner(slots[0] ?? 0);
  }

  overtakesEarlier(): boolean {
    return false;
  }

  override stageRows(
    records: LoadedRecords,
    execution: Execution,
    txn: TransactionAttempt,
  ): readonly StagedRow[] {
    if (isSloppyRead(execution.request)) {
      completeSloppyRead(txn.view);
      return [];
    }
    if (execution.request.isSloppy)
      completeSloppyRun(txn.view, records.batch.hintTarget !== undefined);
    return super.stageRows(records, execution, txn);
  }

  /** A script that has declared no key, or none in a fenced database, must be fenced as well. */
  onKeysAdded(request: WriteRequest, previous: readonly RecordKey[]): void {
    const deps = this.#deps;
    if (!shouldOrder(deps, request, previous) && shouldOrder(deps, request, request.recordKeys))
      this.#beginOrdered(request);
  }

  extendClaim(): boolean {
    return true;
  }
}

function isOrdered({ mode }: WriteRequest): boolean {
  return mode === 'ordered';
}
