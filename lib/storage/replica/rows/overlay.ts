/**
 * Indexes the rows that have been submitted to storage but not committed. A write that builds on
 * such a row, or a read that sees it, must wait for its commit. Only the latest row per key is
 * tracked, because batches commit in order.
 */
import { sameBytes } from '../../../base/bytes.ts';
import { ChainedHashTable, type HashTableItem } from '../../../base/chained-hash-table.ts';
import type { Hash64 } from '../../../base/keyed-hash.ts';
import { Deferred } from '../../../base/maybe-promise.ts';
import type { CommitWaiter } from '../../engine/write-batch.ts';
import { isElementOf, type RecordKey } from '../../records/record-key.ts';

export class PendingWrite implements Hash64, HashTableItem<PendingWrite> {
  /** The Merkle tree hash delta to apply on commit (record-observer.ts). */
  low: number;
  high: number;
  readonly recordKey: RecordKey;
  readonly hash32: number;
  /** The new row, or an empty buffer for a delete. */
  readonly row: Buffer;
  next: PendingWrite | undefined;
  readonly #onCommitted: (pending: PendingWrite) => void;
  #writer: CommitWaiter | undefined;
  /** Allocated lazily for the first waiter. */
  #done: Deferred<unknown> | undefined;
  #otherWaiters: Deferred<unknown>[] | undefined;
  #outcome: 'pending' | 'committed' | { readonly error: unknown } = 'pending';

  constructor(
    recordKey: RecordKey,
    row: Buffer,
    { low, high }: Hash64,
    onCommitted: (pending: PendingWrite) => void,
  ) {
    this.low = low;
    this.high = high;
    this.recordKey = recordKey;
    this.hash32 = recordKey.memoryHash;
    this.row = row;
    this.#onCommitted = onCommitted;
  }

  /**
   * True if the write has failed. A write that is rejected on submission never enters the overlay.
   */
  get hasFailed(): boolean {
    return typeof this.#outcome === 'object';
  }

  /** Notifies `writer` of the outcome without allocating a `Deferred`. */
  listen(writer: CommitWaiter): void {
    this.#writer = writer;
    this.#notify();
  }

  /**
   * Returns a new, unshared `Deferred` that resolves to the given value once the row is committed.
   */
  afterCommit<T>(value: T): Deferred<T> {
    const done = new Deferred<T>();
    done.expect(value);
    if (this.#done === undefined) this.#done = done;
    else {
      this.#otherWaiters ??= [];
      this.#otherWaiters.push(done);
    }
    this.#notify();
    return done;
  }

  resolve(): void {
    this.#outcome = 'committed';
    this.#onCommitted(this);
    this.#notify();
  }

  reject(error: unknown): void {
    this.#outcome = { error };
    this.#notify();
  }

  #notify(): void {
    if (this.#outcome === 'pending') return;
    const writer = this.#writer;
    this.#writer = undefined;
    if (this.#outcome === 'committed') {
      writer?.resolve();
      this.#done?.confirm();
      if (this.#otherWaiters !== undefined) for (const done of this.#otherWaiters) done.confirm();
    } else {
      const { error } = this.#outcome;
      writer?.reject(error);
      this.#done?.reject(error);
      if (this.#otherWaiters !== undefined)
        for (const done of this.#otherWaiters) done.reject(error);
    }
  }
}

/**
 * Number of buckets. A power of two, far larger than the number of collections written in one
 * batch.
 */
const bucketCount = 16_384;

export class PendingWriteOverlay {
  readonly #rows = new ChainedHashTable<PendingWrite>();
  /** Number of pending element rows, bucketed by the low bits of the parent key's hash. */
  readonly #elementCounts = new Int32Array(bucketCount);

  get isEmpty(): boolean {
    return this.#rows.size === 0;
  }

  /**
   * Returns a collection's pending element rows. Scans the overlay only if the key's bucket is not
   * empty.
   */
  elementsOf(meta: RecordKey): readonly PendingWrite[] {
    if (this.#elementCounts[countIndexOf(meta)] === 0) return [];
    return [...this.#rows].filter(
      ({ recordKey }) => recordKey.hash32 === meta.hash32 && isElementOf(recordKey, meta),
    );
  }

  /** Whether there is a row for any key with this hash. */
  hasHash(hash32: number): boolean {
    return this.#rows.find(hash32, always, undefined) !== undefined;
  }

  get(recordKey: RecordKey): PendingWrite | undefined {
    return this.#rows.find(recordKey.memoryHash, hasKey, recordKey);
  }

  /** Adds a row, replacing an older one of the key. */
  add(pending: PendingWrite): void {
    const older = this.get(pending.recordKey);
    if (older === undefined) this.#count(pending.recordKey, 1);
    else this.#rows.remove(older);
    this.#rows.add(pending);
  }

  /** Removes a row if it is still the newest of its key. */
  remove(pending: PendingWrite): void {
    if (this.#rows.remove(pending)) this.#count(pending.recordKey, -1);
  }

  /** Removes and returns all rows. */
  clear(): readonly PendingWrite[] {
    this.#elementCounts.fill(0);
    return this.#rows.clear();
  }

  #count(recordKey: RecordKey, change: 1 | -1): void {
    if (!recordKey.isElement) return;
    const at = countIndexOf(recordKey);
    this.#elementCounts[at] = (this.#elementCounts[at] as number) + change;
  }
}

function countIndexOf({ hash32 }: RecordKey): number {
  return hash32 & (bucketCount - 1);
}

function always(): boolean {
  return true;
}

function hasKey(pending: PendingWrite, recordKey: RecordKey): boolean {
  return sameBytes(pending.recordKey.storageKey, recordKey.storageKey);
}
