/**
 * The route stage: chooses the node that executes a request, and decides whether a failed attempt
 * may be repeated (rule: write outcomes).
 *
 * Routing only avoids work. Isolation comes from the lock stage, where a node that does not
 * coordinate a key leases it from the node that does.
 */

import { hasCode, isUnavailable, NotCoordinator, RedisError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { runWithCallbacks } from '../../../base/maybe-promise.ts';
import type { System } from '../../../base/runtime/interfaces.ts';
import { maxReroutes } from '../../../cluster/leadership/leadership.ts';
import type { RerouteQueue } from '../../../cluster/leadership/reroute-queue.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import { slotCount } from '../../../model/ring/slots.ts';
import type { Store } from '../../../storage/engine/store.ts';
import type { KeyLocator } from '../../../storage/records/record-key.ts';
import type { LeadershipView, OperationSettings } from '../../quorum/deps.ts';
import { NoResponseError, tooFewReplicasError } from '../../quorum/quorum-errors.ts';
import { isStrict } from '../../operations/quorum-policy.ts';
import type { RequestIdentity } from '../../operations/request-identity.ts';
import { fallbackRoutes, ownerRoutes } from '../../quorum/routes.ts';
import type { Consensus } from '../../ordered/consensus.ts';
import type { Failover } from '../../ordered/failover.ts';
import type { Forwarder } from './forwarder.ts';
import { KeyRequest } from '../requests/key-request.ts';
import { sloppyFallbacks } from '../requests/sloppy-quorum.ts';
import { TransactionRequest } from '../requests/transaction-request.ts';
import { canSpanGroups, chooseExecutor } from './transaction-routing.ts';
import type { WriteRequest } from '../requests/write-request.ts';

export interface RouterDeps {
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly consensus: Pick<Consensus, 'hasQuorum'>;
  readonly failover: Failover;
  readonly store: Pick<Store, 'bootNonce'>;
  readonly forwarder: Pick<Forwarder, 'forward'>;
  readonly leadership: LeadershipView;
  readonly locator: KeyLocator;
  readonly rerouteQueue: RerouteQueue;
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly system: System;
}

/** No reachable node can execute the transaction. */
export const noCommonOwnerUp: RedisError = new RedisError(
  'CLUSTERDOWN need 1 node that owns all keys, 0 reachable',
);

export class Router {
  readonly #deps: RouterDeps;
  readonly #executeHere: (request: WriteRequest) => void;
  /** For each slot, the highest sequence number of an overwrite that has succeeded. */
  readonly #lastSucceeded = new Float64Array(slotCount);
  /** For each slot, the sequence number of the last ordered request, while it is in flight. */
  readonly #lastOrdered = new Float64Array(slotCount);
  #sequence = 0;

  constructor(deps: RouterDeps, executeHere: (request: WriteRequest) => void) {
    this.#deps = deps;
    this.#executeHere = executeHere;
  }

  route(request: WriteRequest): void {
    this.#sequence += 1;
    request.sequence = this.#sequence;
    if (this.#deps.rerouteQueue.canSend(request)) this.#send(request);
    else this.#sendInOrder(request);
  }

  recordSuccess({ access, sequence, slots }: WriteRequest): void {
    if (access !== 'overwrite') return;
    for (const slot of slots)
      this.#lastSucceeded[slot] = Math.max(sequence, this.#lastSucceeded[slot] ?? 0);
  }

  /** Repeating an overwrite is harmless, unless a later one of its connection may have succeeded. */
  #mayRepeat({ access, sequence, slots }: WriteRequest): boolean {
    if (access !== 'overwrite') return false;
    // A write to several slots never overlaps its connection's other commands on the same keys.
    return slots.length > 1 || (this.#lastSucceeded[slots[0] ?? 0] ?? 0) < sequence;
  }

  /** Ends the request's current attempt. */
  end(request: WriteRequest): void {
    if (request.member !== undefined) this.#deps.rerouteQueue.end(request);
    request.member = undefined;
    const slot = request.slots[0] ?? 0;
    if (this.#lastOrdered[slot] === request.sequence) this.#lastOrdered[slot] = 0;
  }

  /** Starts another attempt after `error`, or returns false if the error is final. */
  retry(request: WriteRequest, error: unknown): boolean {
    const { ring, system } = this.#deps;
    const { member } = request;
    if (member === undefined || request.hasExecuted) return false;
    if (error instanceof RedisError && error.isResult) return false;
    if (request.isOverdue(system.clock.monotonicMs())) return false;
    const retries = request.retryState();
    retries.lastError = error;
    if (request.isOrdered) return this.#retryOrdered(request, member, error);
    const isUnanswered = error instanceof NoResponseError;
    if (isUnanswered && error.mayHaveExecuted) {
      if (this.#mayRepeat(request)) retries.uncertainty = error;
      else if (!request.isReadOnly) return false;
      this.#sendInOrder(request);
    } else if (hasCode(error, 'busy')) this.#sendInOrder(request);
    else if (
      (isUnanswered || hasCode(error, 'not-coordinator')) &&
      retries.reroutes < maxReroutes
    ) {
      retries.reroutes += 1;
      if (!isUnanswered && member !== ring.self) this.#fetchLayout(member, request);
      this.#sendInOrder(request);
    } else if (this.#mayFailOver(request, error)) {
      retries.excluded.push(member);
      this.end(request);
      this.#send(request);
    } else return false;
    return true;
  }

  /** An ordered request may be sent again after any outcome (rule: receipts). */
  #retryOrdered(request: WriteRequest, member: number, error: unknown): boolean {
    const { consensus, failover, ring } = this.#deps;
    const retries = request.retryState();
    const { identity } = request;
    // Only this node can look up its own proposals.
    if (retries.isFinal || retries.doubts !== undefined || !(error instanceof RedisError))
      return false;
    if (error.code === 'uncertain' && !request.isReadOnly) {
      if (identity === undefined) return false;
      retries.uncertainty = new RedisError(error.message);
      request.identity = { ...identity, attempt: identity.attempt + 1 };
    }
    if (error.code === 'needs-direct') {
      if (retries.uncertainty !== undefined) return false;
      request.isOrdered = false;
    } else if (error.code === 'not-coordinator') {
      if (member !== ring.self) this.#fetchLayout(member, request);
    } else if (!(error instanceof NoResponseError) && error.code !== 'busy') {
      const w = request.w ?? this.#deps.settings().quorum(request.recordKeys[0]?.db ?? 0).w;
      const isOutage = error.code === 'unavailable' || error.code === 'uncertain';
      if (
        !isOutage ||
        member === ring.self ||
        retries.excluded.includes(member) ||
        !consensus.hasQuorum(request.slots, w)
      )
        return false;
      retries.excluded.push(member);
      failover.avoid(member);
    }
    this.#sendInOrder(request);
    return true;
  }

  /** A request keeps its identity only if an attempt with that identity may have been committed. */
  #identify(
    { identity, isOrdered, sequence }: WriteRequest,
    member: number,
  ): RequestIdentity | undefined {
    const { ring, store, system } = this.#deps;
    if (identity?.attempt) return identity;
    if (!isOrdered || member === ring.self) return undefined;
    return {
      origin: store.bootNonce,
      sequence,
      attempt: 0,
      sentAtMs: system.clock.monotonicMs(),
      layout: ring.oldest,
    };
  }

  /** A write to one key that its coordinator refuses may still succeed on the next candidate. */
  #mayFailOver(request: WriteRequest, error: unknown): boolean {
    if (!(request instanceof KeyRequest)) return false;
    if (request.member === this.#deps.ring.self && !request.skipsLease) return false;
    return isUnavailable(error) || hasCode(error, 'not-writable');
  }

  /** Holds back the request's slots until this node knows the layout of the member that refused. */
  #fetchLayout(member: number, request: WriteRequest): void {
    const { catchUp, rerouteQueue } = this.#deps;
    const resume = (): void => rerouteQueue.end(request);
    rerouteQueue.begin(request);
    runWithCallbacks(() => catchUp(member), resume, resume);
  }

  /** Sends the request once it cannot overtake an earlier one on its slots. */
  #sendInOrder(request: WriteRequest): void {
    this.end(request);
    this.#deps.rerouteQueue.enqueue(request, (isInTime) => {
      if (!isInTime) request.fail(new NotCoordinator());
      else if (request.isPending) this.#send(request);
    });
  }

  #send(request: WriteRequest): void {
    const { forwarder, leadership, rerouteQueue, ring } = this.#deps;
    // The client may have continued on another node during a stall (rule: no stale execution).
    if (!request.isReadOnly && leadership.stalledSince(request.arrivedAtMs)) {
      request.fail(new NotCoordinator());
      return;
    }
    const member = this.#choose(request);
    if (member === undefined) {
      request.fail(this.#noRouteError(request));
      return;
    }
    request.member = member;
    request.identity = this.#identify(request, member);
    request.followsBy = this.#link(request);
    rerouteQueue.begin(request);
    if (member === ring.self) this.#executeHere(request);
    else forwarder.forward(member, request);
  }

  /** Returns the request's `followsBy`. Only requests on one slot overlap in a pipeline. */
  #link({ isOrdered, sequence, slots }: WriteRequest): number {
    const slot = isOrdered && slots.length === 1 ? slots[0] : undefined;
    if (slot === undefined) return 0;
    const last = this.#lastOrdered[slot] ?? 0;
    this.#lastOrdered[slot] = sequence;
    return last === 0 ? 0 : Math.max(0, sequence - last);
  }

  #choose(request: WriteRequest): number | undefined {
    const { ring } = this.#deps;
    const { slots } = request;
    request.skipsLease = false;
    const isPlain = request.isOrdered && request.isForwardable && slots.length === 1;
    const executor = isPlain ? this.#deps.failover.executorOf(slots[0] ?? 0) : undefined;
    if (executor !== undefined) return executor;
    if (request instanceof KeyRequest) return this.#chooseForKey(request);
    // A transaction that leases a known set of keys gains nothing from running elsewhere.
    const prefersSelf = !request.isForwardable || (slots.length > 1 && request.access !== 'modify');
    if (prefersSelf && slots.every((slot) => ring.isOwner(slot))) return ring.self;
    if (!request.isForwardable) return this.#selfIfAble(request);
    const target = request instanceof TransactionRequest ? request.options.target : undefined;
    const owner = chooseExecutor(this.#deps, slots, request.recordKeys, target);
    if (owner !== undefined)
      return request.isOrdered ? this.#responsiveOwner(owner, request) : owner;
    const self = this.#selfIfAble(request);
    request.skipsLease = self === undefined;
    return self ?? sloppyFallbacks(this.#deps, request)[0];
  }

  /** Returns this node if it can run the request as a cross-group transaction. */
  #selfIfAble(request: WriteRequest): number | undefined {
    const isAble = request.maySpanGroups && canSpanGroups(this.#deps, request);
    return isAble ? this.#deps.ring.self : undefined;
  }

  #responsiveOwner(preferred: number, request: WriteRequest): number {
    const { failover, ring } = this.#deps;
    const { slots } = request;
    const isAble = (member: number): boolean =>
      failover.isResponsive(member) && slots.every((slot) => ring.ownersOf(slot).includes(member));
    return failover.isResponsive(preferred)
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
