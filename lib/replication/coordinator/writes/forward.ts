/**
 * Forwards a write to its coordinator (rule: write outcomes). If the write is rejected or could not
 * be sent, the next candidate is tried. If it was sent but there is no response, its outcome is
 * unknown. Once the coordinator is marked down, a plain SET is retried and any other write fails
 * with `-UNCERTAIN`. Until then the sender waits, to avoid two concurrent coordinators.
 *
 * The receiver executes or rejects the write and never forwards it again.
 */

import { appendItem } from '../../../base/arrays.ts';
import { isUnavailable, NotCoordinator, RedisError, StoreError } from '../../../base/errors.ts';
import { Deferred, type MaybePromise, runWithCallbacks } from '../../../base/maybe-promise.ts';
import type { OperationCohort } from '../../../cluster/leadership/in-flight.ts';
import { isRefusedWith, PeerError } from '../../../cluster/transport/transport.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { atDeadline, timeoutForSize } from '../common/deadlines.ts';
import type { LeadershipView, PeerCallDeps, TermsView } from '../common/deps.ts';
import { headerForForward, isStaleLayoutError } from '../common/message-header.ts';
import type { OperationCounts } from '../common/operation-counts.ts';
import { coordinatorKinds } from '../common/peer-kinds.ts';
import { tooFewReplicasError } from '../common/quorum-errors.ts';
import type { TimeoutQueue } from '../common/timeout-queue.ts';
import { type BatchedForwards, maxBatchedForwardBytes } from './batched-forwards.ts';
import { encodeForward, type ForwardedWrite, withLayoutVersion } from './forward-messages.ts';
import type { WriteQuorumOptions } from './write-coordinator.ts';

interface ForwardDeps extends PeerCallDeps {
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly counts: OperationCounts;
  readonly hedge: TimeoutQueue;
  readonly replica: Replica;
  readonly leadership: LeadershipView;
  readonly terms: TermsView;
}

export interface ForwardPlan<T> {
  /** Returns the candidate coordinators under the currently active layouts, best first. */
  readonly routes: () => readonly number[];
  readonly needs: WriteQuorumOptions;
  readonly isRetryable: boolean;
  /** True if the caller can reroute the write, so that it may fail with `RerouteRequired`. */
  readonly mayReroute: boolean;
  /** Arrival time of the request on the monotonic clock. The timeout counts from here. */
  readonly sinceMs: number;
  /**
   * The group of in-flight operations that counts this write. It tracks which member the write is
   * waiting for.
   */
  readonly cohort?: OperationCohort | undefined;
  readonly write: ForwardedWrite;
  readonly decode: (body: Buffer) => T;
  /** Executes the write on this node. */
  readonly runLocally: () => MaybePromise<T>;
}

/**
 * Signals that a write must be rerouted (`reroute-queue.ts`), because its coordinator stepped down
 * before starting it or uses a newer layout. The write restarts as a new operation: a node
 * acquiring leadership waits for all earlier writes, so none of those may wait for that node.
 *
 * The message is returned to the client if the retry fails, since an earlier candidate may have
 * executed the write.
 */
export class RerouteRequired extends RedisError {}

/**
 * Fraction of the remaining time given to the coordinator, so that its response arrives before the
 * deadline.
 */
const shareOfTime = 0.9;

class Forwarding<T> {
  readonly answer = new Deferred<T>();
  readonly #deps: ForwardDeps;
  readonly #batcher: BatchedForwards;
  readonly #plan: ForwardPlan<T>;
  readonly #slot: number;
  #body: Buffer;
  readonly #startedAtMs: number;
  readonly #endAtMs: number;
  #tried: number[] = [];
  #open = 0;
  /** The peer whose response is outstanding. */
  #askedOf: number | undefined;
  #failure: RedisError | undefined;
  #version: number;

