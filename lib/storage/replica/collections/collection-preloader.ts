/**
 * Opens large collections before a client needs them, one at a time. This builds their index if they
 * have none, as after an upgrade or a transfer, and otherwise shortens its journal.
 */
import { type MaybePromise, noop } from '../../../base/maybe-promise.ts';
import type { System, Timer } from '../../../base/runtime/interfaces.ts';
import { copyRecordKey, type RecordKey } from '../../records/record-key.ts';
import { nonEmpty, type RowStore } from '../rows/row-store.ts';
import { largeCollectionSize } from './collection-discovery.ts';
import type { CollectionManager } from './collection-manager.ts';

/** Maximum number of keys queued for preloading. Further keys are loaded on demand. */
const maxWaiting = 100;
/** A collection is still arriving if it has grown by `largeCollectionSize` elements in this time. */
const arrivalCheckMs = 1000;

export class CollectionPreloader {
  /** Called after each collection is preloaded. The next load waits for the result. */
  onLoaded: (meta: RecordKey) => MaybePromise<unknown> = noop;
  readonly #rows: RowStore;
  readonly #collections: CollectionManager;
  /** Queued keys, by ID. */
  readonly #waiting = new Map<string, RecordKey>();
  readonly #timers: System['timers'];
  readonly #arrivalChecks = new Set<Timer>();
  #isLoading = false;

  constructor(rows: RowStore, collections: CollectionManager, timers: System['timers']) {
    this.#timers = timers;
    this.#rows = rows;
    this.#collections = collections;
  }

  get isLoading(): boolean {
    return this.#isLoading;
  }

  /** Queues a collection for preloading if it is large. `elements` is a lower bound on its size. */
  request(meta: RecordKey, elements = largeCollectionSize): void {
    if (elements < largeCollectionSize || this.#waiting.size >= maxWaiting) return;
    if (this.#collections.countOf(meta) > 0) return;
    this.#waiting.set(meta.id, copyRecordKey(meta));
    if (!this.#isLoading) this.#readAll().then(noop, noop);
  }

  /**
   * Like `request`, but waits while the collection arrives in bulk, because an index is built much faster
   * from stored rows than element by element. `countArrivals` returns how many have arrived so far.
   */
  requestAfterArrival(meta: RecordKey, countArrivals: () => number): void {
    const before = countArrivals();
    const timer = this.#timers.after(arrivalCheckMs, () => {
      this.#arrivalChecks.delete(timer);
      if (countArrivals() - before < largeCollectionSize) this.request(meta);
      else this.requestAfterArrival(meta, countArrivals);
    });
    this.#arrivalChecks.add(timer);
  }

  stop(): void {
    for (const timer of this.#arrivalChecks) timer.cancel();
    this.#arrivalChecks.clear();
  }

  async #readAll(): Promise<void> {
    this.#isLoading = true;
    try {
      for (const [id, meta] of this.#waiting) {
        // A request during the load queues the key again, in case the load is invalidated.
        this.#waiting.delete(id);
        await this.#read(meta);
      }
    } finally {
      this.#waiting.clear();
      this.#isLoading = false;
    }
  }

  async #read(meta: RecordKey): Promise<void> {
    const started = await this.#rows.withKeys([meta], (find) => {
      const row = find(meta);
      return { done: row && this.#collections.load(meta, nonEmpty(row)) };
    });
    await started.done;
    await this.onLoaded(meta);
  }
}
