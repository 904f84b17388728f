/**
 * An intrusive chained hash table for items that are added and removed tens of thousands of times
 * per second. A `Map` would cost more garbage collection: V8 replaces its backing table when it
 * fills up with deleted entries, and everything the old table references survives until the next
 * full GC. With hundreds of writes in flight, that retains nearly every write and dominates GC
 * time.
 *
 * This table uses a single bucket array, which never references removed items.
 */
export interface Chained<T> {
  /** A 32-bit hash. Collisions are allowed. */
  readonly hash32: number;
  /** The next item in the bucket. Only the table may use this field. */
  next: T | undefined;
}

const firstLength = 64;
/**
 * An empty table shrinks to this many buckets after a burst, because iteration visits every bucket.
 */
const idleLengthMax = 4096;

export class Chains<T extends Chained<T>> {
  /** The number of buckets is a power of two. */
  #places = new Array<T | undefined>(firstLength).fill(undefined);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** Returns the first item in the bucket that has this hash and satisfies `matches`. */
  find<W>(hash32: number, isWanted: (item: T, wanted: W) => boolean, wanted: W): T | undefined {
    let item = this.#places[this.#placeOf(hash32)];
    while (item !== undefined && !(item.hash32 === hash32 && isWanted(item, wanted))) {
      item = item.next;
    }
    return item;
  }

  add(item: T): void {
    if (this.#size >= this.#places.length) this.#resize(this.#places.length * 2);
    this.#size += 1;
    this.#enter(item);
  }

  /** Returns false if the item is not in the table. */
  remove(item: T): boolean {
    const place = this.#placeOf(item.hash32);
    let before: T | undefined;
    let at = this.#places[place];
    while (at !== undefined && at !== item) {
      before = at;
      at = at.next;
    }
    if (at === undefined) return false;
    if (before === undefined) this.#places[place] = item.next;
    else before.next = item.next;
    item.next = undefined;
    this.#size -= 1;
    if (this.#size === 0 && this.#places.length > idleLengthMax) this.#resize(idleLengthMax);
    return true;
  }

  /** Removes all items and returns them in any order. */
  clear(): T[] {
    const items = [...this];
    this.#places.fill(undefined);
    this.#size = 0;
    for (const item of items) item.next = undefined;
    return items;
  }

  *[Symbol.iterator](): Generator<T> {
    for (const first of this.#places) {
      for (let item = first; item !== undefined; item = item.next) yield item;
    }
  }

  #placeOf(hash32: number): number {
    return hash32 & (this.#places.length - 1);
  }

  #enter(item: T): void {
    const place = this.#placeOf(item.hash32);
    item.next = this.#places[place];
    this.#places[place] = item;
  }

  #resize(length: number): void {
    const items = this.#size === 0 ? [] : [...this];
    this.#places = new Array<T | undefined>(length).fill(undefined);
    for (const item of items) this.#enter(item);
  }
}
