/**
 * The lock stage. A request on one slot that this node coordinates needs only a local lock, as does
 * any request on a single node. All others need leases and go to the `LeaseScheduler`.
 *
 * Invariant: requests on one slot execute in arrival order. They all pass through the slot's lock
 * queue, and follow each other into the scheduler for as long as it has any of them.
 */

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { LeadershipView } from '../../quorum/deps.ts';
import type { Failover } from '../../ordered/failover.ts';
import type { BatchOwner } from '../requests/batch.ts';
import { Batch, maxBatchSize, nextBatchSize } from '../requests/batch.ts';
import type { LeaseSchedulerDeps } from './lease-scheduler.ts';
import { LeaseScheduler, lockRetryMs } from './lease-scheduler.ts';
import type { LockRequest, LockTable } from '../../locks/lock-table.ts';
import { keyLockId } from '../../locks/lock-table.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import { distinctSlots } from '../requests/write-request.ts';

export interface LockerDeps extends LeaseSchedulerDeps {
  readonly leadership: LeadershipView;
  readonly locks: LockTable;
  readonly failover: Pick<Failover, 'coordinatorOf'>;
}

/** Consecutive requests for the same locks. They share one position in the lock queues. */
class LockGroup implements LockRequest, BatchOwner {
  readonly lockIds: readonly number[];
  readonly skipsLease: boolean;
  awaitedLocks = 0;
  /** The requests that are not part of a batch yet. */
  requests: WriteRequest[];
  readonly #locker: Locker;

  constructor(locker: Locker, lockIds: readonly number[], request: WriteRequest) {
    this.#locker = locker;
    this.lockIds = lockIds;
    this.skipsLease = request.skipsLease;
    this.requests = [request];
  }

  onLocked(): void {
    this.#locker.startBatch(this);
  }

  onBatchDone(batch: Batch): void {
    this.#locker.continueAfter(this, batch);
  }
}

export class Locker {
  readonly #deps: LockerDeps;
  readonly #onLocked: (batch: Batch) => void;
  readonly #scheduler: LeaseScheduler;

  constructor(deps: LockerDeps, onLocked: (batch: Batch) => void) {
    this.#deps = deps;
    this.#onLocked = onLocked;
    this.#scheduler = new LeaseScheduler(deps, onLocked);
  }

  /** True if the request needs no quorum read, and would get its locks immediately. */
  isUncontended(request: WriteRequest): boolean {
    const { locks } = this.#deps;
    if (request.isSingleNode) return locks.isEmpty || locks.areFree(lockIdsOf(request));
    const slot = request.slots.length === 1 ? request.slots[0] : undefined;
    if (request.access !== 'overwrite' || request.isOrdered || slot === undefined) return false;
    return locks.holderOf(slot) === undefined && this.#needsNoLease(slot);
  }

  lock(request: WriteRequest): void {
    const { locks } = this.#deps;
    const lockIds = lockIdsOf(request);
    const only = lockIds.length === 1 ? lockIds[0] : undefined;
    if (only === undefined && !request.isSingleNode) {
      this.#scheduler.schedule(request);
      return;
    }
    const last = only === undefined ? undefined : locks.lastWaiterFor(only);
    if (last instanceof LockGroup && mayJoin(last, request)) last.requests.push(request);
    else locks.acquire(new LockGroup(this, lockIds, request));
  }

  /** Starts the next batch of a group that holds its locks. */
  startBatch(group: LockGroup): void {
    const { locks, ring, system } = this.#deps;
    if (!group.requests.every(isPending)) group.requests = group.requests.filter(isPending);
    const first = group.requests[0];
    const slot = group.lockIds[0] ?? 0;
    if (first === undefined) locks.release(group);
    else if (first.isSingleNode) this.#onLocked(takeBatch(group, nextBatchSize(group.requests)));
    else if (!group.skipsLease && !this.#needsNoLease(slot, first.isOrdered))
      this.#handOver(group, undefined);
    // Just after a layout is retired, two nodes may both consider themselves the coordinator. A
    // second round must not wait for that to end, because the retirement waits for its first round.
    else if (group.skipsLease && first.origin !== 'internal' && ring.isDisputed)
      system.timers.after(lockRetryMs, () => this.startBatch(group));
    else this.#startInRing(group, slot);
  }

  #startInRing(group: LockGroup, slot: number): void {
    const { decisions, inFlight, longWaits, system } = this.#deps;
    const batch = takeBatch(group, nextBatchSize(group.requests));
    batch.beganAtMs = system.clock.monotonicMs();
    batch.inFlight = inFlight.begin();
    batch.decisions = decisions.begin();
    if (batch.beganAtMs - batch.first.sinceMs > lockRetryMs)
      for (const request of batch.requests) request.onQueueAdvanced();
    longWaits.record('queue', slot, batch.first.sinceMs, batch.beganAtMs);
    this.#onLocked(batch);
  }

  /** Releases the group's locks, or keeps its remaining requests ahead of later ones. */
  continueAfter(group: LockGroup, { deferred, first, resumeAfter }: Batch): void {
    if (deferred !== undefined) group.requests = [...deferred, ...group.requests];
    if (group.requests.length === 0) this.#deps.locks.release(group);
    else if (!first.isSingleNode && !group.skipsLease) this.#handOver(group, resumeAfter);
    else {
      const needsMore = (request: WriteRequest): boolean =>
        lockIdsOf(request).length > group.lockIds.length;
      const grown = group.requests.filter(needsMore);
      group.requests = group.requests.filter((request) => !grown.includes(request));
      for (const request of grown) this.lock(request);
      void Promise.resolve(resumeAfter).then(() => this.startBatch(group));
    }
  }

  /** The scheduler keeps requests in order without holding their lock while they wait. */
  #handOver(group: LockGroup, resumeAfter: MaybePromise<void>): void {
    this.#scheduler.scheduleInOrder(group.requests, resumeAfter);
    this.#deps.locks.release(group);
  }

  #needsNoLease(slot: number, isOrdered = false): boolean {
    const { failover, leadership, ring } = this.#deps;
    const coordinator = isOrdered ? failover.coordinatorOf(slot) : ring.coordinatorOf(slot);
    if (this.#scheduler.isClaimed(slot) || coordinator !== ring.self) return false;
    return leadership.grantsLeases && !ring.isDisputed;
  }
}

function isPending(request: WriteRequest): boolean {
  return request.isPending;
}

function mayJoin({ lockIds, requests, skipsLease }: LockGroup, request: WriteRequest): boolean {
  return (
    lockIds.length === 1 && requests.length < maxBatchSize && skipsLease === request.skipsLease
  );
}

function takeBatch(group: LockGroup, size: number): Batch {
  const { requests } = group;
  group.requests = size === requests.length ? [] : requests.splice(size);
  return new Batch(requests, group);
}

function lockIdsOf({ isSingleNode, recordKeys, slots }: WriteRequest): readonly number[] {
  if (isSingleNode) return [...new Set(recordKeys.map(({ hash32 }) => keyLockId(hash32)))];
  return recordKeys.length === slots.length ? slots : distinctSlots(recordKeys);
}
