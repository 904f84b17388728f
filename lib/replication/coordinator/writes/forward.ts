/**
 * Forwards a write to its coordinator (rule: write outcomes). If the write is rejected or could not
 * be sent, the next candidate is tried. If it was sent but there is no response, its outcome is
 * unknown. Once the coordinator is marked down, a plain SET is retried and any other write fails
 * with `-UNCERTAIN`. Until then the sender waits, to avoid two concurrent coordinators.
 *
 * The receiver executes or rejects the write and never forwards it again.
 */
import { isUnavailable, NotCoordinator, RedisError, StoreError } from '../../../base/errors.ts';
import { Deferred, type MaybePromise, runWithCallbacks } from '../../../base/later.ts';
import { appendItem } from '../../../base/lists.ts';
import type { OperationCohort } from '../../../cluster/leadership/under-way.ts';
import { isRefusedWith, PeerError } from '../../../cluster/transport/transport.ts';
import type { RecordKey } from '../../../storage/records/place.ts';
import type { Replica } from '../../../storage/replica/replica.ts';
import { atDeadline, timeoutFor } from '../common/deadlines.ts';
import type { DelayLine } from '../common/delay-line.ts';
import { isStale, routeHead } from '../common/heads.ts';
import type { OperationCounts } from '../common/operation-counts.ts';
import type { AskingParts, LeadershipView, TermsView } from '../common/parts.ts';
import { peerKinds } from '../common/peer-kinds.ts';
import { tooFew } from '../common/unanswered.ts';
import { type BundledForwards, forwardBytesMax } from './bundled-forwards.ts';
import { encodeForward, type Forwarded, restamped } from './forward-messages.ts';
import type { Needs } from './write-coordinator.ts';

interface ForwardParts extends AskingParts {
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly counts: OperationCounts;
  readonly hedge: DelayLine;
  readonly replica: Replica;
  readonly leadership: LeadershipView;
  readonly terms: TermsView;
}

export interface ForwardPlan<T> {
  /** Returns the candidate coordinators under the currently active layouts, best first. */
  readonly routes: () => readonly number[];
  readonly needs: Needs;
  readonly repeatable: boolean;
  /** True if the caller can reroute the write, so that it may fail with `RerouteRequired`. */
  readonly mayBeginAnew: boolean;
  /** Arrival time of the request on the monotonic clock. The timeout counts from here. */
  readonly sinceMs: number;
  /**
   * The group of in-flight operations that counts this write. It tracks which member the write is
   * waiting for.
   */
  readonly cohort?: OperationCohort | undefined;
  readonly what: Forwarded;
  readonly decode: (body: Buffer) => T;
  /** Executes the write on this node. */
  readonly here: () => MaybePromise<T>;
}

/**
 * Signals that a write must be rerouted (`hold-back.ts`), because its coordinator stepped down
 * before starting it or uses a newer layout. The write restarts as a new operation: a node
 * acquiring leadership waits for all earlier writes, so none of those may wait for that node.
 *
 * The message is returned to the client if the retry fails, since an earlier candidate may have
 * executed the write.
 */
export class HandedOver extends RedisError {}

/**
 * Fraction of the remaining time given to the coordinator, so that its response arrives before the
 * deadline.
 */
const shareOfTime = 0.9;

class Forwarding<T> {
  readonly answer = new Deferred<T>();
  readonly #parts: ForwardParts;
  readonly #bundled: BundledForwards;
  readonly #plan: ForwardPlan<T>;
  readonly #slot: number;
  #body: Buffer;
  readonly #begunAtMs: number;
  readonly #endAtMs: number;
  #tried: number[] = [];
  #open = 0;
  /** The peer whose response is outstanding. */
  #askedOf: number | undefined;
  #failure: RedisError | undefined;
  #version: number;

