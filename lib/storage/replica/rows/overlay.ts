/**
 * Indexes the rows that have been submitted to storage but not committed. A write that builds on
 * such a row, or a read that sees it, must wait for its commit. Only the latest row per key is
 * tracked, because batches commit in order.
 */
import { sameBytes } from '../../../base/bytes.ts';
import { ChainedHashTable, type HashTableItem } from '../../../base/chains.ts';
import type { Hash64 } from '../../../base/keyed-hash.ts';
import { Deferred } from '../../../base/later.ts';
import type { Waiter } from '../../engine/write-batch.ts';
import { isElementOf, type Place } from '../../records/place.ts';

export class Pending implements Hash64, HashTableItem<Pending> {
  /** The Merkle tree hash delta to apply on commit (record-follower.ts). */
  low: number;
  high: number;
  readonly place: Place;
  readonly hash32: number;
  /** The new row, or an empty buffer for a delete. */
  readonly row: Buffer;
  next: Pending | undefined;
  readonly #onCommitted: (pending: Pending) => void;
  #writer: Waiter | undefined;
  /** Allocated lazily for the first waiter. */
  #done: Deferred<unknown> | undefined;
  #more: Deferred<unknown>[] | undefined;
  #outcome: 'pending' | 'committed' | { readonly error: unknown } = 'pending';

  constructor(
    place: Place,
    row: Buffer,
    { low, high }: Hash64,
    onCommitted: (pending: Pending) => void,
  ) {
    this.low = low;
    this.high = high;
    this.place = place;
    this.hash32 = place.memoryHash;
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
  listen(writer: Waiter): void {
    this.#writer = writer;
    this.#tell();
  }

  /**
   * Returns a new, unshared `Deferred` that resolves to the given value once the row is committed.
   */
  answer<T>(answer: T): Deferred<T> {
    const done = new Deferred<T>();
    done.expect(answer);
    if (this.#done === undefined) this.#done = done;
    else {
      this.#more ??= [];
      this.#more.push(done);
    }
    this.#tell();
    return done;
  }

  resolve(): void {
    this.#outcome = 'committed';
    this.#onCommitted(this);
    this.#tell();
  }

  fail(error: unknown): void {
    this.#outcome = { error };
    this.#tell();
  }

  #tell(): void {
    if (this.#outcome === 'pending') return;
    const writer = this.#writer;
    this.#writer = undefined;
    if (this.#outcome === 'committed') {
      writer?.resolve();
      this.#done?.confirm();
      if (this.#more !== undefined) for (const done of this.#more) done.confirm();
    } else {
      const { error } = this.#outcome;
      writer?.fail(error);
      this.#done?.fail(error);
      if (this.#more !== undefined) for (const done of this.#more) done.fail(error);
    }
  }
}

/**
 * Number of buckets. A power of two, far larger than the number of collections written in one
 * batch.
 */
const countsLength = 16_384;

export class Overlay {
  readonly #rows = new ChainedHashTable<Pending>();
  /** Number of pending element rows, bucketed by the low bits of the parent key's hash. */
  readonly #elementCounts = new Int32Array(countsLength);

  get isEmpty(): boolean {
    return this.#rows.size === 0;
  }

  /**
   * Returns a collection's pending element rows. Scans the overlay only if the key's bucket is not
   * empty.
   */
  elementsOf(head: Place): readonly Pending[] {
    if (this.#elementCounts[countIndexOf(head)] === 0) return [];
    return [...this.#rows].filter(
      ({ place }) => place.hash32 === head.hash32 && isElementOf(place, head),
    );
  }

  /** Whether there is a row for any key with this hash. */
  hasHash(hash32: number): boolean {
    return this.#rows.find(hash32, always, undefined) !== undefined;
  }

  get(place: Place): Pending | undefined {
    return this.#rows.find(place.memoryHash, isAt, place);
  }

  /** Adds a row, replacing an older one of the key. */
  add(pending: Pending): void {
    const older = this.get(pending.place);
    if (older === undefined) this.#count(pending.place, 1);
    else this.#rows.remove(older);
    this.#rows.add(pending);
  }

  /** Removes a row if it is still the newest of its key. */
  remove(pending: Pending): void {
    if (this.#rows.remove(pending)) this.#count(pending.place, -1);
  }

  /** Removes and returns all rows. */
  clear(): readonly Pending[] {
    this.#elementCounts.fill(0);
    return this.#rows.clear();
  }

  #count(place: Place, change: 1 | -1): void {
    if (!place.isElement) return;
    const at = countIndexOf(place);
    this.#elementCounts[at] = (this.#elementCounts[at] as number) + change;
  }
}

function countIndexOf({ hash32 }: Place): number {
  return hash32 & (countsLength - 1);
}

function always(): boolean {
  return true;
}

function isAt(pending: Pending, place: Place): boolean {
  return sameBytes(pending.place.storageKey, place.storageKey);
}
