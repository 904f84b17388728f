/**
 * The write pipeline. Every write, and every read that needs a transaction, passes through these
 * stages in order, on a single node and in a ring:
 *
 *   admit -> route -> lock -> claim -> load -> execute -> commit -> reply
 *
 * A request that is routed to another node continues there at the lock stage, and its result
 * re-enters here at the reply stage. A request skips the stages that have nothing to do for it.
 *
 * Each stage calls the next one directly, at once or when its wait is over, so a request needs no
 * promise other than its result.
 */

import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { estimateWorkMs } from '../../cluster/transport/busy-periods.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import type { Throttle } from './admit/throttle.ts';
import type { TimeoutQueue } from '../messaging/timeout-queue.ts';
import type { Batch } from './requests/batch.ts';
import type { ClaimerDeps } from './claim/claimer.ts';
import { Claimer } from './claim/claimer.ts';
import type { Commit, ExecutedTransaction } from './commit/commit.ts';
import { needsDirectCommit, shouldOrder } from './requests/ordering.ts';
import type { ExecutorDeps } from './execute/executor.ts';
import { Executor } from './execute/executor.ts';
import type { LoadedRecords } from './load/loaded-records.ts';
import type { LoaderDeps } from './load/loader.ts';
import { Loader } from './load/loader.ts';
import type { LockerDeps } from './lock/locker.ts';
import { Locker } from './lock/locker.ts';
import type { OrderedCommit } from './commit/ordered-commit.ts';
import { ParticipantRequest } from './participant/participant-request.ts';
import type { RouterDeps } from './route/router.ts';
import { noCommonOwnerUp, Router } from './route/router.ts';
import type { RequestListener, WriteRequest } from './requests/write-request.ts';
import { queueTimeouts } from './requests/write-request.ts';

export type PipelineDeps = RouterDeps &
  LockerDeps &
  ClaimerDeps &
  LoaderDeps &
  ExecutorDeps & {
    readonly counts: OperationCounts;
    readonly deadline: TimeoutQueue;
    readonly throttle: Throttle;
    readonly transport: Transport;
    readonly commits: {
      readonly singleNode: Commit;
      readonly ring: Commit;
      readonly ordered: OrderedCommit;
    };
    isSingleNode(): boolean;
  };

const overloadedMessage = 'CLUSTERDOWN this node is overloaded; nothing was written';

export class WritePipeline implements RequestListener {
  readonly #deps: PipelineDeps;
  readonly #router: Router;
  readonly #locker: Locker;
  readonly #claimer: Claimer;
  readonly #loader: Loader;
  readonly #executor: Executor;

