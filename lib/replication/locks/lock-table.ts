/**
 * Exclusive locks with first-come, first-served order. A request joins the queues of all its locks
 * in one step and proceeds when it is first in each. It can therefore wait only for earlier
 * requests, which rules out deadlock and starvation on this node.
 *
 * A ring locks slots, which is also the unit of routing. A single node locks key hashes.
 */

import { Fifo } from '../../base/fifo.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { awaitAll, Deferred, noop } from '../../base/maybe-promise.ts';
import { TransientMap } from '../../base/transient-map.ts';
import { slotCount } from '../../model/ring/slots.ts';

export interface LockRequest {
  /** Must be distinct. */
  readonly lockIds: readonly number[];
  /** The number of locks still awaited. Maintained by the table. */
  awaitedLocks: number;
  onLocked(): void;
}

interface LockQueue {
  readonly waiting: Fifo<LockRequest>;
  last: LockRequest;
}

/** Key locks are numbered above the slots, and stay small integers. */
export function keyLockId(hash32: number): number {
  return slotCount + (hash32 >>> 3);
}

/** A map from lock to holder. Every fenced write locks a slot, so slots are looked up in an array. */
class LockHolders {
  size = 0;
  #bySlot: (LockRequest | undefined)[] | undefined;
  readonly #byKey = new TransientMap<number, LockRequest>();

  get(id: number): LockRequest | undefined {
    return id < slotCount ? this.#bySlot?.[id] : this.#byKey.get(id);
  }

  has(id: number): boolean {
    return this.get(id) !== undefined;
  }

  set(id: number, holder: LockRequest): void {
    if (!this.has(id)) this.size += 1;
    if (id >= slotCount) this.#byKey.set(id, holder);
    else {
      this.#bySlot ??= new Array(slotCount).fill(undefined);
      this.#bySlot[id] = holder;
    }
  }

  delete(id: number): void {
    if (this.has(id)) this.size -= 1;
    if (id >= slotCount) this.#byKey.delete(id);
    else if (this.#bySlot !== undefined) this.#bySlot[id] = undefined;
  }

  keys(): readonly number[] {
    const slots = this.size > this.#byKey.size ? [...(this.#bySlot?.keys() ?? [])] : [];
    return [...slots.filter((slot) => this.has(slot)), ...this.#byKey.keys()];
  }
}

export class LockTable {
  readonly #holders = new LockHolders();
  readonly #queues = new TransientMap<number, LockQueue>();
  readonly #granted = new Fifo<LockRequest>();
  #isNotifying = false;
  #isAhead = false;

  get isEmpty(): boolean {
    return this.#holders.size === 0;
  }

  get size(): number {
    return this.#holders.size;
  }

  areFree(lockIds: readonly number[]): boolean {
    for (const id of lockIds) if (this.#holders.has(id)) return false;
    return true;
  }

  holderOf(lockId: number): LockRequest | undefined {
    return this.#holders.size === 0 ? undefined : this.#holders.get(lockId);
  }

  lastWaiterFor(lockId: number): LockRequest | undefined {
    return this.#queues.size === 0 || this.#isAhead ? undefined : this.#queues.get(lockId)?.last;
  }

  /** Calls `request.onLocked` once it holds all its locks, which may be immediately. */
  acquire(request: LockRequest): void {
    request.awaitedLocks = 0;
    for (const id of request.lockIds) {
      if (!this.#holders.has(id)) {
        this.#holders.set(id, request);
        continue;
      }
      const queue = this.#queues.get(id) ?? { waiting: new Fifo(), last: request };
      if (this.#isAhead && request.lockIds.length === 1) queue.waiting.unshift(request);
      else {
        queue.waiting.push(request);
        queue.last = request;
      }
      this.#queues.set(id, queue);
      request.awaitedLocks += 1;
    }
    if (request.awaitedLocks === 0) request.onLocked();
  }

  /**
   * Lets a holder pass its locks to the single-lock requests that `start` makes, ahead of the
   * waiters. Such requests hold nothing while they wait, so they cannot deadlock.
   */
  ahead<T>(start: () => T): T {
    const wasAhead = this.#isAhead;
    this.#isAhead = true;
    try {
      return start();
    } finally {
      this.#isAhead = wasAhead;
    }
  }

  release({ lockIds }: Pick<LockRequest, 'lockIds'>): void {
    for (const id of lockIds) {
      const waiting = this.#queues.size === 0 ? undefined : this.#queues.get(id)?.waiting;
      const next = waiting?.shift();
      if (next === undefined) {
        this.#holders.delete(id);
        continue;
      }
      if (waiting?.length === 0) this.#queues.delete(id);
      this.#holders.set(id, next);
      next.awaitedLocks -= 1;
      if (next.awaitedLocks === 0) this.#granted.push(next);
    }
    this.#notifyGranted();
  }

  /** Acquires the locks and resolves with a function that releases them. */
  lock(lockIds: readonly number[]): Deferred<() => void> {
    const locked = new Deferred<() => void>();
    const onLocked = (): void => locked.resolve(() => this.release(request));
    const request: LockRequest = { lockIds, awaitedLocks: 0, onLocked };
    this.acquire(request);
    return locked;
  }

  /** Calls `start` after the earlier requests for these locks, and before the later ones. */
  inTurn<T>(lockIds: readonly number[], start: () => MaybePromise<T>): MaybePromise<T> {
    return this.lock(lockIds).then((unlock) => {
      try {
        return start();
      } finally {
        unlock();
      }
    });
  }

  /** Calls `start` after all requests that hold or await a lock now. */
  afterAll<T>(start: () => MaybePromise<T>): MaybePromise<T> {
    if (this.isEmpty) return start();
    return awaitAll(this.#holders.keys(), (id) => this.inTurn([id], noop)).then(start);
  }

  /** Iterative, because a long queue of requests that finish at once would overflow the stack. */
  #notifyGranted(): void {
    if (this.#isNotifying) return;
    this.#isNotifying = true;
    try {
      while (this.#granted.length > 0) this.#granted.shift()?.onLocked();
    } finally {
      this.#isNotifying = false;
    }
  }
}
