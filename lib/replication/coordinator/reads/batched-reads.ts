/**
 * Batches the quorum reads that precede read-modify-writes. Each write needs a read that started
 * after it arrived, and only one read runs per key at a time. Writes waiting on the same key share
 * the next read, so twenty concurrent increments of a counter cost one round trip instead of
 * twenty. They then execute in order, each on the result of the previous one.
 */
import { Deferred, type MaybePromise, runWithCallbacks } from '../../../base/maybe-promise.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { QuorumRecord } from './digest-reads.ts';

interface Waiter {
  readonly r: number;
  readonly result: Deferred<QuorumRecord>;
}

export class BatchedReads {
  /** For each key being read, the writes that arrived after that read started. */
  readonly #reading = new Map<string, Waiter[]>();
  readonly #read: (recordKey: RecordKey, r: number) => MaybePromise<QuorumRecord>;

  /** `read` is called with the highest R among the writes that share it. */
  constructor(read: (recordKey: RecordKey, r: number) => MaybePromise<QuorumRecord>) {
    this.#read = read;
  }

  /**
   * Joins the next quorum read of the key. Listeners run in arrival order, in the tick in which it
   * completes.
   */
  join(recordKey: RecordKey, r: number): Deferred<QuorumRecord> {
    const result = new Deferred<QuorumRecord>();
    const queued = this.#reading.get(recordKey.id);
    if (queued !== undefined) queued.push({ r, result });
    else this.#startRead(recordKey, [{ r, result }]);
    return result;
  }

  #startRead(recordKey: RecordKey, batch: readonly Waiter[]): void {
    this.#reading.set(recordKey.id, []);
    const r = batch.reduce((max, waiter) => Math.max(max, waiter.r), 1);
    runWithCallbacks(
      () => this.#read(recordKey, r),
      (value) => {
        for (const { result } of batch) result.resolve(value);
        this.#startNext(recordKey);
      },
      (error) => {
        for (const { result } of batch) result.reject(error);
        this.#startNext(recordKey);
      },
    );
  }

  #startNext(recordKey: RecordKey): void {
    const queued = this.#reading.get(recordKey.id) ?? [];
    if (queued.length > 0) {
      this.#startRead(recordKey, queued);
      return;
    }
    this.#reading.delete(recordKey.id);
  }
}
