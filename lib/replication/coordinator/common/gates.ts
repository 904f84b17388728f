/**
 * Slot locks give an EXEC or MSETNX exclusive access to its slots. Operations on an unlocked slot
 * start immediately; on a locked slot they queue in FIFO order. A lock is held only until its
 * holder's operations have executed, not until they are on disk.
 *
 * Locks are acquired in ascending slot order to prevent deadlock.
 */
import { Fifo } from '../../../base/fifo.ts';
import { Deferred, isPromise, type MaybePromise } from '../../../base/later.ts';
import type { WaitTracker } from '../../../base/runtime/long-waits.ts';

/**
 * Resumes a queued operation. Returns true if it takes the lock, so that later waiters stay queued.
 */
type Turn = () => boolean;

export class Gates {
  /** The wait queue of each locked slot. */
  readonly #held = new Map<number, Fifo<Turn>>();
  readonly #longWaits: WaitTracker | undefined;

  constructor(longWaits?: WaitTracker) {
    this.#longWaits = longWaits;
  }

  /** True if no slot is locked, which is the common case. */
  get areOpen(): boolean {
    return this.#held.size === 0;
  }

  /** Runs `operation` as soon as its slot is unlocked, without taking the lock. */
  pass<T>(slot: number, operation: () => MaybePromise<T>): MaybePromise<T> {
    const waiting = this.#held.get(slot);
    if (waiting === undefined) return operation();
    const turn = new Deferred<void>();
    const sinceMs = this.#longWaits?.nowMs ?? 0;
    waiting.push(() => {
      this.#longWaits?.record('queue', slot, sinceMs);
      turn.resolve();
      return false;
    });
    return turn.then(operation);
  }

  /** Runs a keyspace-wide operation once every currently locked slot has been released. */
  async passAll<T>(operation: () => MaybePromise<T>): Promise<T> {
    for (const slot of [...this.#held.keys()]) await this.pass(slot, () => undefined);
    return operation();
  }

  /**
   * Locks the slot if it is free and returns a release function, which must be called exactly once.
   */
  holdIfFree(slot: number): (() => void) | undefined {
    if (this.#held.has(slot)) return undefined;
    this.#held.set(slot, new Fifo());
    return () => this.#release(slot);
  }

  /** Locks `slots` until the result of `body` has settled. */
  async hold<T>(slots: readonly number[], body: () => MaybePromise<T>): Promise<T> {
    const wanted = [...new Set(slots)].sort((a, b) => a - b);
    for (const slot of wanted) {
      const taken = this.#take(slot);
      if (isPromise(taken)) await taken;
    }
    try {
      return await body();
    } finally {
      for (const slot of wanted) this.#release(slot);
    }
  }

  #take(slot: number): MaybePromise<void> {
    const waiting = this.#held.get(slot);
    if (waiting === undefined) {
      this.#held.set(slot, new Fifo());
      return undefined;
    }
    const turn = new Deferred<void>();
    waiting.push(() => {
      turn.resolve();
      return true;
    });
    return turn;
  }

  /** Resumes the slot's waiters in order until one of them takes the lock. */
  #release(slot: number): void {
    const waiting = this.#held.get(slot);
    for (let turn = waiting?.shift(); turn !== undefined; turn = waiting?.shift()) {
      if (turn()) return;
    }
    this.#held.delete(slot);
  }
}
