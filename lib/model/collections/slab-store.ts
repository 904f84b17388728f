/**
 * Element storage for large collections, without an object per element. A million elements add no
 * garbage collection work and use less than half the memory, and a lookup costs two cache misses.
 * Each element has a stable integer ID, which sorted indexes use as its handle.
 */
import { OffsetIndex } from '../../base/place-index.ts';
import { consumePrefetched } from '../../base/prefetch.ts';
import { hashOf } from './element-hash.ts';
import type { ElementStore } from './element-store.ts';
import { type Element, firstBitsIn, type Order, type Ordering, prefixes } from './ordering.ts';
import { Slabs } from './slabs.ts';

/** The hash index is sharded by the top bits of the hash, so that no single resize takes long. */
const indexShift = 24;
const indexCount = 2 ** (32 - indexShift);
const indexHashes = 2 ** indexShift;
const firstPairs = 32;
/** Approximate memory per element for its hash index entry, ID and sorted index entry. */
const overheadBytes = 50;
const firstNumbers = 4096;
const nowhere = 2 ** 32 - 1;
const lastBytesMax = 4096;

export class SlabStore implements ElementStore<number> {
  readonly #seed: number;
  readonly #slabs: Slabs;
  readonly #indexes = Array.from({ length: indexCount }, () => new OffsetIndex(firstPairs));
  /** Slab address of each element, indexed by ID. */
  #places = new Uint32Array(firstNumbers);
  /** Number of IDs allocated so far, including freed ones. */
  #numbers = 0;
  readonly #freeNumbers: number[] = [];
  /**
   * Caches the last element read or added, if it is small. A pop removes it next, and a push
   * derives the next position from it.
   */
  #last: Element | undefined;
  #lastNumber = -1;

  /** `seed` is the seed for hashing element names. */
  constructor(seed: number) {
    this.#seed = seed;
    this.#slabs = new Slabs({
      isAt: (number, place) => this.#places[number] === place,
      moved: (number, hash, from, to) => this.#move(number, hash, from, to),
    });
  }

  get size(): number {
    return this.#numbers - this.#freeNumbers.length;
  }

  get bytes(): number {
    return this.#slabs.bytes + this.#numbers * overheadBytes;
  }

  find(name: string): number | undefined {
    if (this.#last?.name === name) return this.#lastNumber;
    const place = this.#placeOf(name);
    return place < 0 ? undefined : this.#slabs.numberAt(place);
  }

  get(name: string): string | undefined {
    const place = this.#placeOf(name);
    return place < 0 ? undefined : this.#slabs.valueAt(place);
  }

  valueOf(number: number): string {
    return this.#slabs.valueAt(this.#places[number] as number);
  }

  read(number: number): Element {
    if (this.#last !== undefined && number === this.#lastNumber) return this.#last;
    return this.#remember(number, this.#slabs.read(this.#places[number] as number));
  }

  #remember(number: number, element: Element): Element {
    this.#last = element.name.length + element.value.length > lastBytesMax ? undefined : element;
    this.#lastNumber = number;
    return element;
  }

  add(element: Element): number {
    const number = this.#freeNumbers.pop() ?? this.#numbers++;
    if (number === this.#places.length) {
      const longer = new Uint32Array(2 * number);
      longer.set(this.#places);
      this.#places = longer;
    }
    const place = this.#slabs.put(number, element);
    this.#places[number] = place;
    this.#indexOf(element.hash).insert(element.hash, place);
    this.#slabs.tidy();
    this.#remember(number, element);
    return number;
  }

  change(number: number, value: string): void {
    this.#last = undefined;
    const place = this.#places[number] as number;
    if (this.#slabs.replaceValue(place, value)) return;
    const element = { ...this.#slabs.read(place), value };
    this.#move(number, element.hash, place, this.#slabs.put(number, element));
    this.#slabs.free(place);
    this.#slabs.tidy();
  }

  remove(number: number): void {
    this.#last = undefined;
    const place = this.#places[number] as number;
    const hash = this.#slabs.hashAt(place);
    const index = this.#indexOf(hash);
    index.removeAt(index.cellOf(hash, place));
    this.#places[number] = nowhere;
    this.#freeNumbers.push(number);
    this.#slabs.free(place);
    this.#slabs.tidy();
  }

  ordering(order: Order): Ordering<number> {
    const placeOf = (number: number): number => this.#places[number] as number;
    const slabs = this.#slabs;
    const compareNames = (number: number, { name }: Element): number =>
      slabs.compare(placeOf(number), 'name', name);
    const common = {
      prefixOf: prefixes[order],
      read: (number: number) => this.read(number),
      hasValue: (number: number, value: string) => slabs.hasValue(placeOf(number), value),
      fetch: (numbers: readonly number[]) => this.#fetch(numbers),
    };
    return {
      ...common,
      prefixAt: (number) => slabs.look(placeOf(number), order, firstBitsIn),
      compare:
        order === 'name'
          ? compareNames
          : (number, element) =>
              slabs.compare(placeOf(number), 'value', element.value) ||
              compareNames(number, element),
    };
  }

  within(from: number, to: number): readonly Element[] {
    const found: Element[] = [];
    for (let at = from >>> indexShift; at < indexCount && at * indexHashes < to; at += 1) {
      for (const place of (this.#indexes[at] as OffsetIndex).inHashRange(from, to)) {
        found.push(this.#slabs.read(place));
      }
    }
    return found;
  }

  sample(count: number, below: (limit: number) => number): readonly Element[] {
    const { size } = this;
    if (count * 2 > size)
      return shuffled([...this], count, below).map((number) => this.read(number));
    const drawn = new Set<number>();
    while (drawn.size < count) {
      const number = below(this.#numbers);
      if (this.#places[number] !== nowhere) drawn.add(number);
    }
    return Array.from(drawn, (number) => this.read(number));
  }

  *[Symbol.iterator](): IterableIterator<number> {
    for (let number = 0; number < this.#numbers; number += 1) {
      if (this.#places[number] !== nowhere) yield number;
    }
  }

  /** Returns the slab address of the named element, or -1 if it does not exist. */
  #placeOf(name: string): number {
    const hash = hashOf(name, this.#seed);
    const index = this.#indexOf(hash);
    for (let cell = index.first(hash); cell >= 0; cell = index.next(cell, hash)) {
      const place = index.offsetAt(cell);
      if (this.#slabs.isNamed(place, name)) return place;
    }
    return -1;
  }

  #indexOf(hash: number): OffsetIndex {
    return this.#indexes[hash >>> indexShift] as OffsetIndex;
  }

  #move(number: number, hash: number, from: number, to: number): void {
    const index = this.#indexOf(hash);
    index.move(index.cellOf(hash, from), to);
    this.#places[number] = to;
  }

  /** Loads the elements into the CPU cache, since adjacent ranks are scattered in memory. */
  #fetch(numbers: readonly number[]): void {
    let sum = 0;
    for (const number of numbers) sum ^= this.#places[number] as number;
    consumePrefetched(sum);
    for (const number of numbers) sum ^= this.#slabs.hashAt(this.#places[number] as number);
    consumePrefetched(sum);
  }
}

/** Returns up to `count` items in uniformly random order (partial Fisher-Yates shuffle). */
function shuffled<T>(all: T[], count: number, below: (limit: number) => number): readonly T[] {
  for (let at = 0; at < Math.min(count, all.length); at += 1) {
    const from = at + below(all.length - at);
    [all[at], all[from]] = [all[from] as T, all[at] as T];
  }
  return all.slice(0, count);
}
