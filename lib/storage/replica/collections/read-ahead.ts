/**
 * Preloads large collections, which take seconds to load, before a client needs them: after
 * startup, and on other replicas while the preferred coordinator is using the key. Collections load
 * one at a time, and only while more than half of the collection cache is free. A load that
 * outgrows the free memory is abandoned.
 */
import { type MaybePromise, noop } from '../../../base/later.ts';
import { lastingPlace, type Place } from '../../records/place.ts';
import { nonEmpty, type Rows } from '../rows/rows.ts';
import type { Collections } from './collections.ts';
import { largeMin } from './found-keys.ts';

/** Maximum number of keys queued for preloading. Further keys are loaded on demand. */
const waitingMax = 100;
/** The queue is discarded after this many keys did not fit: each wastes a full budget of reads. */
const missesMax = 3;

export class ReadAhead {
  /** Called after each collection is preloaded. The next load waits for the result. */
  onRead: (head: Place) => MaybePromise<unknown> = noop;
  readonly #rows: Rows;
  readonly #collections: Collections;
  /** Queued keys, by ID. */
  readonly #waiting = new Map<string, Place>();
  #isReading = false;

  constructor(rows: Rows, collections: Collections) {
    this.#rows = rows;
    this.#collections = collections;
  }

  get isReading(): boolean {
    return this.#isReading;
  }

  /** Queues a collection for preloading if it is large. `elements` is a lower bound on its size. */
  want(head: Place, elements = largeMin): void {
    if (elements < largeMin || this.#waiting.size >= waitingMax) return;
    if (this.#collections.countOf(head) > 0 || !this.#collections.isRoomy) return;
    this.#waiting.set(head.id, lastingPlace(head));
    if (!this.#isReading) this.#readAll().then(noop, noop);
  }

  async #readAll(): Promise<void> {
    this.#isReading = true;
    let misses = 0;
    try {
      for (const [id, head] of this.#waiting) {
        if (this.#collections.isRoomy) await this.#read(head);
        this.#waiting.delete(id);
        if (this.#collections.isTooLarge(head)) misses += 1;
        if (misses === missesMax) break;
      }
    } finally {
      this.#waiting.clear();
      this.#isReading = false;
    }
  }

  async #read(head: Place): Promise<void> {
    const begun = await this.#rows.together([head], (find) => {
      const row = find(head);
      return { done: row && this.#collections.loadAhead(head, nonEmpty(row)) };
    });
    await begun.done;
    await this.onRead(head);
  }
}
