/**
 * The elements of one key: hash fields, set members, list items and so on. Names and values are
 * latin1 strings, so they compare in byte order.
 *
 * A small collection is wholly in memory and iterates in insertion order, as in Redis. Once it
 * outgrows its limits it moves to pages, and any access may then throw `notLoaded`.
 */

import { notLoaded } from '../../base/errors.ts';
import type { ElementPage } from './element-store.ts';
import { expiryHeaderOf } from './hash-fields.ts';
import {
  defaultPageLimits,
  type ElementLayout,
  type PagedState,
  PagedStore,
  type PagedStoreOptions,
  type PageLimits,
} from './paged-store.ts';
import type { Element, ElementOrder, RankIndex } from './pages/ordering.ts';
import { SmallStore } from './small-store.ts';

/**
 * Maximum number of changed names that a watcher tracks. Beyond this, it must examine every
 * element.
 */
export const maxTrackedChanges = 5000;

export const unorderedLayout: ElementLayout = {
  primaryOrder: 'hash',
  sortKeyOf: () => undefined,
};

export const hashLayout: ElementLayout = { primaryOrder: 'hash', sortKeyOf: expiryHeaderOf };

const pagedOverheadBytes = 2000;
const noWatchers: readonly Set<string>[] = [];

export class Elements {
  readonly #layout: ElementLayout;
  readonly #seed: number;
  readonly limits: PageLimits;
  readonly #hasStoredValues: boolean;
  #store: SmallStore | PagedStore;
  /** Sets that collect the names of changed elements; see `watch`. */
  #watchers: readonly Set<string>[] = noWatchers;

  /** See `PagedStoreOptions`. With `state`, the elements are in existing pages. */
  constructor(
    layout: ElementLayout = unorderedLayout,
    seed = 0,
    limits: PageLimits = defaultPageLimits,
    hasStoredValues = false,
    state?: PagedState,
  ) {
    this.#layout = layout;
    this.#seed = seed;
    this.limits = limits;
    this.#hasStoredValues = hasStoredValues;
    this.#store = state ? new PagedStore(this.#pagedOptions(), state) : new SmallStore(seed);
  }

  get size(): number {
    return this.#store.size;
  }

  /** Undefined while the collection is small. */
  get paged(): PagedStore | undefined {
    return this.#store instanceof PagedStore ? this.#store : undefined;
  }

  /** Approximate memory usage, apart from the pages that the page cache accounts for. */
  get bytes(): number {
    const store = this.#store;
    if (store instanceof SmallStore) return store.bytes;
    return pagedOverheadBytes + (store.pager.isAttached ? 0 : store.pager.unwrittenBytes);
  }

  /** Total length of the names and values. */
  get textBytes(): number {
    return this.#store.textBytes;
  }

  /** An index that contains all elements, in any order. */
  get primary(): RankIndex {
    return this.#store.primary;
  }

  /** See `ElementStore.expiring`. Values may be truncated to their expiry headers. */
  get expiring(): RankIndex | undefined {
    return this.#store.expiring;
  }

  get isWatched(): boolean {
    return this.#watchers.length > 0;
  }

  /** True if one more element of this size would not move the collection to pages. */
  staysSmallWith(bytes: number): boolean {
    const { maxSmallBytes, maxSmallElements } = this.limits;
    const { size, textBytes } = this.#store;
    return (
      this.paged === undefined && size < maxSmallElements && textBytes + bytes <= maxSmallBytes
    );
  }

  has(name: string): boolean {
    return this.#store.has(name);
  }

  get(name: string): string | undefined {
    return this.#store.get(name);
  }

  /** Sets an element and returns its previous value, or undefined if it is new. */
  set(name: string, value: string): string | undefined {
    const before = this.#store.set(name, value);
    if (before !== value) this.#onChange(name);
    return before;
  }

  /** Like `set`, but does not read the previous value. */
  put(name: string, value: string, serial?: number): void {
    this.#store.put(name, value, serial);
    this.#onChange(name);
  }

  /** Removes and returns an element. */
  take(name: string): Element | undefined {
    const element = this.#store.take(name);
    if (element !== undefined) this.#onChange(name);
    return element;
  }

  /** Like `take`, but does not read the value. */
  remove(name: string): void {
    this.#store.remove(name);
    this.#onChange(name);
  }

  /**
   * Undoes a change. Pass the `serial` of a removed element to restore its position in iteration
   * order. If a page is unavailable, the pager is closed, so nothing can see the change.
   */
  restore(name: string, value: string | undefined, serial?: number): void {
    try {
      if (value === undefined) this.remove(name);
      else this.put(name, value, serial);
    } catch (error) {
      if (error !== notLoaded) throw error;
    }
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

  #onChange(name: string): void {
    for (const changed of this.#watchers) {
      changed.add(name);
      if (changed.size > maxTrackedChanges) this.unwatch(changed);
    }
    const store = this.#store;
    const { maxSmallBytes, maxSmallElements } = this.limits;
    const isSmall = store instanceof SmallStore;
    if (!isSmall || (store.size <= maxSmallElements && store.textBytes <= maxSmallBytes)) return;
    this.#store = new PagedStore(this.#pagedOptions());
    for (const element of store) this.#store.put(element.name, element.value);
  }

  #pagedOptions(): PagedStoreOptions {
    const hasStoredValues = this.#hasStoredValues;
    return { layout: this.#layout, limits: this.limits, seed: this.#seed, hasStoredValues };
  }

  /**
   * Returns about `count` elements starting at the hash cursor `from`. An element that exists for
   * the whole scan is returned exactly once, regardless of other changes.
   */
  page(from: number, count: number): ElementPage {
    return this.#store.page(from, count);
  }

  /** In a large collection, the value order has only the elements that the layout selects. */
  ranked(order: ElementOrder): RankIndex {
    return this.#store.ranked(order);
  }

  /**
   * Returns up to `count` distinct elements, chosen uniformly at random. `randomBelow` must return
   * a random integer in [0, limit).
   */
  sample(count: number, randomBelow: (limit: number) => number): readonly Element[] {
    const { primary, size } = this.#store;
    // A partial Fisher-Yates shuffle of the ranks, which stores only those that have moved.
    const moved = new Map<number, number>();
    const sample: Element[] = [];
    for (let drawn = 0; drawn < Math.min(count, size); drawn += 1) {
      const at = drawn + randomBelow(size - drawn);
      sample.push(primary.at(moved.get(at) ?? at) as Element);
      moved.set(at, moved.get(drawn) ?? drawn);
    }
    return sample;
  }

  [Symbol.iterator](): IterableIterator<Element> {
    return this.#store[Symbol.iterator]();
  }
}
