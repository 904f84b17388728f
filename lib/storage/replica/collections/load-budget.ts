/**
 * Bounds the memory of collections that are being loaded and are not in the cache yet. A load
 * reserves memory before it reads each page, and waits if there is none. The oldest load neither
 * waits nor counts, which guarantees progress. Large loads stop at half of the budget, so that
 * small ones are not stuck behind them.
 */

import { LinkedMap } from '../../../base/linked-map.ts';
import { Deferred, type MaybePromise } from '../../../base/maybe-promise.ts';

/** Allowance for the page that is being decoded and the page that is being fetched. */
const pagesBytes = 128 * 1024;

export class LoadBudget {
  readonly #maxBytes: number;
  /** Reserved bytes of the loads that have started, oldest first. */
  readonly #started = new Map<object, number>();
  readonly #queued = new LinkedMap<object, Deferred<void>>();
  readonly #paused = new Map<object, Deferred<void>>();
  #bytes = 0;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
  }

  /** True while any load waits for memory. */
  get isContended(): boolean {
    return this.#queued.size + this.#paused.size > 0;
  }

  /** Settles when the load may read its first page. */
  start(load: object): MaybePromise<void> {
    if (this.#queued.size === 0 && this.#sharedBytes() < this.#maxBytes) {
      this.#reserve(load, 0);
      return undefined;
    }
    const admitted = new Deferred<void>();
    this.#queued.set(load, admitted);
    return admitted;
  }

  /** Records that the load now holds `bytes`. Settles when it may read its next page. */
  grow(load: object, bytes: number): MaybePromise<void> {
    if (bytes < pagesBytes) return undefined;
    this.#reserve(load, bytes);
    if (this.#mayGrow(load)) return undefined;
    const resumed = new Deferred<void>();
    this.#paused.set(load, resumed);
    return resumed;
  }

  /** Call it when a started load has completed or failed. */
  finish(load: object): void {
    this.#bytes -= this.#started.get(load) ?? 0;
    this.#started.delete(load);
    for (const [other, resumed] of this.#paused) {
      if (!this.#mayGrow(other)) continue;
      this.#paused.delete(other);
      resumed.resolve();
    }
    while (this.#queued.oldest !== undefined && this.#sharedBytes() < this.#maxBytes) {
      const { key: next, value: admitted } = this.#queued.oldest;
      this.#queued.delete(next);
      this.#reserve(next, 0);
      admitted.resolve();
    }
  }

  #reserve(load: object, bytes: number): void {
    this.#bytes += bytes + pagesBytes - (this.#started.get(load) ?? 0);
    this.#started.set(load, bytes + pagesBytes);
  }

  #mayGrow(load: object): boolean {
    return this.#sharedBytes() < this.#maxBytes / 2 || this.#started.keys().next().value === load;
  }

  #sharedBytes(): number {
    return this.#bytes - (this.#started.values().next().value ?? 0);
  }
}
