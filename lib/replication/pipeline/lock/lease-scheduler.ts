/**
 * Locks the keys of requests that span several slots, or whose slot this node does not coordinate
 * at the moment. Each batch acquires one lease from the coordinators of its keys (leases.ts).
 */

import { NotCoordinator, RedisError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { Deferred, isPromise } from '../../../base/maybe-promise.ts';
import type { System, Timer } from '../../../base/runtime/interfaces.ts';
import { sleepFor } from '../../../base/runtime/interfaces.ts';
import type { WaitTracker } from '../../../base/runtime/wait-tracker.ts';
import type { InFlight } from '../../../cluster/leadership/in-flight.ts';
import type { RingView } from '../../../cluster/leadership/ring-view.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { distinctSlots } from '../../../storage/records/record-key.ts';
import type { LeaseClient } from '../../locks/leases.ts';
import type { LeadershipView } from '../../quorum/deps.ts';
import { tooFewReplicasError } from '../../quorum/quorum-errors.ts';
import { hasRemoteKeys } from '../../quorum/routes.ts';
import {
  Batch,
  type LockListener,
  lockRetryMs,
  maxBatchSize,
  nextBatchSize,
} from '../requests/batch.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { ClaimSlots, SlotQueueEntry } from './slot-queues.ts';
import { SlotQueues } from './slot-queues.ts';

export interface LeaseSchedulerDeps {
  readonly decisions: InFlight;
  readonly inFlight: InFlight;
  readonly leadership: Pick<LeadershipView, 'stalledSince'>;
  readonly leases: Pick<LeaseClient, 'acquire'>;
  readonly longWaits: WaitTracker;
  readonly ring: RingView;
  readonly system: System;
}

const crossSlotMessage =
  'CROSSSLOT no reachable node owns all keys of this transaction or script; use the same ' +
  '{hash tag} in their names';

class QueuedRequest implements SlotQueueEntry {
  readonly request: WriteRequest;
  readonly slots: readonly number[];
  readonly isRerun: boolean;
  readonly resumeAfter: MaybePromise<void>;

  constructor(request: WriteRequest, resumeAfter?: MaybePromise<void>, isRerun = false) {
    this.request = request;
    this.slots = distinctSlots(request.recordKeys);
    this.resumeAfter = resumeAfter;
    this.isRerun = isRerun;
  }

  advance(): void {
    this.request.onQueueAdvanced();
  }

  fail(error: unknown): void {
    this.request.fail(error);
  }
}

export class LeaseScheduler {
  readonly #deps: LeaseSchedulerDeps;
  readonly #listener: LockListener;
  readonly #queues = new SlotQueues<QueuedRequest>((queue, claim) => this.#serve(queue, claim));
  /** Requests that will share the next lease. */
  #gathered: QueuedRequest[] = [];
  #gatherTimer: Timer | undefined;
  #sharedBatches = 0;

  constructor(deps: LeaseSchedulerDeps, listener: LockListener) {
    this.#deps = deps;
    this.#listener = listener;
  }

  /** True if later requests on the slot must queue here. */
  isClaimed(slot: number): boolean {
    return this.#queues.isClaimed(slot);
  }

  /**
   * Unrelated requests share a lease only if their keys are known, because a speculative run defers
   * the rest of its batch.
   */
  schedule(request: WriteRequest): void {
    const entry = new QueuedRequest(request, undefined, request.reruns > 0);
    if (!request.declaresAllKeys || this.#isCrossGroup(request)) this.#queues.join([entry]);
    else if (this.#gathered.push(entry) === 1) {
      // As in a group commit, requests accumulate while the previous batch runs, unless it is slow.
      const { timers } = this.#deps.system;
      if (this.#sharedBatches === 0) timers.soon(this.#startGathered);
      else this.#gatherTimer = timers.after(lockRetryMs, this.#startGathered);
    }
  }

  readonly #startGathered = (): void => {
    this.#gatherTimer?.cancel();
    this.#queues.join(this.#gathered.splice(0));
  };

  /** Queues requests that share their first slot. */
  scheduleInOrder(requests: readonly WriteRequest[], resumeAfter: MaybePromise<void>): void {
    this.#queues.join(requests.map((request) => new QueuedRequest(request, resumeAfter)));
  }

  /** Runs one batch from the head of the queue, and returns the entries that remain. */
  async #serve(
    queue: readonly QueuedRequest[],
    claim: ClaimSlots,
  ): Promise<readonly QueuedRequest[]> {
    const head = queue.slice(0, maxBatchSize);
    // The logs of remote keys belong to one transaction.
    for (const { request } of head) {
      request.runsAlone ||= this.#isCrossGroup(request);
      if (request.runsAlone) break;
    }
    head.length = nextBatchSize(head.map(({ request }) => request));
    const rest = queue.slice(head.length);
    for (const { resumeAfter } of head) if (isPromise(resumeAfter)) await resumeAfter;
    const requests = head.map(({ request }) => request).filter((one) => this.#mayExecute(one));
    if (requests.length === 0) return rest;
    const done = new Deferred<void>();
    const onBatchDone = ({ lease }: Batch): void => {
      lease?.release();
      done.resolve();
    };
    const batch = new Batch(requests, { onBatchDone });
    const { first } = batch;
    const isShared = first.declaresAllKeys && first.slots.length > 1 && !first.runsAlone;
    if (isShared) this.#sharedBatches += 1;
    if (await this.#acquire(batch)) {
      claim(batch.recordKeys.map(({ slot }) => slot));
      if (hasRemoteKeys(this.#deps.ring)) batch.excludeRemoteKeys(this.#deps.ring);
      for (const { sinceMs, slots } of requests)
        this.#deps.longWaits.recordAll('queue', sinceMs, () => slots);
      this.#listener.onLocked(batch);
    } else {
      batch.deferAll();
      batch.finish();
    }
    await done;
    if (isShared) this.#sharedBatches -= 1;
    if (isShared && this.#sharedBatches === 0) this.#deps.system.timers.soon(this.#startGathered);
    const { deferred = [], resumeAfter } = batch;
    return [...deferred.map((request) => new QueuedRequest(request, resumeAfter)), ...rest];
  }

  /** Fails a request that is stale or needs keys that this node cannot reach. */
  #mayExecute(request: WriteRequest): boolean {
    if (!request.isPending) return false;
    const error = this.#isStale(request) ? new NotCoordinator() : this.#keyError(request);
    if (error !== undefined) request.fail(error);
    return error === undefined;
  }

  #keyError(request: WriteRequest): RedisError | undefined {
    const { ring } = this.#deps;
    if (this.#owns(request.recordKeys)) return undefined;
    // If its declared keys have moved, the request can be routed to a new owner.
    const hasMoved = !request.slots.every((slot) => ring.isOwner(slot));
    if (!this.#isCrossGroup(request))
      return hasMoved ? new NotCoordinator() : new RedisError(crossSlotMessage);
    if (hasMoved && request.slots.length === 1 && request.origin === 'peer')
      return new NotCoordinator();
    const isReachable = ({ slot }: RecordKey): boolean => ring.countUp(ring.ownersOf(slot)) > 0;
    return request.recordKeys.every(isReachable) ? undefined : tooFewReplicasError(1, 0);
  }

  #isCrossGroup(request: WriteRequest): boolean {
    return (
      request.maySpanGroups && hasRemoteKeys(this.#deps.ring) && !this.#owns(request.recordKeys)
    );
  }

  /** True if the batch's requests can still run together on this node. */
  #isExecutable({ first, recordKeys, requests }: Batch): boolean {
    return requests.length === 1 ? this.#keyError(first) === undefined : this.#owns(recordKeys);
  }

  /**
   * True if the execute stage would refuse the request's writes (rule: no stale execution). A fenced
   * write also returns to its sender if this node's disk has failed, because it cannot win a ballot.
   */
  #isStale({ arrivedAtMs, identity, isExtensible, isReadOnly, origin }: WriteRequest): boolean {
    const { leadership, ring } = this.#deps;
    if (origin === 'peer' && identity && !isReadOnly && !ring.acceptsWrites(ring.self)) return true;
    return (origin === 'peer' || !isExtensible) && leadership.stalledSince(arrivedAtMs);
  }

  #owns(recordKeys: readonly RecordKey[]): boolean {
    return recordKeys.every(({ slot }) => this.#deps.ring.isOwner(slot));
  }

  /**
   * Retries while a grantor fails or is not coordinating yet. Each try is a separate in-flight
   * operation, because a member that is acquiring leadership waits for earlier operations and grants
   * no leases meanwhile.
   */
  async #acquire(batch: Batch): Promise<boolean> {
    const { decisions, inFlight, leases, ring, system } = this.#deps;
    while (batch.requests.some(({ isPending }) => isPending) && this.#isExecutable(batch)) {
      if (batch.requests.some((request) => this.#isStale(request))) return false;
      // Just after a layout is retired, two nodes may both consider themselves the coordinator.
      if (!ring.isDisputed) {
        const { oldest } = ring;
        const cohort = inFlight.begin();
        batch.beganAtMs = system.clock.monotonicMs();
        try {
          batch.lease = await leases.acquire(batch.recordKeys, batch.first.coordinators);
          batch.inFlight = cohort;
          batch.decisions = decisions.begin();
          // After a layout change, the keys may have different grantors.
          return ring.oldest === oldest && batch.lease.isValid();
        } catch (error) {
          cohort.end();
          if (!(error instanceof RedisError)) throw error;
        }
      }
      await sleepFor(system.timers, lockRetryMs);
    }
    return false;
  }
}
