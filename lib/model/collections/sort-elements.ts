/**
 * Sorts large collections incrementally. Each element becomes one number that packs the leading
 * bits of its sort prefix (ordering.ts) with its index. These numbers are sorted first, and only
 * ties need full comparisons. In the worst case all elements tie, as with a million members of
 * equal score.
 */
import { mergeSortNumbers } from './merge-sort.ts';
import type { Element, Ordering } from './ordering.ts';

/** Maximum number of elements processed per step. */
const elementsPerStep = 1000;

export interface SortedElements<T> {
  readonly items: readonly T[];
  readonly prefixes: Float64Array;
}

export function* sortElements<T>(
  ordering: Ordering<T>,
  elements: Iterable<T>,
): Generator<void, SortedElements<T>> {
  const items: T[] = [];
  for (const item of elements) {
    items.push(item);
    if (items.length % elementsPerStep === 0) yield;
  }
  const sorter = new Sorter(ordering, items);
  const { length } = items;
  for (let from = 0; from < length; from += elementsPerStep) {
    sorter.readPrefixes(from);
    yield;
  }
  for (let from = 0; from < length; from += elementsPerStep) {
    sorter.packKeys(from);
    yield;
  }
  const keys = yield* mergeSortNumbers(sorter.keys);
  for (let from = 0; from < length; from += elementsPerStep) {
    sorter.applyOrder(keys, from);
    yield;
  }
  for (let from = 0; from < length; ) {
    const to = sorter.sortTies(keys, from);
    from = to > from ? to : yield* sorter.sortLargeTie(keys, from);
    yield;
  }
  return sorter.result;
}

/** Implements each step as an ordinary method, which V8 optimizes better than a generator body. */
class Sorter<T> {
  readonly keys: Float64Array<ArrayBuffer>;
  readonly result: { readonly items: T[]; readonly prefixes: Float64Array };
  readonly #ordering: Ordering<T>;
  readonly #items: readonly T[];
  readonly #prefixes: Float64Array;
  /** A power of two greater than every element index. */
  readonly #indexRange: number;
  #minPrefix = Infinity;
  #maxPrefix = 0;

  constructor(ordering: Ordering<T>, items: readonly T[]) {
    const { length } = items;
    this.#ordering = ordering;
    this.#items = items;
    this.#prefixes = new Float64Array(length);
    this.#indexRange = 2 ** Math.ceil(Math.log2(length + 1));
    this.keys = new Float64Array(length);
    this.result = { items: new Array<T>(length), prefixes: new Float64Array(length) };
  }

  readPrefixes(from: number): void {
    const to = Math.min(from + elementsPerStep, this.#items.length);
    for (let index = from; index < to; index += 1) {
      const prefix = this.#ordering.prefixAt(this.#items[index] as T);
      this.#prefixes[index] = prefix;
      this.#minPrefix = Math.min(this.#minPrefix, prefix);
      this.#maxPrefix = Math.max(this.#maxPrefix, prefix);
    }
  }

  /**
   * Packs prefixes and indexes into sort keys. The narrower the range of prefixes, the more of
   * their bits fit.
   */
  packKeys(from: number): void {
    const to = Math.min(from + elementsPerStep, this.#items.length);
    const range = (this.#maxPrefix - this.#minPrefix) * this.#indexRange;
    const unit = 2 ** Math.max(0, Math.ceil(Math.log2(range)) - 52);
    for (let index = from; index < to; index += 1) {
      const bits = Math.floor(((this.#prefixes[index] as number) - this.#minPrefix) / unit);
      this.keys[index] = bits * this.#indexRange + index;
    }
  }

  applyOrder(keys: Float64Array, from: number): void {
    const { items, prefixes } = this.result;
    const to = Math.min(from + elementsPerStep, keys.length);
    for (let at = from; at < to; at += 1) {
      const key = keys[at] as number;
      const index = key - this.#withoutIndex(key);
      items[at] = this.#items[index] as T;
      prefixes[at] = this.#prefixes[index] as number;
    }
  }

  /**
   * Sorts groups of tied keys by full comparison and returns where the next step starts. Returns
   * `from` if the first group is too large for one step.
   */
  sortTies(keys: Float64Array, from: number): number {
    const end = Math.min(from + elementsPerStep, keys.length);
    let first = from;
    while (first < end) {
      const to = this.#endOfEqual(keys, first, first + elementsPerStep + 1);
      if (to - first > elementsPerStep) return first;
      if (to - first > 1) this.#compare(first, to);
      first = to;
    }
    return first;
  }

  #endOfEqual(keys: Float64Array, from: number, limit: number): number {
    const start = this.#withoutIndex(keys[from] as number);
    const end = Math.min(limit, keys.length);
    let to = from + 1;
    while (to < end && this.#withoutIndex(keys[to] as number) === start) to += 1;
    return to;
  }

  #compare(from: number, to: number): void {
    const { items, prefixes } = this.result;
    const equal = items.slice(from, to).map((item, at) => {
      return { item, prefix: prefixes[from + at] as number, element: this.#ordering.read(item) };
    });
    equal.sort((a, b) => this.#ordering.compare(a.item, b.element));
    for (const [at, { item, prefix }] of equal.entries()) {
      items[from + at] = item;
      prefixes[from + at] = prefix;
    }
  }

  /** Sorts one large group of tied keys over multiple steps. */
  *sortLargeTie(keys: Float64Array, from: number): Generator<void, number> {
    const to = this.#endOfEqual(keys, from, keys.length);
    const items = this.result.items.slice(from, to);
    const prefixes = this.result.prefixes.slice(from, to);
    const elements: Element[] = [];
    for (const item of items) {
      elements.push(this.#ordering.read(item));
      if (elements.length % elementsPerStep === 0) yield;
    }
    const compare = (a: number, b: number): number =>
      this.#ordering.compare(items[a] as T, elements[b] as Element);
    const indexes = yield* mergeSortNumbers(Float64Array.from(items.keys()), compare);
    for (const [at, index] of indexes.entries()) {
      this.result.items[from + at] = items[index] as T;
      this.result.prefixes[from + at] = prefixes[index] as number;
      if (at % elementsPerStep === 0) yield;
    }
    return to;
  }

  #withoutIndex(key: number): number {
    return Math.floor(key / this.#indexRange) * this.#indexRange;
  }
}
