/**
 * A hash table for items that come and go by the ten thousand a second. A Map would be slower
 * because of the garbage collector: V8 gives a Map a new table whenever the old one is full of
 * holes, and what the old table still points to lives until the next full collection. With hundreds
 * of writes in flight that is nearly every write, and most of the cost of a collection.
 *
 * This table keeps one array, which never points to items that were removed. Items whose hashes
 * share a place form a chain.
 */
export interface Chained<T> {
  /** 32 bits; several items may have the same. */
  readonly hash32: number;
  /** Used by the table only. */
  next: T | undefined;
}

const firstLength = 64;
/** After a burst the array is cut back to this: each walk over the items reads all of it. */
const idleLengthMax = 4096;

export class Chains<T extends Chained<T>> {
  /** Its length is a power of two. */
  #places = new Array<T | undefined>(firstLength).fill(undefined);
  #size = 0;

  get size(): number {
    return this.#size;
  }

  /** The newest item with this hash for which `isWanted` is true. */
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

  /** False if the item is not in the table. */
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
