/**
 * Serializes operations per key. Most operations finish synchronously and never queue. An operation
 * that waits for the disk locks its key, and later operations on the key run in arrival order.
 * Without this, two read-modify-writes could interleave around an `await` and lose an update.
 */

import { Fifo } from '../../../base/fifo.ts';
import { Deferred, isPromise, type MaybePromise } from '../../../base/maybe-promise.ts';

/**
 * Runs a queued operation. Returns true if it continues asynchronously and keeps the key locked.
 */
type Step = () => boolean;

export class KeyQueue {
  /** The locked keys, each with its queue of waiting operations. */
  readonly #locked = new Map<string, Fifo<Step>>();

  get idle(): boolean {
    return this.#locked.size === 0;
  }

  isLocked(key: string): boolean {
    return this.#locked.has(key);
  }

  /** Resolves once all currently running and queued operations have finished. */
  settled(): MaybePromise<void> {
    let remaining = this.#locked.size;
    if (remaining === 0) return undefined;
    const done = new Deferred<void>();
    for (const waiting of this.#locked.values()) {
      waiting.push(() => {
        remaining -= 1;
        if (remaining === 0) done.resolve();
        return false;
      });
    }
    return done;
  }

  /**
   * Runs `step` when the key is free. If it runs immediately, its exceptions propagate
   * synchronously.
   */
  run<T>(key: string, step: () => MaybePromise<T>): MaybePromise<T> {
    const waiting = this.#locked.get(key);
    if (waiting !== undefined) {
      const result = new Deferred<T>();
      waiting.push(() => this.#runStep(key, step, result));
      return result;
    }
    const outcome = step();
    if (!isPromise(outcome)) return outcome;
    const result = new Deferred<T>();
    this.#locked.set(key, new Fifo());
    this.#releaseWhenSettled(key, outcome, result);
    return result;
  }

  #runStep<T>(key: string, step: () => MaybePromise<T>, result: Deferred<T>): boolean {
    try {
      const outcome = step();
      if (isPromise(outcome)) {
        this.#releaseWhenSettled(key, outcome, result);
        return true;
      }
      result.resolve(outcome);
    } catch (error) {
      result.reject(error);
    }
    return false;
  }

  #releaseWhenSettled<T>(key: string, outcome: PromiseLike<T>, result: Deferred<T>): void {
    outcome.then(
      (value) => {
        result.resolve(value);
        this.#next(key);
      },
      (error: unknown) => {
        result.reject(error);
        this.#next(key);
      },
    );
  }

  /** Runs the key's queued operations until one of them goes asynchronous. */
  #next(key: string): void {
    const waiting = this.#locked.get(key);
    for (let step = waiting?.shift(); step !== undefined; step = waiting?.shift()) {
      if (step()) return;
    }
    this.#locked.delete(key);
  }
}
