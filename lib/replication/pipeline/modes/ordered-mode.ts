/**
 * The commit mode of strict requests (docs/internals/ordered-commit.md). A batch claims ballots for its
 * slots, and keeps its locks until a majority has accepted its writes. Receipts show whether an attempt
 * was committed, so a request can be repeated after any outcome.
 */

import { RedisError } from '../../../base/errors.ts';
import type { Store } from '../../../storage/engine/store.ts';
import type { RequestIdentity } from '../../operations/request-identity.ts';
import type { Failover } from '../../ordered/failover.ts';
import { NoResponseError } from '../../quorum/quorum-errors.ts';
import type { Coordinators } from '../../quorum/routes.ts';
import type { ClaimerDeps } from '../claim/claimer.ts';
import { Claimer } from '../claim/claimer.ts';
import { RequestChain } from '../claim/request-chain.ts';
import type { OrderedCommitDeps } from '../commit/ordered-commit.ts';
import { OrderedCommit } from '../commit/ordered-commit.ts';
import type { Execution } from '../execute/execution.ts';
import type { LoadedRecords } from '../load/loaded-records.ts';
import { OrderedLoad } from '../load/ordered-load.ts';
import type { RingLoad } from '../load/ring-load.ts';
import type { Batch } from '../requests/batch.ts';
import { needsDirectCommit } from '../requests/ordering.ts';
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

export class OrderedMode extends RingMode {
  protected readonly name: ModeName = 'ordered';
  protected readonly coordinators: Coordinators;
  readonly #deps: OrderedModeDeps;
  /** Takes over the requests that no proposal can carry. */
  readonly #direct: RingMode;
  readonly #chain = new RequestChain();
  readonly #claimer: Claimer;
  readonly #commit: OrderedCommit;

  constructor(deps: OrderedModeDeps, stages: RingStages, direct: RingMode) {
    super(deps, stages);
    this.coordinators = deps.failover;
    this.#deps = deps;
    this.#direct = direct;
    this.#claimer = new Claimer(deps);
    this.#commit = new OrderedCommit(deps, this.#claimer, stages.directCommit);
  }

  override begin(request: WriteRequest): void {
    super.begin(request);
    request.followsBy = request.identity?.followsBy ?? 0;
  }

  executeUnlocked(): undefined {
    return undefined;
  }

  override lock(request: WriteRequest): void {
    this.#chain.admit(request);
    super.lock(request);
  }

  createLoad(batch: Batch): RingLoad {
    return new OrderedLoad(this.#deps, batch, this.stages.driver, this.#claimer);
  }

  claim(load: RingLoad): boolean {
    this.#claimer.claim(load.batch, () => this.stages.driver.onClaimed(load));
    return false;
  }

  protected startCommit(execution: Execution): void {
    this.#commit.commit(execution);
  }

  /** Proposes the batch's writes. Its locks are released when the outcome is known. */
  finish(batch: Batch): void {
    this.#commit.submit(batch);
  }

  override retry(request: WriteRequest, error: unknown): boolean {
    this.#chain.fail(request, error);
    if (request.isRouted) return super.retry(request, error);
    // No other node repeats a request that only this node has chosen to order.
    const isOwnChoice = request.identity === undefined;
    if (!isOwnChoice || this.errorToReport(request, error) !== needsDirectCommit) return false;
    this.#direct.begin(request);
    void Promise.resolve().then(() => this.stages.driver.relock(request));
    return true;
  }

  /** A request may be sent again after any outcome (rule: receipts). */
  protected resend(request: WriteRequest, member: number, error: unknown): boolean {
    const { router } = this.stages;
    const retries = request.retryState();
    const { identity } = request;
    // Only this node can look up its own proposals.
    if (retries.isFinal || retries.doubts !== undefined || !(error instanceof RedisError))
      return false;
    if (error.code === 'needs-direct') return this.#resendDirectly(request);
    if (error.code === 'uncertain' && !request.isReadOnly) {
      if (identity === undefined) return false;
      retries.uncertainty = new RedisError(error.message);
      request.identity = { ...identity, attempt: identity.attempt + 1 };
    }
    if (error.code === 'not-coordinator') router.fetchLayout(member, request);
    else if (!(error instanceof NoResponseError) && error.code !== 'busy') {
      if (!this.#mayAvoid(request, member, error)) return false;
      retries.excluded.push(member);
      this.#deps.failover.avoid(member);
    }
    router.resend(request, this);
    return true;
  }

  /** Direct commit has no receipts, so it must not follow an attempt that may have been committed. */
  #resendDirectly(request: WriteRequest): boolean {
    if (request.retries?.uncertainty !== undefined) return false;
    this.endAttempt(request);
    this.#direct.begin(request);
    this.stages.router.resend(request, this.#direct);
    return true;
  }

  /** True if `member` lacks a quorum that this node can reach. */
  #mayAvoid(request: WriteRequest, member: number, { code }: RedisError): boolean {
    const { consensus, ring, settings } = this.#deps;
    if (code !== 'unavailable' && code !== 'uncertain') return false;
    if (member === ring.self || request.retries?.excluded.includes(member)) return false;
    return consensus.hasQuorum(
      request.slots,
      request.w ?? settings().quorum(request.recordKeys[0]?.db ?? 0).w,
    );
  }

  /** A request executes only if no earlier attempt was committed, so its own error is its result. */
  override errorToReport(request: WriteRequest, error: unknown): unknown {
    return isResultError(error) ? error : super.errorToReport(request, error);
  }

  /** A proposal may lose, and its requests then execute again. */
  mayExecuteLater(): boolean {
    return true;
  }

  preferredExecutor({ isForwardable, slots }: WriteRequest): number | undefined {
    return isForwardable && slots.length === 1
      ? this.coordinators.executorOf(slots[0] ?? 0)
      : undefined;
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
  failsOverEarly({ retries }: WriteRequest): boolean {
    return !(retries?.lastError instanceof NoResponseError);
  }

  override mustWait(records: LoadedRecords, request: WriteRequest): boolean {
    const { batch, isSpeculative } = records;
    if (this.#claimer.stateOf(batch).bytes > maxBatchBytes) return true;
    if (isSpeculative) return super.mustWait(records, request);
    return (
      batch.deferred !== undefined || request.recordKeys.some((key) => records.awaitsCommit(key))
    );
  }

  overtakesEarlier(request: WriteRequest): boolean {
    return this.#chain.isBrokenBefore(request);
  }

  onKeysAdded(): void {}

  /** Other requests of the batch may have uncommitted writes, which a new claim would not cover. */
  mayExtendShared(): boolean {
    return false;
  }

  extendClaim(batch: Batch): Promise<boolean> {
    return this.#claimer.extend(batch);
  }
}
