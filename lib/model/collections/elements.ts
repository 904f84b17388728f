/**
 * The in-memory elements of one key: hash fields, set members, list items and so on. Names and
 * values are latin1 strings, so they compare in byte order.
 *
 * Iteration follows insertion order, as in small Redis collections. A sorted index is built on
 * first use and maintained from then on.
 */
import { maxHashedChars } from '../../base/hashable.ts';
import { hashOf } from './element-hash.ts';
import type { ElementStore } from './element-store.ts';
import { MapStore } from './map-store.ts';
import type { Element, Order } from './ordering.ts';
import { Ranked } from './ranked.ts';
import { SlabStore } from './slab-store.ts';

/**
 * A collection moves to slabs above this many elements, and back to a map below one eighth of it.
 */
const usualMapMax = 4096;
/** Lower threshold that applies once a name has been too long for a `Map` to hash. */
const unhashedMapMax = 64;

/** A slab store is rebuilt when it shrinks below this fraction of its peak size. */
const shrunkTo = 1 / 64;

/**
 * Approximate memory used by a sorted index over a `MapStore`. A `SlabStore` accounts for its own
 * index.
 */
const orderBaseBytes = 1500;
const orderItemBytes = 24;

const hashes = 2 ** 32;

/**
 * Maximum number of changed names that a watcher tracks. Beyond this, it must examine every
 * element.
 */
export const changedMax = 5000;

export class Elements {
  readonly #seed: number;
  #mapMax: number;
  #store: ElementStore<unknown> = new MapStore();
  #isInSlabs = false;
  #mostInStore = 0;
  #serials = 0;
  #orders: { [order in Order]?: Ranked } = {};
  /** The same indexes as an array, for updates that touch all of them. */
  #kept: readonly Ranked[] = [];
  /** Caches the last lookup, because most updates directly follow a lookup of the same name. */
  #lastName: string | undefined;
  #lastItem: unknown;
  /** Sets that collect the names of changed elements; see `watch`. */
  #watching: readonly Set<string>[] = [];

  /** `seed` is the secret seed for hashing element names. */
  constructor(seed = 0, mapMax = usualMapMax) {
    this.#seed = seed;
    this.#mapMax = mapMax;
  }

  get size(): number {
    return this.#store.size;
  }

  /** Approximate memory usage in bytes. */
  get bytes(): number {
    const orderBytes = this.#isInSlabs ? 0 : orderBaseBytes + this.size * orderItemBytes;
    return this.#store.bytes + this.#kept.length * orderBytes;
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
    const before = store.valueOf(item);
    if (before === value) return before;
    if (this.#watching.length > 0) this.#note(name);
    const byValue = this.#orders.value;
    byValue?.remove(item, { name, value: before, hash: 0 });
    store.change(item, value);
    byValue?.add(item, { name, value, hash: 0 });
    return before;
  }

  /**
   * Like `set`, for a name known to be absent. Pass `serial` to restore an element to its original
   * position.
   */
  add(name: string, value: string, serial: number = this.#serials++): void {
    if (this.#watching.length > 0) this.#note(name);
    if (name.length > maxHashedChars) this.#mapMax = Math.min(this.#mapMax, unhashedMapMax);
    if (!this.#isInSlabs && this.size >= this.#mapMax) this.#changeStore(true);
    const element = { name, value, hash: hashOf(name, this.#seed), serial };
    const item = this.#store.add(element);
    this.#lastName = undefined;
    for (const order of this.#kept) order.add(item, element);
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
    if (this.#watching.length > 0) this.#note(name);
    const element = store.read(item);
    this.#mostInStore = Math.max(this.#mostInStore, store.size);
    for (const order of this.#kept) order.remove(item, element);
    store.remove(item);
    this.#lastName = undefined;
    // Rebuild a sparse store: random sampling slows down, and its memory is only freed by replacing
    // it.
    const fewest = Math.max(this.#mapMax / 8, Math.floor(this.#mostInStore * shrunkTo));
    if (this.#isInSlabs && this.size < fewest) this.#changeStore(this.size >= this.#mapMax);
    return element;
  }

  /**
   * Collects the names of added, changed and removed elements in `changed`, until it exceeds
   * `maxTrackedChanges`.
   */
  watch(changed: Set<string>): void {
    this.#watching = [...this.#watching, changed];
  }

  unwatch(changed: Set<string>): void {
    this.#watching = this.#watching.filter((one) => one !== changed);
  }

  #note(name: string): void {
    for (const changed of this.#watching) {
      changed.add(name);
      if (changed.size > changedMax) this.unwatch(changed);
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
    const width = Math.ceil((hashes * count) / this.size);
    let page: readonly Element[] = [];
    let next = from;
    while (page.length === 0 && next < hashes) {
      const start = next;
      next = Math.min(start + width, hashes);
      page = this.#store.within(start, next);
    }
    return { next: next < hashes ? next : 0, page };
  }

  isRanked(order: Order): boolean {
    return this.#orders[order] !== undefined;
  }

  /**
   * Returns the sorted index for `order`, building it if necessary. The result is valid until the
   * next modification.
   */
  ranked(order: Order): Ranked {
    const known = this.#orders[order];
    if (known !== undefined) return known;
    for (const _ of this.rank(order));
    return this.#orders[order] as Ranked;
  }

  /**
   * Builds a sorted index incrementally. The collection must not change until the generator
   * finishes.
   */
  *rank(order: Order): Generator<void> {
    this.#orders[order] = yield* Ranked.of(this.#store.ordering(order), this.#store);
    this.#kept = Object.values(this.#orders);
  }

  /**
   * Returns up to `count` distinct elements, chosen uniformly at random. `randomBelow` must return
   * a random integer in [0, limit).
   */
  sample(count: number, below: (limit: number) => number): readonly Element[] {
    return this.#store.sample(count, below);
  }

  *[Symbol.iterator](): IterableIterator<Element> {
    const store = this.#store;
    for (const item of store) yield store.read(item);
  }

  #changeStore(isInSlabs: boolean): void {
    const elements = [...this];
    this.#isInSlabs = isInSlabs;
    this.#mostInStore = 0;
    this.#store = this.#isInSlabs ? new SlabStore(this.#seed) : new MapStore();
    for (const { name, value, hash } of elements) {
      this.#store.add({ name, value, hash, serial: this.#serials++ });
    }
    this.#orders = {};
    this.#kept = [];
    this.#lastName = undefined;
  }
}