  constructor(deps: PipelineDeps) {
    this.#deps = deps;
    const lock = (request: WriteRequest): void => this.#lock(request);
    this.#router = new Router(deps, lock);
    this.#locker = new Locker(deps, (batch) => this.#claim(batch));
    this.#claimer = new Claimer(deps, (batch) => this.#load(batch));
    this.#loader = new Loader(deps, {
      execute: (records) => this.#execute(records),
      extendClaim: (batch, recordKeys) => this.#claimer.extend(batch, recordKeys),
    });
    this.#executor = new Executor(deps, (executed) => this.#commit(executed), lock);
  }

  /** Returns the request's result once its writes are committed. */
  submit<T>(request: WriteRequest<T>): MaybePromise<T> {
    request.enter(this, this.#deps.isSingleNode());
    this.#admit(request);
    if (request.isPending && (request.isOrdered || !request.hasExecuted)) request.retainBuffers();
    return request.result.unwrapped;
  }

  /** Continues with a batch whose keys are locked by a lease that this node has granted. */
  loadLocked(batch: Batch): void {
    this.#load(batch);
  }

  /** Counts a client's request and, in a ring, waits until there is capacity for it. */
  #admit(request: WriteRequest): void {
    const { counts, system, throttle } = this.#deps;
    if (request.isRouted) counts.countRequest(request.isReadOnly);
    if (request.isSingleNode) {
      this.#lock(request);
      return;
    }
    request.arrivedAtMs = system.clock.monotonicMs();
    if (request.origin !== 'client' || throttle.tryAcquire())
      this.#route(request, request.arrivedAtMs);
    else this.#awaitPermit(request);
  }

  #awaitPermit(request: WriteRequest): void {
    const { system, throttle, transport } = this.#deps;
    request.sinceMs = request.arrivedAtMs;
    throttle.enqueue(request.slots[0] ?? 0, () => {
      const nowMs = system.clock.monotonicMs();
      const maxWaitMs = queueTimeouts * this.#deps.settings().timeoutMs;
      // The client may have given up by now, and made later writes through another node.
      if (transport.busy.cutoffMs(nowMs) - request.arrivedAtMs > maxWaitMs)
        request.fail(new RedisError(overloadedMessage));
      else this.#route(request, nowMs);
    });
  }

  /** Starts the timeout, and forwards the request unless this node is to execute it. */
  #route(request: WriteRequest, nowMs: number): void {
    this.#deps.transport.announceBusy(
      estimateWorkMs(request.recordKeys.length, request.valueBytes),
    );
    request.startDeadline(this.#deps, nowMs);
    request.isOrdered =
      request.origin === 'peer' ? request.identity !== undefined : shouldOrder(this.#deps, request);
    request.followsBy = request.identity?.followsBy ?? 0;
    if (request.isRouted) this.#router.route(request);
    else this.#lock(request);
  }

  /** Gets exclusive access to the keys. Requests that wait for the same lock form a batch. */
  #lock(request: WriteRequest): void {
    if (request.isOrdered) this.#deps.chain.admit(request);
    if (request instanceof ParticipantRequest) request.schedule(request);
    else if (!this.#locker.isUncontended(request) || !this.#executeUnlocked(request))
      this.#locker.lock(request);
  }

  /** Nothing can interleave with a request that executes at once, so it needs no lock. */
  #executeUnlocked(request: WriteRequest): boolean {
    if (this.#executor.tryOverwrite(request, undefined)) return true;
    if (!request.isSingleNode) return false;
    if (this.#executor.tryUpdate(request)) return true;
    const records = this.#loader.openCached(request);
    if (records === undefined) return false;
    this.#execute(records);
    return records.batch.deferred === undefined;
  }

  /** Acquires ballots for an ordered batch, which fences earlier coordinators of its slots. */
  #claim(batch: Batch): void {
    if (batch.isOrdered) this.#claimer.claim(batch);
    else this.#load(batch);
  }

  /** Brings the batch's records into memory, at least as current as on a read quorum. */
  #load(batch: Batch): void {
    this.#loader.load(batch);
  }

  /** Runs the batch's requests in order, each on the result of the previous one. */
  #execute(records: LoadedRecords): void {
    this.#executor.execute(records);
  }

  /** Stores and replicates a transaction. Only ordered commit keeps the locks meanwhile. */
  #commit(executed: ExecutedTransaction): void {
    const { commits } = this.#deps;
    if (executed.batch?.isOrdered) commits.ordered.commit(executed);
    else (executed.request.isSingleNode ? commits.singleNode : commits.ring).commit(executed);
  }

  /** The reply stage for a request that has succeeded. */
  reply<T>(request: WriteRequest<T>, value: T): void {
    if (request.member !== undefined) this.#router.recordSuccess(request);
    this.#release(request);
    if (request.result.isExpected) request.result.confirm();
    else request.result.resolve(value);
  }

  /** The reply stage for a failed attempt. The request is routed again if that is safe. */
  replyWithError(request: WriteRequest, error: unknown): void {
    const { chain, counts } = this.#deps;
    if (request.isOrdered) chain.fail(request, error);
    const isRouted = request.isRouted && !request.isSingleNode;
    if (isRouted && this.#router.retry(request, error)) return;
    const failure = request.errorToReport(error);
    // No other node repeats a request that only this node has chosen to order.
    const isOwnChoice = !request.isRouted && request.identity === undefined;
    if (failure === needsDirectCommit && isOwnChoice) {
      request.isOrdered = false;
      void Promise.resolve().then(() => this.#lock(request));
      return;
    }
    this.#release(request);
    if (failure === noCommonOwnerUp && request.otherwise !== undefined) {
      // The fallback submits requests of its own, which are counted instead.
      counts.countRequest(request.isReadOnly, -1);
      request.result.resolveWith(request.otherwise);
      return;
    }
    if (isRouted) counts.countFailure(request.isReadOnly, failure);
    request.result.reject(failure);
  }

  /** Returns the resources that the admit and route stages acquired. */
  #release(request: WriteRequest): void {
    request.finish();
    if (request.isSingleNode || !request.isRouted) return;
    const { longWaits, system, throttle } = this.#deps;
    const nowMs = system.clock.monotonicMs();
    this.#router.end(request);
    for (const slot of request.slots) longWaits.record('quorum', slot, request.sinceMs, nowMs);
    if (request.origin === 'client') throttle.release(nowMs - request.sinceMs);
  }
}
