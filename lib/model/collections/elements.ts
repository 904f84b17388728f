/**
 * The in-memory elements of one key: hash fields, set members, list items and so on. Names and
 * values are latin1 strings, so they compare in byte order.
 *
 * Iteration follows insertion order, as in small Redis collections. A sorted index is built on
 * first use and maintained from then on.
 */
import { maxHashedChars } from '../../base/hashable.ts';
import { hashElementName } from './element-hash.ts';
import type { ElementStore } from './element-store.ts';
import { MapStore } from './map-store.ts';
import type { Element, ElementOrder } from './ordering.ts';
import { RankIndex } from './rank-index.ts';
import { SlabStore } from './slab-store.ts';

/**
 * A collection moves to slabs above this many elements, and back to a map below one eighth of it.
 */
const defaultMaxMapSize = 4096;
/** Lower threshold that applies once a name has been too long for a `Map` to hash. */
const maxMapSizeWithLongNames = 64;

/** A slab store is rebuilt when it shrinks below this fraction of its peak size. */
const shrinkRatio = 1 / 64;

/**
 * Approximate memory used by a sorted index over a `MapStore`. A `SlabStore` accounts for its own
 * index.
 */
const orderBaseBytes = 1500;
const orderItemBytes = 24;

const hashSpace = 2 ** 32;

/**
 * Maximum number of changed names that a watcher tracks. Beyond this, it must examine every
 * element.
 */
export const maxTrackedChanges = 5000;

const noWatchers: readonly Set<string>[] = [];

export class Elements {
  readonly #seed: number;
  #maxMapSize: number;
  #store: ElementStore<unknown> = new MapStore();
  #isInSlabs = false;
  #peakSize = 0;
  #nextSerial = 0;
  #nameIndex: RankIndex | undefined;
  #valueIndex: RankIndex | undefined;
  /** Caches the last lookup, because most updates directly follow a lookup of the same name. */
  #lastName: string | undefined;
  #lastItem: unknown;
  /** Sets that collect the names of changed elements; see `watch`. */
  #watchers: readonly Set<string>[] = noWatchers;

  /** `seed` is the secret seed for hashing element names. */
  constructor(seed = 0, maxMapSize = defaultMaxMapSize) {
    this.#seed = seed;
    this.#maxMapSize = maxMapSize;
  }

  get size(): number {
    return this.#store.size;
  }

