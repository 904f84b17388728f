/**
 * Slot locks give an EXEC or MSETNX exclusive access to its slots. Operations on an unlocked slot
 * start immediately; on a locked slot they queue in FIFO order. A lock is held only until its
 * holder's operations have executed, not until they are on disk.
 *
 * Locks are acquired in ascending slot order to prevent deadlock.
 */
import { Fifo } from '../../../base/fifo.ts';
import { Deferred, isPromise, type MaybePromise } from '../../../base/maybe-promise.ts';
import type { WaitTracker } from '../../../base/runtime/wait-tracker.ts';

/**
 * Resumes a queued operation. Returns true if it takes the lock, so that later waiters stay queued.
 */
type Waiter = () => boolean;

export class SlotLocks {
  /** The wait queue of each locked slot. */
  readonly #held = new Map<number, Fifo<Waiter>>();
  readonly #longWaits: WaitTracker | undefined;

  constructor(longWaits?: WaitTracker) {
    this.#longWaits = longWaits;
  }

  /** True if no slot is locked, which is the common case. */
  get noneLocked(): boolean {
    return this.#held.size === 0;
  }

  /** Runs `operation` as soon as its slot is unlocked, without taking the lock. */
  whenUnlocked<T>(slot: number, operation: () => MaybePromise<T>): MaybePromise<T> {
    const waiting = this.#held.get(slot);
    if (waiting === undefined) return operation();
    const waiter = new Deferred<void>();
    const sinceMs = this.#longWaits?.nowMs ?? 0;
    waiting.push(() => {
      this.#longWaits?.record('queue', slot, sinceMs);
      waiter.resolve();
      return false;
    });
    return waiter.then(operation);
  }

  /** Runs a keyspace-wide operation once every currently locked slot has been released. */
  async whenAllUnlocked<T>(operation: () => MaybePromise<T>): Promise<T> {
    for (const slot of [...this.#held.keys()]) await this.whenUnlocked(slot, () => undefined);
    return operation();
  }

  /**
   * Locks the slot if it is free and returns a release function, which must be called exactly once.
   */
  tryLock(slot: number): (() => void) | undefined {
    if (this.#held.has(slot)) return undefined;
    this.#held.set(slot, new Fifo());
    return () => this.#release(slot);
  }

  /** Locks `slots` until the result of `body` has settled. */
  async withLocks<T>(slots: readonly number[], body: () => MaybePromise<T>): Promise<T> {
    const sorted = [...new Set(slots)].sort((a, b) => a - b);
    for (const slot of sorted) {
      const acquired = this.#acquire(slot);
      if (isPromise(acquired)) await acquired;
    }
    try {
      return await body();
    } finally {
      for (const slot of sorted) this.#release(slot);
    }
  }

  #acquire(slot: number): MaybePromise<void> {
    const waiting = this.#held.get(slot);
    if (waiting === undefined) {
      this.#held.set(slot, new Fifo());
      return undefined;
    }
    const waiter = new Deferred<void>();
    waiting.push(() => {
      waiter.resolve();
      return true;
    });
    return waiter;
  }

  /** Resumes the slot's waiters in order until one of them takes the lock. */
  #release(slot: number): void {
    const waiting = this.#held.get(slot);
    for (let waiter = waiting?.shift(); waiter !== undefined; waiter = waiting?.shift()) {
      if (waiter()) return;
    }
    this.#held.delete(slot);
  }
}
