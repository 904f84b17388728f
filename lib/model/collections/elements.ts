/**
 * The elements of one key in memory: the fields of a hash, the members of a set, the items of a
 * list. Names and values are text with one character for each byte, which has the order of the
 * bytes.
 *
 * They are listed in the order in which they came, as Redis does for short collections. An order
 * with ranks is made when it is first asked for, and kept from then on.
 */
import { hashedCharsMax } from '../../base/hashable.ts';
import { hashOf } from './element-hash.ts';
import type { ElementStore } from './element-store.ts';
import { MapStore } from './map-store.ts';
import type { Element, Order } from './ordering.ts';
import { Ranked } from './ranked.ts';
import { SlabStore } from './slab-store.ts';

/** More elements than that are kept in slabs; below an eighth of it they are objects again. */
const usualMapMax = 4096;
/** The same once there was a name that a `Map` does not hash. */
const unhashedMapMax = 64;

/** Slabs are laid out anew once they hold less than this part of the most that they have held. */
const shrunkTo = 1 / 64;

/** Approximate memory of an order over a `MapStore`. A `SlabStore` counts its order itself. */
const orderBaseBytes = 1500;
const orderItemBytes = 24;

const hashes = 2 ** 32;

/** If more have changed, all have to be looked at. */
export const changedMax = 5000;

export class Elements {
  readonly #seed: number;
  #mapMax: number;
  #store: ElementStore<unknown> = new MapStore();
  #isInSlabs = false;
  #mostInStore = 0;
  #serials = 0;
  #orders: { [order in Order]?: Ranked } = {};
  /** The same as a list, for what changes all of them. */
  #kept: readonly Ranked[] = [];
  /** What was looked for last: most changes come right behind a look. */
  #lastName: string | undefined;
  #lastItem: unknown;
  /** Each gets the names of the elements that change. */
  #watching: readonly Set<string>[] = [];

  /** `seed`: of the hashes; clients do not know it. */
  constructor(seed = 0, mapMax = usualMapMax) {
    this.#seed = seed;
    this.#mapMax = mapMax;
  }

  get size(): number {
    return this.#store.size;
  }

  /** The memory that they take, roughly. */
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

  /** Returns the value before; undefined: the element is new. */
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

  /** As `set`, for a name that is certainly not there. `serial`: that of one that comes back. */
  add(name: string, value: string, serial: number = this.#serials++): void {
    if (this.#watching.length > 0) this.#note(name);
    if (name.length > hashedCharsMax) this.#mapMax = Math.min(this.#mapMax, unhashedMapMax);
    if (!this.#isInSlabs && this.size >= this.#mapMax) this.#changeStore(true);
    const element = { name, value, hash: hashOf(name, this.#seed), serial };
    const item = this.#store.add(element);
    this.#lastName = undefined;
    for (const order of this.#kept) order.add(item, element);
  }

  /** Returns the value that it had; undefined: there was none. */
  delete(name: string): string | undefined {
    return this.take(name)?.value;
  }

  /** Undoes the last `take`: the element is listed where it was. */
  putBack({ name, value, serial }: Element): void {
    if (this.has(name)) this.set(name, value);
    else this.add(name, value, serial);
  }

  /** As `delete`, but returns the element. */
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
    // Few among many places are hard to draw from, and memory goes only with the slabs.
    const fewest = Math.max(this.#mapMax / 8, Math.floor(this.#mostInStore * shrunkTo));
    if (this.#isInSlabs && this.size < fewest) this.#changeStore(this.size >= this.#mapMax);
    return element;
  }

  /** Adds the names of elements that come, change or go, until there are more than `changedMax`. */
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
   * About so many of them, from this hash on, and the hash to go on from; 0: that was all. One that
   * is there throughout is found once, whatever comes and goes.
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

  /** Valid until the next change. */
  ranked(order: Order): Ranked {
    const known = this.#orders[order];
    if (known !== undefined) return known;
    for (const _ of this.rank(order));
    return this.#orders[order] as Ranked;
  }

  /** Makes an order ahead, in short steps, between which no element may change. */
  *rank(order: Order): Generator<void> {
    this.#orders[order] = yield* Ranked.of(this.#store.ordering(order), this.#store);
    this.#kept = Object.values(this.#orders);
  }

  /**
   * `count` different elements, or all, each as likely as any other. `below(n)`: a random integer
   * of 0..n-1.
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
