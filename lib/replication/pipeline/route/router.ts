/**
 * The route stage: chooses the node that executes a request, and keeps the requests of a slot in
 * order when they are sent again.
 *
 * Routing only avoids work. Isolation comes from the lock stage, where a node that does not
 * coordinate a key leases it from the node that does.
 */

import { NotCoordinator, RedisError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { runWithCallbacks } from '../../../base/maybe-promise.ts';
import type { RerouteQueue } from '../../../cluster/leadership/reroute-queue.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import { slotCount } from '../../../model/ring/slots.ts';
import type { KeyLocator } from '../../../storage/records/record-key.ts';
import { isStrict } from '../../operations/quorum-policy.ts';
import type { LeadershipView, OperationSettings } from '../../quorum/deps.ts';
import { tooFewReplicasError } from '../../quorum/quorum-errors.ts';
import { fallbackRoutes, ownerRoutes } from '../../quorum/routes.ts';
import { KeyRequest } from '../requests/key-request.ts';
import { sloppyFallbacks } from '../requests/sloppy-quorum.ts';
import { TransactionRequest } from '../requests/transaction-request.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { Forwarder } from './forwarder.ts';
import { canSpanGroups, chooseExecutor } from './transaction-routing.ts';

export interface RouterDeps {
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly forwarder: Pick<Forwarder, 'forward'>;
  readonly leadership: LeadershipView;
  readonly locator: KeyLocator;
  readonly rerouteQueue: RerouteQueue;
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
}

/** No reachable node can execute the transaction. */
export const noCommonOwnerUp: RedisError = new RedisError(
  'CLUSTERDOWN need 1 node that owns all keys, 0 reachable',
);

/** The part of routing that depends on the commit mode. */
export interface RouteRules {
  /**
   * Returns the rules for a request that has had to wait, which may move it to another mode. Returns
   * undefined if it must not be sent any more.
   */
  reconsider(request: WriteRequest): RouteRules | undefined;
  /** Returns the executor if the mode chooses it, or undefined for the usual choice. */
  preferredExecutor(request: WriteRequest): number | undefined;
  /** Called before the request is sent to `member`, which may be this node. */
  beginAttempt(request: WriteRequest, member: number): void;
  endAttempt(request: WriteRequest): void;
  /** True if the attempt is abandoned as soon as its executor falls silent. */
  failsOverEarly(request: WriteRequest): boolean;
}

export interface RouteListener {
  /** Called when a request that had to wait, or that is sent again, is to execute on this node. */
  onRoutedHere(request: WriteRequest): void;
}

export class Router {
  readonly #deps: RouterDeps;
  readonly #listener: RouteListener;
  /** For each slot, the highest sequence number of an overwrite that has succeeded. */
  readonly #lastSucceeded = new Float64Array(slotCount);
  #sequence = 0;

  constructor(deps: RouterDeps, listener: RouteListener) {
    this.#deps = deps;
    this.#listener = listener;
  }

  /** Returns true if this node should execute the request now. */
  route(request: WriteRequest, rules: RouteRules): boolean {
    this.#sequence += 1;
    request.sequence = this.#sequence;
    if (this.#deps.rerouteQueue.canSend(request)) return this.#send(request, rules);
    this.resend(request, rules);
    return false;
  }

  /** Sends the request once it cannot overtake an earlier one on its slots. */
  resend(request: WriteRequest, rules: RouteRules): void {
    const { rerouteQueue } = this.#deps;
    this.end(request, rules);
    rerouteQueue.enqueue(request, (isInTime) => {
      const next = isInTime && request.isPending ? rules.reconsider(request) : undefined;
      if (next === undefined) request.fail(new NotCoordinator());
      // The request may have changed its commit mode, or an earlier one may have been queued again.
      else if (!rerouteQueue.canSend(request)) this.resend(request, next);
      else if (this.#send(request, next)) this.#listener.onRoutedHere(request);
    });
  }

  /** Sends the request at once to the next candidate that it has not excluded. */
  failOver(request: WriteRequest, rules: RouteRules): void {
    this.end(request, rules);
    if (this.#send(request, rules)) this.#listener.onRoutedHere(request);
  }

  /** Holds back the request's slots until this node knows the layout of the member that refused. */
  fetchLayout(member: number, request: WriteRequest): void {
    const { catchUp, rerouteQueue, ring } = this.#deps;
    if (member === ring.self) return;
    const resume = (): void => rerouteQueue.end(request);
    rerouteQueue.begin(request);
    runWithCallbacks(() => catchUp(member), resume, resume);
  }

  /** Ends the request's current attempt. */
  end(request: WriteRequest, rules: RouteRules): void {
    if (request.member !== undefined) this.#deps.rerouteQueue.end(request);
    request.member = undefined;
    rules.endAttempt(request);
  }

  recordSuccess({ access, sequence, slots }: WriteRequest): void {
    if (access !== 'overwrite') return;
    for (const slot of slots)
      this.#lastSucceeded[slot] = Math.max(sequence, this.#lastSucceeded[slot] ?? 0);
  }

  /** Repeating an overwrite is harmless, unless a later one of its connection may have succeeded. */
  mayRepeat({ access, sequence, slots }: WriteRequest): boolean {
    if (access !== 'overwrite') return false;
    // A write to several slots never overlaps its connection's other commands on the same keys.
    return slots.length > 1 || (this.#lastSucceeded[slots[0] ?? 0] ?? 0) < sequence;
  }

  /** Starts an attempt, and returns true if its executor is this node. */
  #send(request: WriteRequest, rules: RouteRules): boolean {
    const { forwarder, leadership, rerouteQueue, ring } = this.#deps;
    // The client may have continued on another node during a stall (rule: no stale execution).
    if (!request.isReadOnly && leadership.stalledSince(request.arrivedAtMs)) {
      request.fail(new NotCoordinator());
      return false;
    }
    request.skipsLease = false;
    const member = rules.preferredExecutor(request) ?? this.#choose(request);
    if (member === undefined) {
      request.fail(this.#noRouteError(request));
      return false;
    }
    request.member = member;
    rules.beginAttempt(request, member);
    rerouteQueue.begin(request);
    if (member !== ring.self) forwarder.forward(member, request, rules.failsOverEarly(request));
    return member === ring.self;
  }

  #choose(request: WriteRequest): number | undefined {
    const { ring } = this.#deps;
    const { slots } = request;
    if (request instanceof KeyRequest) return this.#chooseForKey(request);
    // A transaction that leases a known set of keys gains nothing from running elsewhere.
    const isSelfAble = request.isReadOnly || ring.acceptsWrites(ring.self);
    const prefersSelf =
      !request.isForwardable || (slots.length > 1 && request.access !== 'modify' && isSelfAble);
    if (prefersSelf && slots.every((slot) => ring.isOwner(slot))) return ring.self;
    if (!request.isForwardable) return this.#selfIfAble(request);
    const target = request instanceof TransactionRequest ? request.options.target : undefined;
    const owner = chooseExecutor(this.#deps, slots, request.recordKeys, target);
    if (owner !== undefined) return this.#responsiveOwner(owner, request);
    const self = this.#selfIfAble(request);
    request.skipsLease = self === undefined;
    return self ?? sloppyFallbacks(this.#deps, request)[0];
  }

  /** Returns this node if it can run the request as a cross-group transaction. */
  #selfIfAble(request: WriteRequest): number | undefined {
    const isAble = request.maySpanGroups && canSpanGroups(this.#deps, request);
    return isAble ? this.#deps.ring.self : undefined;
  }

  /** After a refusal, members that have stepped down are avoided: their storage may be fenced. */
  #responsiveOwner(preferred: number, request: WriteRequest): number {
    const { ring } = this.#deps;
    const { coordinators, slots, wasRerouted } = request;
    const isWilling = (member: number): boolean =>
      coordinators.isResponsive(member) && (!wasRerouted || ring.isCoordinating(member));
    const isAble = (member: number): boolean =>
      isWilling(member) && slots.every((slot) => ring.ownersOf(slot).includes(member));
    return isWilling(preferred)
      ? preferred
      : (ring.ownersOf(slots[0] ?? 0).find(isAble) ?? this.#selfIfAble(request) ?? preferred);
  }

  #chooseForKey(request: KeyRequest): number | undefined {
    const { ring } = this.#deps;
    const { recordKey, retries } = request;
    const hasFailedOver = retries !== undefined && retries.excluded.length > 0;
    const coordinator = hasFailedOver ? undefined : ring.coordinatorOf(recordKey.slot);
    request.skipsLease = coordinator === undefined;
    if (coordinator !== undefined) return coordinator;
    const routes = [...ownerRoutes(this.#deps, recordKey)];
    if (request.access === 'modify') routes.push(...sloppyFallbacks(this.#deps, request));
    else if (!isStrict(this.#deps, request.policy, recordKey.db))
      routes.push(...fallbackRoutes(this.#deps, recordKey));
    return routes.find((member) => !retries?.excluded.includes(member));
  }

  #noRouteError(request: WriteRequest): unknown {
    if (!(request instanceof KeyRequest)) return noCommonOwnerUp;
    const w = request.w ?? this.#deps.settings().quorum(request.recordKey.db).configuredW;
    return request.retries?.lastError ?? tooFewReplicasError(w, 0);
  }
}
