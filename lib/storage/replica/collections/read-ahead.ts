/**
 * Reads large collections before a client asks for them, because that takes seconds: after a start,
 * and at other owners of a key while its first owner uses it. One at a time, and only as long as
 * most of the memory for collections is free. A collection that outgrows the free part is
 * abandoned.
 */
import { type Later, nothing } from '../../../base/later.ts';
import { lastingPlace, type Place } from '../../records/place.ts';
import { nonEmpty, type Rows } from '../rows/rows.ts';
import type { Collections } from './collections.ts';
import { largeMin } from './found-keys.ts';

/** Keys that may wait to be read ahead; others are read when they are needed. */
const waitingMax = 100;
/** The queue is discarded after this many keys did not fit: each wastes a full budget of reads. */
const missesMax = 3;

export class ReadAhead {
  /** Called with the key of each collection that has been read; the next one waits for it. */
  onRead: (head: Place) => Later<unknown> = nothing;
  readonly #rows: Rows;
  readonly #collections: Collections;
  /** By the ids of the keys. */
  readonly #waiting = new Map<string, Place>();
  #isReading = false;

  constructor(rows: Rows, collections: Collections) {
    this.#rows = rows;
    this.#collections = collections;
  }

  get isReading(): boolean {
    return this.#isReading;
  }

  /** `elements`: how many the key has at least. */
  want(head: Place, elements = largeMin): void {
    if (elements < largeMin || this.#waiting.size >= waitingMax) return;
    if (this.#collections.countOf(head) > 0 || !this.#collections.isRoomy) return;
    this.#waiting.set(head.id, lastingPlace(head));
    if (!this.#isReading) this.#readAll().then(nothing, nothing);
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
