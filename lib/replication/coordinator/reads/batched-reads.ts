/**
 * Batches the quorum reads that precede read-modify-writes. Each write needs a read that started
 * after it arrived, and only one read runs per key at a time. Writes waiting on the same key share
 * the next read, so twenty concurrent increments of a counter cost one round trip instead of
 * twenty. They then execute in order, each on the result of the previous one.
 */
import { Deferred, type MaybePromise, runWithCallbacks } from '../../../base/later.ts';
import type { RecordKey } from '../../../storage/records/place.ts';
import type { Known } from './digest-reads.ts';

interface Waiting {
  readonly r: number;
  readonly turn: Deferred<Known>;
}

export class BatchedReads {
  /** For each key being read, the writes that arrived after that read started. */
  readonly #reading = new Map<string, Waiting[]>();
  readonly #read: (place: RecordKey, r: number) => MaybePromise<Known>;

  /** `read` is called with the highest R among the writes that share it. */
  constructor(read: (place: RecordKey, r: number) => MaybePromise<Known>) {
    this.#read = read;
  }

  /**
   * Joins the next quorum read of the key. Listeners run in arrival order, in the tick in which it
   * completes.
   */
  join(place: RecordKey, r: number): Deferred<Known> {
    const turn = new Deferred<Known>();
    const late = this.#reading.get(place.id);
    if (late !== undefined) late.push({ r, turn });
    else this.#begin(place, [{ r, turn }]);
    return turn;
  }

  #begin(place: RecordKey, batch: readonly Waiting[]): void {
    this.#reading.set(place.id, []);
    const r = batch.reduce((most, waiting) => Math.max(most, waiting.r), 1);
    runWithCallbacks(
      () => this.#read(place, r),
      (known) => {
        for (const { turn } of batch) turn.resolve(known);
        this.#goOn(place);
      },
      (error) => {
        for (const { turn } of batch) turn.reject(error);
        this.#goOn(place);
      },
    );
  }

  #goOn(place: RecordKey): void {
    const late = this.#reading.get(place.id) ?? [];
    if (late.length > 0) {
      this.#begin(place, late);
      return;
    }
    this.#reading.delete(place.id);
  }
}