  constructor(
    deps: ForwardDeps,
    batcher: BatchedForwards,
    recordKey: RecordKey,
    plan: ForwardPlan<T>,
  ) {
    this.#deps = deps;
    this.#batcher = batcher;
    this.#plan = plan;
    this.#slot = recordKey.slot;
    this.#version = deps.ring.oldest;
    const timeoutMs = timeoutForSize(deps, valueBytesOf(plan.write));
    this.#startedAtMs = deps.system.clock.monotonicMs();
    this.#endAtMs = plan.sinceMs + timeoutMs;
    const leftMs = Math.max(0, this.#endAtMs - this.#startedAtMs);
    const options = { r: plan.needs.r, w: plan.needs.w, timeoutMs: leftMs * shareOfTime };
    this.#body = encodeForward(headerForForward(deps, recordKey), options, plan.write);
  }

  tryNext(): void {
    if (!this.answer.pending) return;
    const { system, leadership } = this.#deps;
    const leftMs = this.#endAtMs - system.clock.monotonicMs();
    // After a stall, the client may have retried on another node, and later writes may have been
    // applied.
    const isHeldUp = leadership.stalledSince(this.#plan.sinceMs);
    const member = leftMs > 0 && !isHeldUp ? this.#next() : undefined;
    if (member === undefined) {
      if (this.#open === 0) this.#fail(this.#failure ?? this.#noCoordinator());
      return;
    }
    if (this.#tried.length > 0 && this.#isAwaitedBy(member)) {
      this.#handedOver();
      return;
    }
    this.#tried = appendItem(this.#tried, member);
    this.#open += 1;
    runWithCallbacks(
      () => this.#ask(member, leftMs),
      (value) => this.answer.resolve(value),
      (error) => this.#failed(member, error),
    );
  }

  #handedOver(): void {
    const { message, code } = preferUncertainError(this.#failure, new NotCoordinator());
    this.answer.reject(new RerouteRequired(message, code));
  }

  /**
   * True if `member` is acquiring leadership and waiting for this write. Forwarding to it would
   * deadlock.
   */
  #isAwaitedBy(member: number): boolean {
    if (!this.#plan.mayReroute || this.#open > 0) return false;
    return this.#deps.terms.hasChangedSince(member, this.#startedAtMs);
  }

  /**
   * Returns the next candidate. Tries the current coordinator first, to avoid listing all routes of
   * a large ring.
   */
  #next(): number | undefined {
    const tried = this.#tried;
    const first = tried.length === 0 ? this.#deps.ring.coordinatorOf(this.#slot) : undefined;
    return first ?? this.#plan.routes().find((member) => !tried.includes(member));
  }

  /** Records which peer the write is waiting for, or undefined for none. */
  waitsFor(member: number | undefined): void {
    const { cohort } = this.#plan;
    if (this.#askedOf !== undefined) cohort?.countForward(this.#askedOf, this.#slot, -1);
    if (member !== undefined) cohort?.countForward(member, this.#slot, 1);
    this.#askedOf = member;
  }

  /** Fails the write at its deadline. The outcome is uncertain if a request is outstanding. */
  expire(): void {
    if (!this.answer.pending) return;
    const { w } = this.#plan.needs;
    const unanswered = new RedisError(`UNCERTAIN acknowledged by 0 of ${w} replicas in time`);
    this.#fail(this.#open > 0 ? unanswered : (this.#failure ?? this.#noCoordinator()));
  }

  #ask(member: number, leftMs: number): MaybePromise<T> {
    const { ring, transport, counts } = this.#deps;
    if (member === ring.self) return this.#plan.runLocally();
    counts.forwards += 1;
    this.waitsFor(member);
    const mayShare = this.#plan.isRetryable && this.#body.length <= maxBatchedForwardBytes;
    const asked =
      mayShare && ring.allSupport('forward-all')
        ? this.#batcher.send(member, this.#body)
        : transport.call(ring.idOf(member), coordinatorKinds.forward, this.#body, leftMs);
    return asked.then(this.#plan.decode);
  }

  #failed(member: number, error: unknown): void {
    this.#open -= 1;
    this.waitsFor(undefined);
    if (!this.answer.pending) return;
    if (isStaleLayoutError(error)) {
      const resume = (): void => this.#startAgain();
      runWithCallbacks(() => this.#deps.catchUp(member), resume, resume);
      return;
    }
    if (this.#plan.isRetryable && this.#isBrokenLink(member, error)) {
      this.#failure = this.#unanswered(member);
      this.#tried = this.#tried.filter((one) => one !== member);
      this.tryNext();
      return;
    }
    if (isBusy(error)) {
      this.#tried = this.#tried.filter((one) => one !== member);
      this.#deps.hedge.add({ onTimeout: () => this.tryNext() });
      return;
    }
    if (this.#plan.mayReroute && this.#open === 0 && isRefusedWith(error, 'not-coordinator')) {
      this.#handedOver();
      return;
    }
    const outcome = this.#judge(member, error);
    this.#failure = preferUncertainError(this.#failure, outcome.error);
    if (outcome.canRetry) this.tryNext();
    else this.#fail(this.#failure);
  }

  /** Restarts routing if the layout has changed, and otherwise tries the next candidate. */
  #startAgain(): void {
    const { ring } = this.#deps;
    if (!this.answer.pending) return;
    if (ring.oldest > this.#version) {
      if (this.#plan.mayReroute) {
        this.#handedOver();
        return;
      }
      this.#version = ring.oldest;
      this.#tried = [];
      this.#body = withLayoutVersion(this.#body, ring.oldest);
    }
    this.tryNext();
  }

  #fail(failure: RedisError): void {
    const { counts } = this.#deps;
    if (failure.code === 'uncertain') counts.writesUncertain += 1;
    else counts.writeFailures += 1;
    this.answer.reject(failure);
  }

  #judge(member: number, error: unknown): { error: RedisError; canRetry: boolean } {
    const name = this.#deps.ring.nameOf(member);
    const cause = error instanceof PeerError ? error.remoteError : error;
    if (cause instanceof RedisError || cause instanceof StoreError) {
      const refused = cause instanceof StoreError ? storageFailure(cause, name) : cause;
      return { error: refused, canRetry: isRefusal(refused) };
    }
    if (!(error instanceof PeerError)) throw error;
    if (!error.wasSent) return { error: this.#noCoordinator(), canRetry: true };
    return { error: this.#unanswered(member), canRetry: this.#plan.isRetryable };
  }

  /**
   * True if the link broke but the member is still up. It remains the coordinator, so no other may
   * be tried.
   */
  #isBrokenLink(member: number, error: unknown): boolean {
    if (!(error instanceof PeerError && error.code === 'lost')) return false;
    return !this.#deps.ring.isDown(member);
  }

  #unanswered(member: number): RedisError {
    const name = this.#deps.ring.nameOf(member);
    const { w } = this.#plan.needs;
    return new RedisError(`UNCERTAIN acknowledged by 0 of ${w} replicas: no response from ${name}`);
  }

  #noCoordinator(): RedisError {
    return tooFewReplicasError(this.#plan.needs.w, 0);
  }
}

export function forwardWrite<T>(
  deps: ForwardDeps & { readonly deadline: TimeoutQueue },
  batcher: BatchedForwards,
  recordKey: RecordKey,
  plan: ForwardPlan<T>,
): Deferred<T> {
  const forwarding = new Forwarding(deps, batcher, recordKey, plan);
  const expire = (): void => forwarding.expire();
  const deadline = atDeadline(deps, valueBytesOf(plan.write), expire, plan.sinceMs);
  const over = (): void => {
    deadline.cancel();
    forwarding.waitsFor(undefined);
  };
  forwarding.answer.listen(over, over);
  forwarding.tryNext();
  return forwarding.answer;
}

function valueBytesOf(write: ForwardedWrite): number {
  if (write.op === 'put') return write.request.value?.length ?? 0;
  return 'bytes' in write.update ? write.update.bytes.length : 0;
}

/** Converts a storage failure on the coordinator `name` to an error for the client. */
function storageFailure({ code }: StoreError, name: string): RedisError {
  if (code === 'unknown')
    return new RedisError(`UNCERTAIN disk failure on ${name}; the write may have been applied`);
  return new RedisError(`CLUSTERDOWN storage error on coordinator ${name}: ${code}`);
}

/** True if the member is up but overloaded. The write was not started. */
function isBusy(error: unknown): boolean {
  if (!(error instanceof PeerError)) return false;
  return error.code === 'overloaded' || isRefusedWith(error, 'busy');
}

/** True if the error guarantees that the write was not applied. */
function isRefusal(error: RedisError): boolean {
  return isUnavailable(error) || error.code === 'not-writable';
}

/**
 * Returns the latest error, unless an earlier attempt was uncertain: that attempt may still have
 * been applied.
 */
export function preferUncertainError<T>(before: RedisError | undefined, now: T): RedisError | T {
  return before?.code === 'uncertain' ? before : now;
}
