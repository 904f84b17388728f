/**
 * A sorted index of elements with access by rank, stored as a list of short sorted runs. A lookup
 * is a binary search, and an insert or delete shifts a few dozen neighbours, so a million elements
 * cost little more per operation than a thousand. To avoid cache misses, searches compare
 * contiguous numeric prefixes (ordering.ts).
 */

import { assert } from '../../base/assert.ts';
import { consumePrefetched } from '../../base/prefetch.ts';
import { FenwickTree } from './fenwick-tree.ts';
import type { Element, Ordering } from './ordering.ts';
import { type SortedElements, sortElements } from './sort-elements.ts';

/** Number of contiguous array entries reserved for each run. A full run is split. */
const runCapacity = 128;
/** Number of elements per run after a bulk load. */
const bulkRunLength = 96;
/** The index is compacted when it has roughly more than this many array entries per element. */
const maxEntriesPerElement = 8;
const doublesPerCacheLine = 8;

/** Number of elements prefetched at a time during a range read. */
const pageSize = 32;

/** A run's reserved space begins at offset `start`; its elements occupy [from, to). */
interface Run {
  readonly start: number;
  from: number;
  to: number;
}

/** `T` is the element store's handle type. */
export class RankIndex<T = unknown> {
  readonly #ordering: Ordering<T>;
  /** The elements of all runs, indexed by offset. */
  #items: (T | undefined)[] = [];
  /** The sort prefix of each entry in `#items`. */
  #prefixes: number[] = [];
  #runs: Run[] = [];
  /** The prefix of the last element of each run. */
  #ends: number[] = [];
  /** Start offsets of removed runs, available for reuse. */
  #free: number[] = [];
  /** Prefix sums of the run lengths. Rebuilt lazily after a run is added or removed. */
  #totals: FenwickTree | undefined;
  #size = 0;
  /** Called before an element is inserted. The callback must not read or modify this index. */
  onAdd: ((element: Element) => void) | undefined;

  constructor(ordering: Ordering<T>) {
    this.#ordering = ordering;
  }

  /** Builds an index incrementally. The items must not change until the generator finishes. */
  static *build<T>(ordering: Ordering<T>, items: Iterable<T>): Generator<void, RankIndex<T>> {
    const ranked = new RankIndex(ordering);
    yield* ranked.#rebuild(yield* sortElements(ordering, items));
    return ranked;
  }

  get size(): number {
    return this.#size;
  }

  /** Inserts `item`, the handle of `element`. */
  add(item: T, element: Element): void {
    this.onAdd?.(element);
    const prefix = this.#ordering.prefixOf(element);
    const last = this.#runs.at(-1) ?? this.#addRun(0, 0);
    const first = this.#runs[0] as Run;
    // Fast path for queues: an insert at either end needs no search.
    if (this.#size === 0 || this.#isBefore(last.to - 1, element, prefix)) {
      this.#addAt(this.#runs.length - 1, last.to, item, prefix);
    } else if (!this.#isBefore(first.from, element, prefix)) {
      if (first.from === first.start) this.#makeRoomAtFront(first);
      this.#addAt(0, first.from, item, prefix);
    } else {
      const at = this.#findRun(element, prefix);
      this.#addAt(at, this.#findInRun(this.#runs[at] as Run, element, prefix), item, prefix);
    }
  }

