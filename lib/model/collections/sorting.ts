/**
 * Sorts large collections incrementally. Each element becomes one number that packs the leading
 * bits of its sort prefix (ordering.ts) with its index. These numbers are sorted first, and only
 * ties need full comparisons. In the worst case all elements tie, as with a million members of
 * equal score.
 */
import { sortedNumbers } from './merge-sort.ts';
import type { Element, Ordering } from './ordering.ts';

/** Maximum number of elements processed per step. */
const stepElements = 1000;

export interface Sorted<T> {
  readonly items: readonly T[];
  readonly prefixes: Float64Array;
}

export function* sorted<T>(
  ordering: Ordering<T>,
  elements: Iterable<T>,
): Generator<void, Sorted<T>> {
  const items: T[] = [];
  for (const item of elements) {
    items.push(item);
    if (items.length % stepElements === 0) yield;
  }
  const sorting = new Sorting(ordering, items);
  const { length } = items;
  for (let from = 0; from < length; from += stepElements) {
    sorting.readFrom(from);
    yield;
  }
  for (let from = 0; from < length; from += stepElements) {
    sorting.numberFrom(from);
    yield;
  }
  const keys = yield* sortedNumbers(sorting.keys);
  for (let from = 0; from < length; from += stepElements) {
    sorting.takeFrom(keys, from);
    yield;
  }
  for (let from = 0; from < length; ) {
    const to = sorting.compareFrom(keys, from);
    from = to > from ? to : yield* sorting.compareMany(keys, from);
    yield;
  }
  return sorting.done;
}

/** Implements each step as an ordinary method, which V8 optimizes better than a generator body. */
class Sorting<T> {
  readonly keys: Float64Array<ArrayBuffer>;
  readonly done: { readonly items: T[]; readonly prefixes: Float64Array };
  readonly #ordering: Ordering<T>;
  readonly #items: readonly T[];
  readonly #prefixes: Float64Array;
  /** A power of two greater than every element index. */
  readonly #places: number;
  #least = Infinity;
  #most = 0;

  constructor(ordering: Ordering<T>, items: readonly T[]) {
    const { length } = items;
    this.#ordering = ordering;
    this.#items = items;
    this.#prefixes = new Float64Array(length);
    this.#places = 2 ** Math.ceil(Math.log2(length + 1));
    this.keys = new Float64Array(length);
    this.done = { items: new Array<T>(length), prefixes: new Float64Array(length) };
  }

  readFrom(from: number): void {
    const to = Math.min(from + stepElements, this.#items.length);
    for (let place = from; place < to; place += 1) {
      const prefix = this.#ordering.prefixAt(this.#items[place] as T);
      this.#prefixes[place] = prefix;
      this.#least = Math.min(this.#least, prefix);
      this.#most = Math.max(this.#most, prefix);
    }
  }

  /**
   * Packs prefixes and indexes into sort keys. The narrower the range of prefixes, the more of
   * their bits fit.
   */
  numberFrom(from: number): void {
    const to = Math.min(from + stepElements, this.#items.length);
    const range = (this.#most - this.#least) * this.#places;
    const unit = 2 ** Math.max(0, Math.ceil(Math.log2(range)) - 52);
    for (let place = from; place < to; place += 1) {
      const bits = Math.floor(((this.#prefixes[place] as number) - this.#least) / unit);
      this.keys[place] = bits * this.#places + place;
    }
  }

  takeFrom(keys: Float64Array, from: number): void {
    const { items, prefixes } = this.done;
    const to = Math.min(from + stepElements, keys.length);
    for (let at = from; at < to; at += 1) {
      const key = keys[at] as number;
      const place = key - this.#startOf(key);
      items[at] = this.#items[place] as T;
      prefixes[at] = this.#prefixes[place] as number;
    }
  }

  /**
   * Sorts groups of tied keys by full comparison and returns where the next step starts. Returns
   * `from` if the first group is too large for one step.
   */
  compareFrom(keys: Float64Array, from: number): number {
    const end = Math.min(from + stepElements, keys.length);
    let first = from;
    while (first < end) {
      const to = this.#endOfEqual(keys, first, first + stepElements + 1);
      if (to - first > stepElements) return first;
      if (to - first > 1) this.#compare(first, to);
      first = to;
    }
    return first;
  }

  #endOfEqual(keys: Float64Array, from: number, most: number): number {
    const start = this.#startOf(keys[from] as number);
    const end = Math.min(most, keys.length);
    let to = from + 1;
    while (to < end && this.#startOf(keys[to] as number) === start) to += 1;
    return to;
  }

  #compare(from: number, to: number): void {
    const { items, prefixes } = this.done;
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
  *compareMany(keys: Float64Array, from: number): Generator<void, number> {
    const to = this.#endOfEqual(keys, from, keys.length);
    const items = this.done.items.slice(from, to);
    const prefixes = this.done.prefixes.slice(from, to);
    const elements: Element[] = [];
    for (const item of items) {
      elements.push(this.#ordering.read(item));
      if (elements.length % stepElements === 0) yield;
    }
    const compare = (a: number, b: number): number =>
      this.#ordering.compare(items[a] as T, elements[b] as Element);
    const places = yield* sortedNumbers(Float64Array.from(items.keys()), compare);
    for (const [at, place] of places.entries()) {
      this.done.items[from + at] = items[place] as T;
      this.done.prefixes[from + at] = prefixes[place] as number;
      if (at % stepElements === 0) yield;
    }
    return to;
  }

  #startOf(key: number): number {
    return Math.floor(key / this.#places) * this.#places;
  }
}
