/**
 * The lock stage. A single node locks keys. In a ring, a request on one slot that this node coordinates
 * needs only a local lock on the slot, and all others need leases and go to the `LeaseScheduler`.
 *
 * Invariant: requests on one slot execute in arrival order. They all pass through the slot's lock
 * queue, and follow each other into the scheduler for as long as it has any of them.
 */

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { distinctSlots } from '../../../storage/records/record-key.ts';
import type { LockRequest, LockTable } from '../../locks/lock-table.ts';
import { keyLockId } from '../../locks/lock-table.ts';
import type { LeadershipView } from '../../quorum/deps.ts';
import type { BatchOwner, LockListener } from '../requests/batch.ts';
import { Batch, lockRetryMs, maxBatchSize, nextBatchSize } from '../requests/batch.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { LeaseScheduler, LeaseSchedulerDeps } from './lease-scheduler.ts';

export interface RingLockerDeps extends LeaseSchedulerDeps {
  readonly leadership: LeadershipView;
  readonly locks: LockTable;
}

/** Consecutive requests for the same locks. They share one position in the lock queues. */
class LockGroup implements LockRequest, BatchOwner {
  readonly locker: Locker;
  readonly lockIds: readonly number[];
  awaitedLocks = 0;
  /** The requests that are not part of a batch yet. */
  requests: WriteRequest[];

  constructor(locker: Locker, lockIds: readonly number[], request: WriteRequest) {
    this.locker = locker;
    this.lockIds = lockIds;
    this.requests = [request];
  }

  onLocked(): void {
    if (!this.requests.every(isPending)) this.requests = this.requests.filter(isPending);
    const first = this.requests[0];
    if (first === undefined) this.locker.locks.release(this);
    else this.locker.startBatch(this, first);
  }

  /** Releases the locks, or keeps the remaining requests ahead of later ones. */
  onBatchDone({ deferred, resumeAfter }: Batch): void {
    if (deferred !== undefined) this.requests = [...deferred, ...this.requests];
    if (this.requests.length === 0) this.locker.locks.release(this);
    else this.locker.continueWith(this, resumeAfter);
  }

  takeBatch(): Batch {
    const { requests } = this;
    const size = nextBatchSize(requests);
    this.requests = size === requests.length ? [] : requests.splice(size);
    return new Batch(requests, this);
  }
}

abstract class Locker {
  readonly locks: LockTable;
  protected readonly listener: LockListener;

  constructor(locks: LockTable, listener: LockListener) {
    this.locks = locks;
    this.listener = listener;
  }

  lock(request: WriteRequest): void {
    this.enqueue(request, this.lockIdsOf(request));
  }

  /** Starts the next batch of a group that holds its locks. */
  abstract startBatch(group: LockGroup, first: WriteRequest): void;
  protected abstract lockIdsOf(request: WriteRequest): readonly number[];

  /** Runs the rest of a group under the same locks, except the requests that now need more. */
  continueWith(group: LockGroup, resumeAfter: MaybePromise<void>): void {
    const grown = group.requests.filter(
      (request) => this.lockIdsOf(request).length > group.lockIds.length,
    );
    group.requests = group.requests.filter((request) => !grown.includes(request));
    for (const request of grown) this.lock(request);
    void Promise.resolve(resumeAfter).then(() => group.onLocked());
  }

  protected enqueue(request: WriteRequest, lockIds: readonly number[]): void {
    const last = lockIds.length === 1 ? this.locks.lastWaiterFor(lockIds[0] ?? 0) : undefined;
    const mayJoin = last instanceof LockGroup && last.locker === this && last.lockIds.length === 1;
    if (mayJoin && last.requests.length < maxBatchSize) last.requests.push(request);
    else this.locks.acquire(new LockGroup(this, lockIds, request));
  }
}

/** Locks keys on a single node. */
export class KeyLocker extends Locker implements BatchOwner {
  /** True if the request would get its locks immediately. */
  isUncontended(request: WriteRequest): boolean {
    return this.locks.isEmpty || this.locks.areFree(this.lockIdsOf(request));
  }

