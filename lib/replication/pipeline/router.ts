/**
 * The route stage: chooses the node that executes a request, and decides whether a failed attempt
 * may be repeated (rule: write outcomes).
 *
 * Routing only avoids work. Isolation comes from the lock stage, where a node that does not
 * coordinate a key leases it from the node that does.
 */

import { hasCode, isUnavailable, NotCoordinator, RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { runWithCallbacks } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { maxReroutes } from '../../cluster/leadership/leadership.ts';
import type { RerouteQueue } from '../../cluster/leadership/reroute-queue.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { KeyLocator } from '../../storage/records/record-key.ts';
import type { LeadershipView, OperationSettings } from '../coordinator/common/deps.ts';
import { NoResponseError, tooFewReplicasError } from '../coordinator/common/quorum-errors.ts';
import { isStrict } from '../coordinator/common/quorum-policy.ts';
import { fallbackRoutes, ownerRoutes } from '../coordinator/common/routes.ts';
import type { Forwarder } from './forwarder.ts';
import { KeyRequest } from './key-request.ts';
import { sloppyFallbacks } from './sloppy-quorum.ts';
import { TransactionRequest } from './transaction-request.ts';
import { chooseExecutor } from './transaction-routing.ts';
import type { WriteRequest } from './write-request.ts';

export interface RouterDeps {
  readonly catchUp: (member: number) => MaybePromise<void>;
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
  }

  /** Starts another attempt after `error`, or returns false if the error is final. */
  retry(request: WriteRequest, error: unknown): boolean {
    const { ring, system } = this.#deps;
    const { member } = request;
    if (member === undefined || request.hasExecuted) return false;
    if (system.clock.monotonicMs() >= request.deadlineMs) return false;
    request.retries ??= { reroutes: 0, excluded: [], uncertainty: undefined, lastError: error };
    const { retries } = request;
    retries.lastError = error;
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
    rerouteQueue.begin(request);
    if (member === ring.self) this.#executeHere(request);
    else forwarder.forward(member, request);
  }

  #choose(request: WriteRequest): number | undefined {
    const { ring } = this.#deps;
    const { slots } = request;
    if (request instanceof KeyRequest) return this.#chooseForKey(request);
    request.skipsLease = false;
    // A transaction that leases a known set of keys gains nothing from running elsewhere.
    const prefersSelf = !request.isForwardable || (slots.length > 1 && request.access !== 'modify');
    if (prefersSelf && slots.every((slot) => ring.isOwner(slot))) return ring.self;
    if (!request.isForwardable) return undefined;
    const target = request instanceof TransactionRequest ? request.options.target : undefined;
    const owner = chooseExecutor(this.#deps, slots, request.recordKeys, target);
    request.skipsLease = owner === undefined;
    return owner ?? sloppyFallbacks(this.#deps, request)[0];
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