  constructor(
    parts: ForwardParts,
    bundled: BundledForwards,
    place: RecordKey,
    plan: ForwardPlan<T>,
  ) {
    this.#parts = parts;
    this.#bundled = bundled;
    this.#plan = plan;
    this.#slot = place.slot;
    this.#version = parts.ring.oldest;
    const timeoutMs = timeoutFor(parts, valueBytesOf(plan.what));
    this.#begunAtMs = parts.system.clock.monotonicMs();
    this.#endAtMs = plan.sinceMs + timeoutMs;
    const leftMs = Math.max(0, this.#endAtMs - this.#begunAtMs);
    const options = { r: plan.needs.r, w: plan.needs.w, timeoutMs: leftMs * shareOfTime };
    this.#body = encodeForward(routeHead(parts, place), options, plan.what);
  }

  tryNext(): void {
    if (!this.answer.pending) return;
    const { system, leadership: succession } = this.#parts;
    const leftMs = this.#endAtMs - system.clock.monotonicMs();
    // After a stall, the client may have retried on another node, and later writes may have been
    // applied.
    const isHeldUp = succession.stalledSince(this.#plan.sinceMs);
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
    const { message, code } = moreUncertain(this.#failure, new NotCoordinator());
    this.answer.reject(new HandedOver(message, code));
  }

  /**
   * True if `member` is acquiring leadership and waiting for this write. Forwarding to it would
   * deadlock.
   */
  #isAwaitedBy(member: number): boolean {
    if (!this.#plan.mayBeginAnew || this.#open > 0) return false;
    return this.#parts.terms.hasChangedSince(member, this.#begunAtMs);
  }

  /**
   * Returns the next candidate. Tries the current coordinator first, to avoid listing all routes of
   * a large ring.
   */
  #next(): number | undefined {
    const tried = this.#tried;
    const first = tried.length === 0 ? this.#parts.ring.coordinatorOf(this.#slot) : undefined;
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
    const { ring, transport, counts } = this.#parts;
    if (member === ring.self) return this.#plan.here();
    counts.forwards += 1;
    this.waitsFor(member);
    const mayShare = this.#plan.repeatable && this.#body.length <= forwardBytesMax;
    const asked =
      mayShare && ring.allSupport('forward-all')
        ? this.#bundled.ask(member, this.#body)
        : transport.call(ring.idOf(member), peerKinds.forward, this.#body, leftMs);
    return asked.then(this.#plan.decode);
  }

  #failed(member: number, error: unknown): void {
    this.#open -= 1;
    this.waitsFor(undefined);
    if (!this.answer.pending) return;
    if (isStale(error)) {
      const goOn = (): void => this.#startAgain();
      runWithCallbacks(() => this.#parts.catchUp(member), goOn, goOn);
      return;
    }
    if (this.#plan.repeatable && this.#isBrokenLink(member, error)) {
      this.#failure = this.#unanswered(member);
      this.#tried = this.#tried.filter((one) => one !== member);
      this.tryNext();
      return;
    }
    if (isBusy(error)) {
      this.#tried = this.#tried.filter((one) => one !== member);
      this.#parts.hedge.add({ waited: () => this.tryNext() });
      return;
    }
    if (this.#plan.mayBeginAnew && this.#open === 0 && isRefusedWith(error, 'not-coordinator')) {
      this.#handedOver();
      return;
    }
    const outcome = this.#judge(member, error);
    this.#failure = moreUncertain(this.#failure, outcome.error);
    if (outcome.goesOn) this.tryNext();
    else this.#fail(this.#failure);
  }

  /** Restarts routing if the layout has changed, and otherwise tries the next candidate. */
  #startAgain(): void {
    const { ring } = this.#parts;
    if (!this.answer.pending) return;
    if (ring.oldest > this.#version) {
      if (this.#plan.mayBeginAnew) {
        this.#handedOver();
        return;
      }
      this.#version = ring.oldest;
      this.#tried = [];
      this.#body = restamped(this.#body, ring.oldest);
    }
    this.tryNext();
  }

  #fail(failure: RedisError): void {
    const { counts } = this.#parts;
    if (failure.code === 'uncertain') counts.writesUncertain += 1;
    else counts.writeFailures += 1;
    this.answer.reject(failure);
  }

  #judge(member: number, error: unknown): { error: RedisError; goesOn: boolean } {
    const name = this.#parts.ring.nameOf(member);
    const cause = error instanceof PeerError ? error.remoteError : error;
    if (cause instanceof RedisError || cause instanceof StoreError) {
      const refused = cause instanceof StoreError ? storageFailure(cause, name) : cause;
      return { error: refused, goesOn: isRefusal(refused) };
    }
    if (!(error instanceof PeerError)) throw error;
    if (!error.wasSent) return { error: this.#noCoordinator(), goesOn: true };
    return { error: this.#unanswered(member), goesOn: this.#plan.repeatable };
  }

  /**
   * True if the link broke but the member is still up. It remains the coordinator, so no other may
   * be tried.
   */
  #isBrokenLink(member: number, error: unknown): boolean {
    if (!(error instanceof PeerError && error.code === 'lost')) return false;
    return !this.#parts.ring.isDown(member);
  }

  #unanswered(member: number): RedisError {
    const name = this.#parts.ring.nameOf(member);
    const { w } = this.#plan.needs;
    return new RedisError(`UNCERTAIN acknowledged by 0 of ${w} replicas: no response from ${name}`);
  }

  #noCoordinator(): RedisError {
    return tooFew(this.#plan.needs.w, 0);
  }
}

export function forward<T>(
  parts: ForwardParts & { readonly deadline: DelayLine },
  bundled: BundledForwards,
  place: RecordKey,
  plan: ForwardPlan<T>,
): Deferred<T> {
  const forwarding = new Forwarding(parts, bundled, place, plan);
  const expire = (): void => forwarding.expire();
  const deadline = atDeadline(parts, valueBytesOf(plan.what), expire, plan.sinceMs);
  const over = (): void => {
    deadline.cancel();
    forwarding.waitsFor(undefined);
  };
  forwarding.answer.listen(over, over);
  forwarding.tryNext();
  return forwarding.answer;
}

function valueBytesOf(what: Forwarded): number {
  if (what.op === 'put') return what.request.value?.length ?? 0;
  return 'bytes' in what.update ? what.update.bytes.length : 0;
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
export function moreUncertain<T>(before: RedisError | undefined, now: T): RedisError | T {
  return before?.code === 'uncertain' ? before : now;
}
