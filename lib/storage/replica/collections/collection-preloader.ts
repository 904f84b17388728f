/**
 * Preloads large collections, which take seconds to load, before a client needs them: after
 * startup, and on other replicas while the preferred coordinator is using the key. Collections load
 * one at a time, and only while more than half of the collection cache is free. A load that
 * outgrows the free memory is abandoned.
 */
import { type MaybePromise, noop } from '../../../base/maybe-promise.ts';
import { copyRecordKey, type RecordKey } from '../../records/record-key.ts';
import { nonEmpty, type RowStore } from '../rows/row-store.ts';
import { largeCollectionSize } from './collection-discovery.ts';
import type { CollectionManager } from './collection-manager.ts';

/** Maximum number of keys queued for preloading. Further keys are loaded on demand. */
const maxWaiting = 100;
/** The queue is discarded after this many keys did not fit: each wastes a full budget of reads. */
const maxMisses = 3;

export class CollectionPreloader {
  /** Called after each collection is preloaded. The next load waits for the result. */
  onLoaded: (meta: RecordKey) => MaybePromise<unknown> = noop;
  readonly #rows: RowStore;
  readonly #collections: CollectionManager;
  /** Queued keys, by ID. */
  readonly #waiting = new Map<string, RecordKey>();
  #isLoading = false;

  constructor(rows: RowStore, collections: CollectionManager) {
    this.#rows = rows;
    this.#collections = collections;
  }

  get isLoading(): boolean {
    return this.#isLoading;
  }

  /** Queues a collection for preloading if it is large. `elements` is a lower bound on its size. */
  request(meta: RecordKey, elements = largeCollectionSize): void {
    if (elements < largeCollectionSize || this.#waiting.size >= maxWaiting) return;
    if (this.#collections.countOf(meta) > 0 || !this.#collections.hasSpareCapacity) return;
    this.#waiting.set(meta.id, copyRecordKey(meta));
    if (!this.#isLoading) this.#readAll().then(noop, noop);
  }

  async #readAll(): Promise<void> {
    this.#isLoading = true;
    let misses = 0;
    try {
      for (const [id, meta] of this.#waiting) {
        if (this.#collections.hasSpareCapacity) await this.#read(meta);
        this.#waiting.delete(id);
        if (this.#collections.isTooLarge(meta)) misses += 1;
        if (misses === maxMisses) break;
      }
    } finally {
      this.#waiting.clear();
      this.#isLoading = false;
    }
  }

  async #read(meta: RecordKey): Promise<void> {
    const started = await this.#rows.withKeys([meta], (find) => {
      const row = find(meta);
      return { done: row && this.#collections.preload(meta, nonEmpty(row)) };
    });
    await started.done;
    await this.onLoaded(meta);
  }
}
