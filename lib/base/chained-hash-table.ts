/**
 * An intrusive chained hash table for items that are added and removed tens of thousands of times
 * per second. A `Map` would cost more garbage collection: V8 replaces its backing table when it
 * fills up with deleted entries, and everything the old table references survives until the next
 * full GC. With hundreds of writes in flight, that retains nearly every write and dominates GC
 * time.
 *
 * This table uses a single bucket array, which never references removed items.
 */
export interface HashTableItem<T> {
  /** A 32-bit hash. Collisions are allowed. */
  readonly hash32: number;
  /** The next item in the bucket. Only the table may use this field. */
  next: T | undefined;
}

const initialBuckets = 64;
/**
 * An empty table shrinks to this many buckets after a burst, because iteration visits every bucket.
 */
const maxIdleBuckets = 4096;

export class ChainedHashTable<T extends HashTableItem<T>> {
  /** The number of buckets is a power of two. */
  #buckets = new Array<T | undefined>(initialBuckets).fill(undefined);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Returns the first item in the bucket that has this hash and satisfies `matches`. */
  find<W>(hash32: number, matches: (item: T, key: W) => boolean, key: W): T | undefined {
    let item = this.#buckets[this.#bucketOf(hash32)];
    while (item !== undefined && !(item.hash32 === hash32 && matches(item, key))) {
      item = item.next;
    }
    return item;
  }

  add(item: T): void {
    if (this.#size >= this.#buckets.length) this.#resize(this.#buckets.length * 2);
    this.#size += 1;
    this.#link(item);
  }

  /** Returns false if the item is not in the table. */
  remove(item: T): boolean {
    const bucket = this.#bucketOf(item.hash32);
    let previous: T | undefined;
    let current = this.#buckets[bucket];
    while (current !== undefined && current !== item) {
      previous = current;
      current = current.next;
    }
    if (current === undefined) return false;
    if (previous === undefined) this.#buckets[bucket] = item.next;
    else previous.next = item.next;
    item.next = undefined;
    this.#size -= 1;
    if (this.#size === 0 && this.#buckets.length > maxIdleBuckets) this.#resize(maxIdleBuckets);
    return true;
  }

  /** Removes all items and returns them in any order. */
  clear(): T[] {
    const items = [...this];
    this.#buckets.fill(undefined);
    this.#size = 0;
    for (const item of items) item.next = undefined;
    return items;
  }

  *[Symbol.iterator](): Generator<T> {
    for (const first of this.#buckets) {
      for (let item = first; item !== undefined; item = item.next) yield item;
    }
  }

  #bucketOf(hash32: number): number {
    return hash32 & (this.#buckets.length - 1);
  }

  #link(item: T): void {
    const bucket = this.#bucketOf(item.hash32);
    item.next = this.#buckets[bucket];
    this.#buckets[bucket] = item;
  }

  #resize(length: number): void {
    const old = this.#buckets;
    this.#buckets = new Array<T | undefined>(length).fill(undefined);
    if (this.#size === 0) return;
    for (let item of old) {
      while (item !== undefined) {
        const { next } = item;
        this.#link(item);
        item = next;
      }
    }
  }
}