  /** Moves a run up by as much as its length, so that further inserts at its front shift nothing. */
  #makeRoomAtFront(run: Run): void {
    const { from, to } = run;
    const gap = Math.min(to - from, run.start + runCapacity - to);
    if (gap === 0) return;
    for (let at = to - 1; at >= from; at -= 1) {
      this.#put(at + gap, this.#items[at] as T, this.#prefixes[at] as number);
      this.#items[at] = undefined;
    }
    run.from += gap;
    run.to += gap;
  }

  #addAt(at: number, offset: number, item: T, prefix: number): void {
    const { from, to } = this.#runs[at] as Run;
    this.#size += 1;
    if (to - from < runCapacity) this.#insert(at, offset, item, prefix);
    else this.#insert(...this.#split(at, offset), item, prefix);
  }

  /**
   * Removes an item that must be in the index. `element` must have the sort key that it was added
   * with.
   */
  remove(item: T, element: Element): void {
    const first = this.#offsetOfRank(0);
    const last = this.#offsetOfRank(this.#size - 1);
    if (this.#items[first] === item) this.#removeAt(0, first);
    else if (this.#items[last] === item) this.#removeAt(this.#runs.length - 1, last);
    else {
      const prefix = this.#ordering.prefixOf(element);
      const at = this.#findRun(element, prefix);
      const run = this.#runs[at];
      const offset = run === undefined ? -1 : this.#findInRun(run, element, prefix);
      assert(
        this.#items[offset] === item,
        'element is missing from its position in the sorted index',
      );
      this.#removeAt(at, offset);
    }
  }

  #removeAt(at: number, offset: number): void {
    const run = this.#runs[at] as Run;
    this.#size -= 1;
    if (offset - run.from < run.to - 1 - offset) {
      this.#shift(run.from, offset, 1);
      this.#items[run.from] = undefined;
      run.from += 1;
    } else {
      this.#shift(offset + 1, run.to, -1);
      run.to -= 1;
      this.#items[run.to] = undefined;
    }
    if (run.from === run.to) this.#removeRun(at, run);
    else {
      this.#ends[at] = this.#prefixes[run.to - 1] as number;
      this.#totals?.add(at, -1);
    }
    if (this.#items.length > maxEntriesPerElement * (this.#size + runCapacity)) {
      const items = this.#runs.flatMap(({ from, to }) => this.#itemsAt(from, to));
      const prefixes = Float64Array.from(items, (entry) => this.#ordering.prefixAt(entry));
      for (const _ of this.#rebuild({ items, prefixes }));
    }
  }

  /** Returns the element at `rank`, or undefined if the rank is out of range. */
  at(rank: number): Element | undefined {
    if (rank < 0 || rank >= this.#size) return undefined;
    return this.#ordering.read(this.#items[this.#offsetOfRank(rank)] as T);
  }

  #offsetOfRank(rank: number): number {
    if (rank === 0) return (this.#runs[0] as Run).from;
    if (rank === this.#size - 1) return (this.#runs.at(-1) as Run).to - 1;
    const at = this.#ranks().indexOfRank(rank);
    return (this.#runs[at] as Run).from + rank - this.#ranks().sumBefore(at);
  }

  /** Returns the number of elements that sort before `element`, which need not be in the index. */
  rankOf(element: Element): number {
    const prefix = this.#ordering.prefixOf(element);
    const at = this.#findRun(element, prefix);
    const run = this.#runs[at];
    if (run === undefined) return this.#size;
    return this.#ranks().sumBefore(at) + this.#findInRun(run, element, prefix) - run.from;
  }

  /** Yields the elements with ranks in [from, to), in descending order if `reverse` is set. */
  *range(from = 0, to = this.#size, reverse = false): Generator<Element> {
    for (const page of this.#pages(from, to, reverse)) yield* page;
  }

  /**
   * Yields the ranks of the elements equal to `value` among the first `count` elements, or the last
   * `count` if `reverse` is set.
   */
  *ranksOf(value: string, reverse = false, count = this.#size): Generator<number> {
    const runs = this.#runs;
    let visited = 0;
    for (let at = 0; at < runs.length && visited < count; at += 1) {
      const { from, to } = runs[reverse ? runs.length - 1 - at : at] as Run;
      for (let step = 0; step < to - from && visited < count; step += 1, visited += 1) {
        const item = this.#items[reverse ? to - 1 - step : from + step] as T;
        if (this.#ordering.hasValue(item, value))
          yield reverse ? this.#size - 1 - visited : visited;
      }
    }
  }

  /** Like `range`, but returns an array. */
  slice(from: number, to: number, reverse = false): readonly Element[] {
    const only = to - from === 1 ? this.at(from) : undefined;
    if (only !== undefined) return [only];
    const elements: Element[] = [];
    for (const page of this.#pages(from, to, reverse)) {
      for (const element of page) elements.push(element);
    }
    return elements;
  }

  *#pages(from: number, to: number, reverse: boolean): Generator<readonly Element[]> {
    const first = Math.max(from, 0);
    const last = Math.min(to, this.#size) - 1;
    if (first > last) return;
    let at = this.#ranks().indexOfRank(reverse ? last : first);
    let run = this.#runs[at] as Run;
    let offset = run.from + (reverse ? last : first) - this.#ranks().sumBefore(at);
    let remaining = last - first + 1;
    for (;;) {
      const count = Math.min(
        remaining,
        pageSize,
        reverse ? offset + 1 - run.from : run.to - offset,
      );
      const start = reverse ? offset + 1 - count : offset;
      const page = this.#read(start, start + count);
      yield reverse ? page.reverse() : page;
      remaining -= count;
      if (remaining === 0) return;
      offset += reverse ? -count : count;
      if (offset >= run.from && offset < run.to) continue;
      at += reverse ? -1 : 1;
      run = this.#runs[at] as Run;
      offset = reverse ? run.to - 1 : run.from;
    }
  }

  #ranks(): FenwickTree {
    this.#totals ??= new FenwickTree(this.#runs.map(({ from, to }) => to - from));
    return this.#totals;
  }

  #read(from: number, to: number): Element[] {
    const items = this.#itemsAt(from, to);
    this.#ordering.prefetch(items);
    return items.map((item) => this.#ordering.read(item));
  }

  #itemsAt(from: number, to: number): T[] {
    return this.#items.slice(from, to) as T[];
  }

  /** Rebuilds the index from sorted items. */
  *#rebuild({ items, prefixes }: SortedElements<T>): Generator<void> {
    this.#items = [];
    this.#prefixes = [];
    this.#runs = [];
    this.#ends = [];
    this.#free = [];
    this.#size = items.length;
    for (let first = 0; first < items.length; first += bulkRunLength) {
      const at = this.#runs.length;
      const run = this.#addRun(at, 0);
      const end = Math.min(first + bulkRunLength, items.length);
      for (let from = first; from < end; from += 1, run.to += 1) {
        this.#put(run.to, items[from] as T, prefixes[from] as number);
      }
      this.#ends[at] = this.#prefixes[run.to - 1] as number;
      yield;
    }
  }

  /** True if the item at `offset` sorts before `element`. */
  #isBefore(offset: number, element: Element, prefix: number): boolean {
    const found = this.#prefixes[offset] as number;
    if (found !== prefix) return found < prefix;
    return this.#ordering.compare(this.#items[offset] as T, element) < 0;
  }

  /** Returns the index of the first run whose last item does not sort before `element`. */
  #findRun(element: Element, prefix: number): number {
    return lowerBound(this.#ends, 0, this.#ends.length, prefix, (at) => {
      const last = this.#items[(this.#runs[at] as Run).to - 1] as T;
      return this.#ordering.compare(last, element) < 0;
    });
  }

  /**
   * Returns the first offset in the run whose item does not sort before `element`, or `to` if there
   * is none.
   */
  #findInRun({ from, to }: Run, element: Element, prefix: number): number {
    const prefixes = this.#prefixes;
    // Prefetch the whole run, so that the binary search does not miss the cache at every step.
    let sum = 0;
    for (let at = from; at < to; at += doublesPerCacheLine) sum += prefixes[at] as number;
    consumePrefetched(sum);
    return lowerBound(prefixes, from, to, prefix, (at) => {
      return this.#ordering.compare(this.#items[at] as T, element) < 0;
    });
  }

  /** Inserts an item before `offset` in a run that is not full. */
  #insert(at: number, offset: number, item: T, prefix: number): void {
    const run = this.#runs[at] as Run;
    const isFullAtEnd = run.to === run.start + runCapacity;
    if (isFullAtEnd || (run.from > run.start && offset - run.from < run.to - offset)) {
      this.#shift(run.from, offset, -1);
      run.from -= 1;
      this.#put(offset - 1, item, prefix);
    } else {
      this.#shift(offset, run.to, 1);
      run.to += 1;
      this.#put(offset, item, prefix);
    }
    this.#ends[at] = this.#prefixes[run.to - 1] as number;
    this.#totals?.add(at, 1);
  }

  /** Splits a full run. Returns the run index and offset of the insertion point after the split. */
  #split(at: number, offset: number): [at: number, place: number] {
    const run = this.#runs[at] as Run;
    // Inserts at either end tend to be sequential, so leave the run full and start a new one.
    if (at === this.#runs.length - 1 && offset === run.to) {
      return [at + 1, this.#addRun(at + 1, 0).to];
    }
    if (at === 0 && offset === run.from) return [at, this.#addRun(at, runCapacity).to];
    const next = this.#addRun(at + 1, 0);
    const cut = run.from + runCapacity / 2;
    for (let from = cut; from < run.to; from += 1) {
      this.#put(next.to, this.#items[from] as T, this.#prefixes[from] as number);
      this.#items[from] = undefined;
      next.to += 1;
    }
    run.to = cut;
    this.#ends[at] = this.#prefixes[cut - 1] as number;
    this.#ends[at + 1] = this.#prefixes[next.to - 1] as number;
    return offset <= cut ? [at, offset] : [at + 1, next.from + offset - cut];
  }

  /** Inserts an empty run at index `at`. It grows from `offset` within its reserved space. */
  #addRun(at: number, offset: number): Run {
    const start = this.#free.pop() ?? this.#runs.length * runCapacity;
    const run = { start, from: start + offset, to: start + offset };
    this.#runs.splice(at, 0, run);
    this.#ends.splice(at, 0, 0);
    this.#totals = undefined;
    return run;
  }

  #removeRun(at: number, { start }: Run): void {
    this.#runs.splice(at, 1);
    this.#ends.splice(at, 1);
    this.#free.push(start);
    this.#totals = undefined;
  }

  /** Shifts the items in [from, to) by one position. */
  #shift(from: number, to: number, by: 1 | -1): void {
    if (from === to) return;
    const items = this.#items;
    const prefixes = this.#prefixes;
    const first = by > 0 ? to : from - 1;
    for (let count = to - from, at = first; count > 0; count -= 1, at -= by) {
      items[at] = items[at - by];
      prefixes[at] = prefixes[at - by] as number;
    }
  }

  #put(offset: number, item: T, prefix: number): void {
    this.#items[offset] = item;
    this.#prefixes[offset] = prefix;
  }
}

/**
 * Returns the first index in [first, end) that does not sort before `prefix`. `isBefore` breaks
 * ties between equal prefixes.
 */
function lowerBound(
  prefixes: ArrayLike<number>,
  first: number,
  end: number,
  prefix: number,
  isBefore: (at: number) => boolean,
): number {
  let from = first;
  let to = end;
  while (from < to) {
    const middle = (from + to) >>> 1;
    const found = prefixes[middle] as number;
    if (found < prefix || (found === prefix && isBefore(middle))) from = middle + 1;
    else to = middle;
  }
  return from;
}