  /** Approximate memory usage in bytes. */
  get bytes(): number {
    const orderBytes = this.#isInSlabs ? 0 : orderBaseBytes + this.size * orderItemBytes;
    const indexes = (this.#nameIndex ? 1 : 0) + (this.#valueIndex ? 1 : 0);
    return this.#store.bytes + indexes * orderBytes;
  }

  has(name: string): boolean {
    return this.#find(name) !== undefined;
  }

  get(name: string): string | undefined {
    return this.#store.get(name);
  }

  /** Sets an element and returns its previous value, or undefined if it is new. */
  set(name: string, value: string): string | undefined {
    const store = this.#store;
    const item = this.#find(name);
    if (item === undefined) {
      this.add(name, value);
      return undefined;
    }
    // Do not retain a second copy of the name.
    this.#lastName = undefined;
    const before = store.valueOf(item);
    if (before === value) return before;
    if (this.#watchers.length > 0) this.#recordChange(name);
    const byValue = this.#valueIndex;
    byValue?.remove(item, { name, value: before, hash: 0 });
    store.update(item, value);
    byValue?.add(item, { name, value, hash: 0 });
    return before;
  }

  /**
   * Like `set`, for a name known to be absent. Pass `serial` to restore an element to its original
   * position.
   */
  add(name: string, value: string, serial: number = this.#nextSerial++): void {
    if (this.#watchers.length > 0) this.#recordChange(name);
    if (name.length > maxHashedChars)
      this.#maxMapSize = Math.min(this.#maxMapSize, maxMapSizeWithLongNames);
    if (!this.#isInSlabs && this.size >= this.#maxMapSize) this.#rebuildStore(true);
    const element = { name, value, hash: hashElementName(name, this.#seed) | 0, serial };
    const item = this.#store.add(element);
    this.#lastName = undefined;
    this.#nameIndex?.add(item, element);
    this.#valueIndex?.add(item, element);
  }

  /** Removes an element and returns its value, or undefined if it did not exist. */
  delete(name: string): string | undefined {
    return this.take(name)?.value;
  }

  /** Undoes the last `take`, restoring the element's position in iteration order. */
  putBack({ name, value, serial }: Element): void {
    if (this.has(name)) this.set(name, value);
    else this.add(name, value, serial);
  }

  /** Like `delete`, but returns the whole element. */
  take(name: string): Element | undefined {
    const store = this.#store;
    const item = this.#find(name);
    if (item === undefined) return undefined;
    if (this.#watchers.length > 0) this.#recordChange(name);
    const element = store.read(item);
    this.#peakSize = Math.max(this.#peakSize, store.size);
    this.#nameIndex?.remove(item, element);
    this.#valueIndex?.remove(item, element);
    store.remove(item);
    this.#lastName = undefined;
    // Rebuild a sparse store: random sampling slows down, and its memory is only freed by replacing
    // it.
    const minSize = Math.max(this.#maxMapSize / 8, Math.floor(this.#peakSize * shrinkRatio));
    if (this.#isInSlabs && this.size < minSize) this.#rebuildStore(this.size >= this.#maxMapSize);
    return element;
  }

  /**
   * Collects the names of added, changed and removed elements in `changed`, until it exceeds
   * `maxTrackedChanges`.
   */
  watch(changed: Set<string>): void {
    this.#watchers = [...this.#watchers, changed];
  }

  unwatch(changed: Set<string>): void {
    this.#watchers = this.#watchers.filter((watcher) => watcher !== changed);
  }

  #recordChange(name: string): void {
    for (const changed of this.#watchers) {
      changed.add(name);
      if (changed.size > maxTrackedChanges) this.unwatch(changed);
    }
  }

  #find(name: string): unknown {
    if (name !== this.#lastName) {
      this.#lastItem = this.#store.find(name);
      this.#lastName = name;
    }
    return this.#lastItem;
  }

  /**
   * Returns about `count` elements starting at the hash cursor `from`, and the next cursor (0 at
   * the end). An element that exists for the whole scan is returned exactly once, regardless of
   * other changes.
   */
  page(from: number, count: number): { readonly next: number; readonly page: readonly Element[] } {
    const width = Math.ceil((hashSpace * count) / this.size);
    let page: readonly Element[] = [];
    let next = from;
    while (page.length === 0 && next < hashSpace) {
      const start = next;
      next = Math.min(start + width, hashSpace);
      page = this.#store.inHashRange(start, next);
    }
    return { next: next < hashSpace ? next : 0, page };
  }

  #indexFor(order: ElementOrder): RankIndex | undefined {
    return order === 'name' ? this.#nameIndex : this.#valueIndex;
  }

  hasIndex(order: ElementOrder): boolean {
    return this.#indexFor(order) !== undefined;
  }

  /**
   * Returns the sorted index for `order`, building it if necessary. The result is valid until the
   * next modification.
   */
  ranked(order: ElementOrder): RankIndex {
    const existing = this.#indexFor(order);
    if (existing !== undefined) return existing;
    for (const _ of this.buildIndex(order));
    return this.#indexFor(order) as RankIndex;
  }

  /**
   * Builds a sorted index incrementally. The collection must not change until the generator
   * finishes.
   */
  *buildIndex(order: ElementOrder): Generator<void> {
    const index = yield* RankIndex.build(this.#store.ordering(order), this.#store);
    if (order === 'name') this.#nameIndex = index;
    else this.#valueIndex = index;
  }

  /**
   * Returns up to `count` distinct elements, chosen uniformly at random. `randomBelow` must return
   * a random integer in [0, limit).
   */
  sample(count: number, randomBelow: (limit: number) => number): readonly Element[] {
    return this.#store.sample(count, randomBelow);
  }

  *[Symbol.iterator](): IterableIterator<Element> {
    const store = this.#store;
    for (const item of store) yield store.read(item);
  }

  #rebuildStore(isInSlabs: boolean): void {
    const elements = [...this];
    this.#isInSlabs = isInSlabs;
    this.#peakSize = 0;
    this.#store = this.#isInSlabs ? new SlabStore(this.#seed) : new MapStore();
    for (const { name, value, hash } of elements) {
      this.#store.add({ name, value, hash, serial: this.#nextSerial++ });
    }
    this.#nameIndex = undefined;
    this.#valueIndex = undefined;
    this.#lastName = undefined;
  }
}