  /** For an uncontended request that executes at once. It takes its locks if it must run again. */
  batchWithoutLocks(request: WriteRequest): Batch {
    return new Batch([request], this);
  }

  onBatchDone({ deferred, first }: Batch): void {
    if (deferred !== undefined) this.lock(first);
  }

  startBatch(group: LockGroup): void {
    this.listener.onLocked(group.takeBatch());
  }

  protected lockIdsOf({ recordKeys }: WriteRequest): readonly number[] {
    return [...new Set(recordKeys.map(({ hash32 }) => keyLockId(hash32)))];
  }
}

abstract class RingLocker extends Locker {
  protected readonly deps: RingLockerDeps;
  protected readonly scheduler: LeaseScheduler;

  constructor(deps: RingLockerDeps, listener: LockListener, scheduler: LeaseScheduler) {
    super(deps.locks, listener);
    this.deps = deps;
    this.scheduler = scheduler;
  }

  override lock(request: WriteRequest): void {
    const slots = this.lockIdsOf(request);
    if (slots.length === 1) this.enqueue(request, slots);
    else this.scheduler.schedule(request);
  }

  protected lockIdsOf({ recordKeys, slots }: WriteRequest): readonly number[] {
    return recordKeys.length === slots.length ? slots : distinctSlots(recordKeys);
  }

  protected startLocally(group: LockGroup): void {
    const { decisions, inFlight, longWaits, system } = this.deps;
    const batch = group.takeBatch();
    batch.beganAtMs = system.clock.monotonicMs();
    batch.inFlight = inFlight.begin();
    batch.decisions = decisions.begin();
    if (batch.beganAtMs - batch.first.sinceMs > lockRetryMs)
      for (const request of batch.requests) request.onQueueAdvanced();
    longWaits.record('queue', group.lockIds[0] ?? 0, batch.first.sinceMs, batch.beganAtMs);
    this.listener.onLocked(batch);
  }
}

/** Locks a slot that this node coordinates, and leases any other. */
export class SlotLocker extends RingLocker {
  /** True if the request would get its lock immediately. */
  isUncontended(request: WriteRequest): boolean {
    const slot = request.slots.length === 1 ? request.slots[0] : undefined;
    return slot !== undefined && this.isFree(slot, request);
  }

  isFree(slot: number, request: WriteRequest): boolean {
    return this.locks.holderOf(slot) === undefined && this.#needsNoLease(slot, request);
  }

  startBatch(group: LockGroup, first: WriteRequest): void {
    if (this.#needsNoLease(group.lockIds[0] ?? 0, first)) this.startLocally(group);
    else this.continueWith(group, undefined);
  }

  /** The scheduler keeps requests in order without holding their lock while they wait. */
  override continueWith(group: LockGroup, resumeAfter: MaybePromise<void>): void {
    this.scheduler.scheduleInOrder(group.requests, resumeAfter);
    this.locks.release(group);
  }

  #needsNoLease(slot: number, { coordinators }: WriteRequest): boolean {
    const { leadership, ring } = this.deps;
    const coordinator = coordinators.coordinatorOf(slot);
    if (this.scheduler.isClaimed(slot) || coordinator !== ring.self) return false;
    return leadership.grantsLeases && !ring.isDisputed;
  }
}

/** Takes only the local lock, for a request that `skipsLease`. */
export class UnleasedLocker extends RingLocker {
  startBatch(group: LockGroup, first: WriteRequest): void {
    const { ring, system } = this.deps;
    // Just after a layout is retired, two nodes may both consider themselves the coordinator. A
    // second round must not wait for that to end, because the retirement waits for its first round.
    if (first.origin !== 'internal' && ring.isDisputed)
      system.timers.after(lockRetryMs, () => group.onLocked());
    else this.startLocally(group);
  }
}

function isPending(request: WriteRequest): boolean {
  return request.isPending;
}
