/**
 * The commit mode of fenced requests (docs/internals/ordered-commit.md). A batch claims ballots for its
 * slots, and keeps its locks until a majority has accepted its writes. Receipts show whether an attempt
 * was committed, so a request can be repeated after any outcome.
 */

import { hasCode, RedisError } from '../../../base/errors.ts';
import { maxReroutes } from '../../../cluster/leadership/leadership.ts';
import { majorityOf } from '../../../cluster/membership/paxos.ts';
import type { Store } from '../../../storage/engine/store.ts';
import type { RequestIdentity } from '../../operations/request-identity.ts';
import type { Failover } from '../../ordered/failover.ts';
import { NoResponseError } from '../../quorum/quorum-errors.ts';
import type { Coordinators } from '../../quorum/routes.ts';
import type { ClaimerDeps } from '../claim/claimer.ts';
import { Claimer } from '../claim/claimer.ts';
import type { OrderedState } from '../claim/ordered-state.ts';
import { RequestChain } from '../claim/request-chain.ts';
import { OrderedBatch, orderedBatchOf } from '../commit/ordered-batch.ts';
import type { OrderedCommitDeps } from '../commit/ordered-commit.ts';
import { OrderedCommit } from '../commit/ordered-commit.ts';
import type { Execution } from '../execute/execution.ts';
import type { LoadedRecords } from '../load/loaded-records.ts';
import { type ClaimExtender, OrderedLoad } from '../load/ordered-load.ts';
import type { RingLoad } from '../load/ring-load.ts';
import type { Batch } from '../requests/batch.ts';
import { mayGoUnfenced, needsDirectCommit, shouldOrder } from '../requests/ordering.ts';
import type { ModeName, WriteRequest } from '../requests/write-request.ts';
import { isResultError } from '../requests/write-request.ts';
import type { RingModeDeps, RingStages } from './ring-mode.ts';
import { RingMode } from './ring-mode.ts';

export type OrderedModeDeps = RingModeDeps &
  ClaimerDeps &
  OrderedCommitDeps & {
    readonly failover: Failover;
    readonly store: Pick<Store, 'bootNonce'>;
  };

/** A batch is one message, so it takes no further requests beyond this size. */
const maxBatchBytes = 1024 * 1024;

export class OrderedMode extends RingMode implements ClaimExtender {
  protected readonly name: ModeName = 'ordered';
  protected readonly coordinators: Coordinators;
  readonly #deps: OrderedModeDeps;
  /** Takes over the requests that go sloppy or cannot use ordered commit. */
  readonly #direct: RingMode;
  readonly #chain = new RequestChain();
  readonly #claimer: Claimer;
  readonly #commit: OrderedCommit;

  constructor(deps: OrderedModeDeps, stages: RingStages, direct: RingMode) {
    super(deps, stages);
    this.coordinators = deps.failover;
    this.#deps = deps;
    this.#direct = direct;
    this.#claimer = new Claimer(deps, (batch) => stages.driver.onClaimed(batch));
    this.#commit = new OrderedCommit(deps, stages.directCommit);
  }

  override begin(request: WriteRequest): void {
    super.begin(request);
    request.followsBy = request.identity?.followsBy ?? 0;
  }

