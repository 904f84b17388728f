/**
 * The elements of a large collection, in counted B+trees. The primary tree has all elements, and a
 * second tree sorts some or all of them by value.
 */
import { assert } from '../../base/assert.ts';
import type { ElementPage, ElementStore } from './element-store.ts';
import { CountedTree, type PageSize } from './pages/counted-tree.ts';
import {
  type Element,
  type ElementOrder,
  hashElementName,
  type RankIndex,
  sortPrefix,
} from './pages/ordering.ts';
import type { PageValue, TreeFormat } from './pages/page.ts';
import { Pager } from './pages/pager.ts';
import { emptyTree, type TreeRoot } from './pages/tree-reader.ts';

/** How a collection type arranges its elements. Index pages depend on it. */
export interface ElementLayout {
  readonly primaryOrder: 'name' | 'hash';
  /**
   * Returns what the value order keeps of a value, or undefined if it leaves the element out. A part
   * of the value must lie within its preview.
   */
  sortKeyOf(value: string): string | undefined;
}

export interface PageLimits extends PageSize {
  /** A collection with more elements, or more bytes of names and values, moves to pages. */
  readonly maxSmallElements: number;
  readonly maxSmallBytes: number;
  /** Longer values are left out of pages if they are stored elsewhere. At least `previewBytes`. */
  readonly maxInlineBytes: number;
  /** The memory in which a bulk insert sorts its elements (bulk-insert.ts). */
  readonly maxBulkBytes: number;
}

export const defaultPageLimits: PageLimits = {
  maxSmallElements: 512,
  maxSmallBytes: 64 * 1024,
  maxPageEntries: 128,
  maxPageBytes: 4096,
  maxInlineBytes: 128,
  maxBulkBytes: 96 * 1024 * 1024,
};

export interface PagedStoreOptions {
  readonly layout: ElementLayout;
  readonly limits: PageLimits;
  /** The secret seed for hashing element names. */
  readonly seed: number;
  /** True if the pager's source can return the value of every element. */
  readonly hasStoredValues: boolean;
}

/** Everything besides the pages that is needed to reopen the trees. */
export interface PagedState {
  readonly seed: number;
  readonly primary: TreeRoot;
  readonly byValue: TreeRoot;
  /** Total length of the names and values. */
  readonly textBytes: number;
  /** The approximate size of the pages. */
  readonly storedBytes: number;
}

const emptyState: Omit<PagedState, 'seed'> = {
  primary: emptyTree,
  byValue: emptyTree,
  textBytes: 0,
  storedBytes: 0,
};

const valueFormat: TreeFormat = {
  prefixOf: (_, value) => sortPrefix(value),
  comparesValues: true,
  omits: () => false,
};

function primaryFormat({ layout, limits, seed, hasStoredValues }: PagedStoreOptions): TreeFormat {
  const maxInlineBytes = hasStoredValues ? limits.maxInlineBytes : Number.POSITIVE_INFINITY;
  return {
    prefixOf: layout.primaryOrder === 'name' ? sortPrefix : (name) => hashElementName(name, seed),
    comparesValues: false,
    omits: (value) => value.length > maxInlineBytes && layout.sortKeyOf(value) !== value,
  };
}

export class PagedStore implements ElementStore {
  readonly pager: Pager = new Pager();
  readonly primary: CountedTree;
  textBytes: number;
  readonly byValue: CountedTree;
  readonly layout: ElementLayout;
  readonly #seed: number;

  constructor(options: PagedStoreOptions, state: Omit<PagedState, 'seed'> = emptyState) {
    const { layout, limits } = options;
    this.layout = layout;
    this.#seed = options.seed;
    this.primary = new CountedTree(this.pager, primaryFormat(options), limits, state.primary);
    this.byValue = new CountedTree(this.pager, valueFormat, limits, state.byValue);
    this.textBytes = state.textBytes;
    this.pager.storedBytes = state.storedBytes;
  }

  get size(): number {
    return this.primary.size;
  }

  get expiring(): RankIndex | undefined {
    return this.byValue.size === 0 ? undefined : this.byValue;
  }

  get state(): PagedState {
    const rootOf = ({ root, size }: TreeRoot): TreeRoot => ({ root, size });
    const {
      pager: { storedBytes },
      primary,
      textBytes,
    } = this;
    return {
      seed: this.#seed,
      primary: rootOf(primary),
      byValue: rootOf(this.byValue),
      textBytes,
      storedBytes,
    };
  }

  has(name: string): boolean {
    return this.primary.find(name) !== undefined;
  }

  get(name: string): string | undefined {
    return this.#resolve(name, this.primary.find(name));
  }

  put(name: string, value: string): void {
    this.#put(name, value);
  }

  set(name: string, value: string): string | undefined {
    return this.#resolve(name, this.#put(name, value));
  }

  remove(name: string): void {
    this.#remove(name);
  }

  take(name: string): Element | undefined {
    const value = this.#resolve(name, this.#remove(name));
    return value === undefined ? undefined : { name, value };
  }

  /** Like `put`, but leaves it to the caller to fill `byValue`. Returns true if the name existed. */
  putPrimary(name: string, value: string): boolean {
    return this.#putPrimary(name, value) !== undefined;
  }

  #put(name: string, value: string): PageValue | undefined {
    const before = this.#putPrimary(name, value);
    if (before === value) return before;
    const sortKey = this.layout.sortKeyOf(value);
    if (sortKey !== undefined) this.byValue.put(name, sortKey);
    return before;
  }

  #putPrimary(name: string, value: string): PageValue | undefined {
    const before = this.primary.put(name, value);
    if (before === value) return before;
    if (before !== undefined) this.#onRemoved(name, before);
    this.textBytes += name.length + value.length;
    return before;
  }

  #remove(name: string): PageValue | undefined {
    const before = this.primary.remove(name);
    if (before !== undefined) this.#onRemoved(name, before);
    return before;
  }

  #onRemoved(name: string, value: PageValue): void {
    this.textBytes -= name.length + value.length;
    const sortKey = this.layout.sortKeyOf(typeof value === 'string' ? value : value.preview);
    if (sortKey !== undefined) this.byValue.remove(name, sortKey);
  }

  #resolve(name: string, value: PageValue | undefined): string | undefined {
    return value === undefined ? undefined : this.primary.resolve(name, value);
  }

  ranked(order: ElementOrder): RankIndex {
    if (order === 'value') return this.byValue;
    assert(this.layout.primaryOrder === 'name', 'this type of collection has no name order');
    return this.primary;
  }

  /** A page never ends between names with the same hash. */
  page(from: number, count: number): ElementPage {
    const { primary } = this;
    assert(this.layout.primaryOrder === 'hash', 'this type of collection has no hash order');
    const first = primary.rankOfKey(from, '', '');
    const last = primary.nameAt(first + count - 1);
    const next = last === undefined ? 0 : primary.format.prefixOf(last, '') + 1;
    const end = last === undefined ? this.size : primary.rankOfKey(next, '', '');
    return { next: end < this.size ? next : 0, page: primary.slice(first, end) };
  }

  [Symbol.iterator](): IterableIterator<Element> {
    return this.primary.range();
  }
}