  /**
   * Fencing would add more than half to the cost of a plain SET. Its first attempt therefore commits
   * directly, unless there is any sign of a failure (rule: plain SET).
   */
  executeUnlocked(request: WriteRequest): Execution | undefined {
    const { claimed, failover, holdings } = this.#deps;
    const { identity, retries, slots } = request;
    if (!mayGoUnfenced(this.#deps, request) || retries !== undefined) return undefined;
    const slot = slots[0] ?? 0;
    const nowMs = this.nowMs();
    if (identity !== undefined) {
      const { attempt, sentAtMs } = identity;
      if (attempt > 0 || sentAtMs <= holdings.lastRetryAtMs(slot)) return undefined;
      if (failover.mayBeAbandoned(nowMs - sentAtMs)) return undefined;
    }
    if (!failover.isUncontested(slot, nowMs) || this.overtakesEarlier(request)) return undefined;
    if (!this.stages.slotLocker.isUncontended(request) || claimed.holderOf(slot)) return undefined;
    this.#chain.admit(request);
    return this.executor.tryOverwrite(request, undefined);
  }

  override lock(request: WriteRequest): void {
    this.#chain.admit(request);
    super.lock(request);
  }

  claim(batch: Batch): boolean {
    this.#claimer.claim(new OrderedBatch(batch, this.#claimer));
    return false;
  }

  /** On a complete coordinator, a plain SET or an increment needs only the cached row that it replaces. */
  executeUnloaded(batch: Batch): Execution | undefined {
    const { holdings, quorum, ring, settings } = this.#deps;
    const { first, lease, requests } = batch;
    if (first.access !== 'overwrite' && !first.editsString) return undefined;
    if (requests.length > 1 || lease !== undefined || first.hasExecuted) return undefined;
    if (!first.isPending || this.overtakesEarlier(first) || this.nowMs() >= first.deadlineMs)
      return undefined;
    const isCurrent = holdings.isComplete(first.slots[0] ?? 0) && quorum.hasMajorityAllWrites();
    if (!isCurrent) return undefined;
    if (first.access === 'overwrite') return this.executor.tryOverwrite(first, batch);
    const r = first.r ?? settings().quorum(first.recordKeys[0]?.db ?? 0).r;
    return r <= majorityOf(ring.n) ? this.executor.tryUpdate(first, batch) : undefined;
  }

  createLoad(batch: Batch): RingLoad {
    return new OrderedLoad(this.#deps, orderedBatchOf(batch), this.stages.driver, this);
  }

  /** A leased batch extends its lease instead, which could not include a slot that is locked here. */
  claimAtOnce(state: OrderedState, slot: number): boolean {
    const { batch } = state;
    if (batch.lease !== undefined || !this.stages.slotLocker.isFree(slot, batch.first))
      return false;
    return this.#claimer.addHeldSlot(state, slot);
  }

  protected startCommit(execution: Execution): void {
    (execution.batch === undefined ? this.stages.directCommit : this.#commit).commit(execution);
  }

  /** Proposes the batch's writes. Its locks are released when the outcome is known. */
  finish(batch: Batch): void {
    this.#commit.submit(orderedBatchOf(batch));
  }

  override retry(request: WriteRequest, error: unknown): boolean {
    this.#chain.fail(request, error);
    if (request.isRouted) return super.retry(request, error);
    // No other node repeats a request that only this node has chosen to order.
    if (request.identity !== undefined || request.doubts !== undefined) return false;
    if (error === needsDirectCommit) request.retryState().needsDirectCommit = true;
    else if (request.hasExecuted || !hasCode(error, 'unavailable')) return false;
    if (!this.#turnsDirect(request) || request.isOverdue(this.nowMs())) return false;
    this.#direct.begin(request);
    void Promise.resolve().then(() => this.stages.driver.relock(request));
    return true;
  }

  /** A request may be sent again after any outcome (rule: receipts). */
  protected resend(request: WriteRequest, member: number, error: unknown): boolean {
    const { router } = this.stages;
    const retries = request.retryState();
    const { identity } = request;
    if (retries.isFinal || !(error instanceof RedisError)) return false;
    if (error.code === 'needs-direct') retries.needsDirectCommit = true;
    // Only this node can look up its own proposals.
    if (error.code === 'needs-direct' || retries.doubts !== undefined)
      return this.#resendDirectly(request);
    if (error.code === 'uncertain' && !request.isReadOnly) {
      if (identity === undefined) return false;
      retries.uncertainty = new RedisError(error.message);
      request.identity = { ...identity, attempt: identity.attempt + 1 };
    }
    // A transaction may have been queued for longer than one timeout when its executor is bypassed.
    const isBypassed = error instanceof NoResponseError || error.code === 'not-coordinator';
    if (isBypassed && request.isExtensible && member !== this.#deps.ring.self)
      request.graceMs ||= Math.floor(this.nowMs() - request.sinceMs);
    if (error.code === 'not-coordinator') router.fetchLayout(member, request);
    else if (!(error instanceof NoResponseError) && error.code !== 'busy') {
      if (error.code !== 'unavailable' && error.code !== 'uncertain') return false;
      if (!this.#mayAvoid(request, member)) return this.#resendDirectly(request);
      retries.excluded.push(member);
      this.#deps.failover.avoid(member);
    }
    router.resend(request, this);
    return true;
  }

  #resendDirectly(request: WriteRequest): boolean {
    this.endAttempt(request);
    if (this.reconsider(request) !== this.#direct) return false;
    this.stages.router.resend(request, this.#direct);
    return true;
  }

  /** A plain SET may have left no receipt, and must not be repeated over a later one. */
  reconsider(request: WriteRequest): RingMode | undefined {
    const isRepeat =
      request.retries?.uncertainty !== undefined && mayGoUnfenced(this.#deps, request);
    if (isRepeat && !this.stages.router.mayRepeat(request)) return undefined;
    if (!this.#turnsDirect(request)) return this;
    const retries = request.retryState();
    retries.doubts = undefined;
    retries.excluded.length = 0;
    this.#direct.begin(request);
    return this.#direct;
  }

  /**
   * Direct commit has no receipts, so only a plain SET may use it after an attempt that may have been
   * committed (rule: going sloppy).
   */
  #turnsDirect(request: WriteRequest): boolean {
    if (shouldOrder(this.#deps, request, request.recordKeys)) return false;
    if (request.retries?.uncertainty === undefined) return true;
    return mayGoUnfenced(this.#deps, request);
  }

  /** True if `member` lacks a quorum that this node can reach. */
  #mayAvoid({ recordKeys, retries, slots, w }: WriteRequest, member: number): boolean {
    const { consensus, ring, settings } = this.#deps;
    if (member === ring.self || (retries?.excluded.length ?? 0) >= maxReroutes) return false;
    return consensus.hasQuorum(slots, w ?? settings().quorum(recordKeys[0]?.db ?? 0).w);
  }

  /**
   * A request executes only if no earlier attempt was committed, so its own error is its result. A plain
   * SET is the exception, because it may have left no receipt.
   */
  override errorToReport(request: WriteRequest, error: unknown): unknown {
    const isCertain = isResultError(error) && !mayGoUnfenced(this.#deps, request);
    return isCertain ? error : super.errorToReport(request, error);
  }

  /** A proposal may lose, and its requests then execute again. */
  mayExecuteLater({ hasExecuted, waitsFor }: WriteRequest): boolean {
    return !hasExecuted || waitsFor === this.#commit;
  }

  preferredExecutor({ executor, isForwardable, retries, slots }: WriteRequest): number | undefined {
    const { ring } = this.#deps;
    const slot = slots[0] ?? 0;
    if (!isForwardable || slots.length !== 1) return undefined;
    const member = executor === undefined ? undefined : ring.numberOf(executor);
    const isAble =
      member !== undefined && !ring.isDown(member) && ring.ownersOf(slot).includes(member);
    return isAble && !retries?.excluded.includes(member)
      ? member
      : this.coordinators.executorOf(slot);
  }

  beginAttempt(request: WriteRequest, member: number): void {
    request.identity = this.#identify(request, member);
    request.followsBy = this.#chain.link(request);
  }

  /** A request keeps its identity only if an attempt with that identity may have been committed. */
  #identify({ identity, sequence }: WriteRequest, member: number): RequestIdentity | undefined {
    const { ring, store } = this.#deps;
    if (identity?.attempt) return identity;
    if (member === ring.self) return undefined;
    return {
      origin: store.bootNonce,
      sequence,
      attempt: 0,
      sentAtMs: this.nowMs(),
      layout: ring.oldest,
    };
  }

  endAttempt(request: WriteRequest): void {
    this.#chain.unlink(request);
  }

  /** A retry waits longer, because the request itself may have caused the stall. */
  failsOverEarly({ executor, retries }: WriteRequest): boolean {
    return executor === undefined && !(retries?.lastError instanceof NoResponseError);
  }

  override mustWait(records: LoadedRecords, request: WriteRequest): boolean {
    const { batch, isSpeculative } = records;
    if (orderedBatchOf(batch).bytes > maxBatchBytes) return true;
    if (isSpeculative) return super.mustWait(records, request);
    return (
      batch.deferred !== undefined || request.recordKeys.some((key) => records.awaitsCommit(key))
    );
  }

  overtakesEarlier(request: WriteRequest): boolean {
    return this.#chain.isBrokenBefore(request);
  }

  onKeysAdded(): void {}

  /** Requests that have executed must not wait for the others. */
  override mayExtendShared(batch: Batch): boolean {
    return orderedBatchOf(batch).executions.length === 0 && super.mayExtendShared(batch);
  }

  extendClaim(batch: Batch): Promise<boolean> {
    return this.#claimer.extend(orderedBatchOf(batch));
  }
}
