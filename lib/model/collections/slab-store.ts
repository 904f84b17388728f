/**
 * Element storage for large collections, without an object per element. A million elements add no
 * garbage collection work and use less than half the memory, and a lookup costs two cache misses.
 * Each element has a stable integer ID, which sorted indexes use as its handle.
 */
import { OffsetIndex } from '../../base/offset-index.ts';
import { consumePrefetched } from '../../base/prefetch.ts';
import { hashElementName } from './element-hash.ts';
import type { ElementStore } from './element-store.ts';
import {
  type Element,
  type ElementOrder,
  type Ordering,
  sortPrefixByOrder,
  sortPrefixOfBytes,
} from './ordering.ts';
import { SlabAllocator } from './slabs.ts';

/** The hash index is sharded by the top bits of the hash, so that no single resize takes long. */
const indexShift = 24;
const indexCount = 2 ** (32 - indexShift);
const indexHashes = 2 ** indexShift;
const initialIndexCapacity = 32;
/** Approximate memory per element for its hash index entry, ID and sorted index entry. */
const overheadBytes = 50;
const initialIdCapacity = 4096;
const noAddress = 2 ** 32 - 1;
const maxCachedBytes = 4096;

export class SlabStore implements ElementStore<number> {
  readonly #seed: number;
  readonly #slabs: SlabAllocator;
  readonly #indexes = Array.from(
    { length: indexCount },
    () => new OffsetIndex(initialIndexCapacity),
  );
  /** Slab address of each element, indexed by ID. */
  #addresses = new Uint32Array(initialIdCapacity);
  /** Number of IDs allocated so far, including freed ones. */
  #idCount = 0;
  readonly #freeIds: number[] = [];
  /**
   * Caches the last element read or added, if it is small. A pop removes it next, and a push
   * derives the next position from it.
   */
  #last: Element | undefined;
  #lastId = -1;

  /** `seed` is the seed for hashing element names. */
  constructor(seed: number) {
    this.#seed = seed;
    this.#slabs = new SlabAllocator({
      isAt: (id, address) => this.#addresses[id] === address,
      onMove: (id, hash, from, to) => this.#move(id, hash, from, to),
    });
  }

  get size(): number {
    return this.#idCount - this.#freeIds.length;
  }

  get bytes(): number {
    return this.#slabs.bytes + this.#idCount * overheadBytes;
  }

  find(name: string): number | undefined {
    if (this.#last?.name === name) return this.#lastId;
    const address = this.#findAddress(name);
    return address < 0 ? undefined : this.#slabs.idAt(address);
  }

  get(name: string): string | undefined {
    const address = this.#findAddress(name);
    return address < 0 ? undefined : this.#slabs.valueAt(address);
  }

  valueOf(id: number): string {
    return this.#slabs.valueAt(this.#addresses[id] as number);
  }

  read(id: number): Element {
    if (this.#last !== undefined && id === this.#lastId) return this.#last;
    return this.#cacheLast(id, this.#slabs.read(this.#addresses[id] as number));
  }

  #cacheLast(id: number, element: Element): Element {
    this.#last = element.name.length + element.value.length > maxCachedBytes ? undefined : element;
    this.#lastId = id;
    return element;
  }

  add(element: Element): number {
    const id = this.#freeIds.pop() ?? this.#idCount++;
    if (id === this.#addresses.length) {
      const longer = new Uint32Array(2 * id);
      longer.set(this.#addresses);
      this.#addresses = longer;
    }
    const address = this.#slabs.put(id, element);
    this.#addresses[id] = address;
    this.#indexOf(element.hash).insert(element.hash >>> 0, address);
    this.#slabs.compact();
    this.#cacheLast(id, element);
    return id;
  }

  update(id: number, value: string): void {
    this.#last = undefined;
    const address = this.#addresses[id] as number;
    if (this.#slabs.replaceValue(address, value)) return;
    const element = { ...this.#slabs.read(address), value };
    this.#move(id, element.hash >>> 0, address, this.#slabs.put(id, element));
    this.#slabs.free(address);
    this.#slabs.compact();
  }

  remove(id: number): void {
    this.#last = undefined;
    const address = this.#addresses[id] as number;
    const hash = this.#slabs.hashAt(address);
    const index = this.#indexOf(hash);
    index.removeAt(index.cellOf(hash, address));
    this.#addresses[id] = noAddress;
    this.#freeIds.push(id);
    this.#slabs.free(address);
    this.#slabs.compact();
  }

  ordering(order: ElementOrder): Ordering<number> {
    const addressOf = (id: number): number => this.#addresses[id] as number;
    const slabs = this.#slabs;
    const compareNames = (id: number, { name }: Element): number =>
      slabs.compare(addressOf(id), 'name', name);
    const common = {
      prefixOf: sortPrefixByOrder[order],
      read: (id: number) => this.read(id),
      hasValue: (id: number, value: string) => slabs.hasValue(addressOf(id), value),
      prefetch: (ids: readonly number[]) => this.#prefetch(ids),
    };
    return {
      ...common,
      prefixAt: (id) => slabs.withBytes(addressOf(id), order, sortPrefixOfBytes),
      compare:
        order === 'name'
          ? compareNames
          : (id, element) =>
              slabs.compare(addressOf(id), 'value', element.value) || compareNames(id, element),
    };
  }

  inHashRange(from: number, to: number): readonly Element[] {
    const found: Element[] = [];
    for (let at = from >>> indexShift; at < indexCount && at * indexHashes < to; at += 1) {
      for (const address of (this.#indexes[at] as OffsetIndex).inHashRange(from, to)) {
        found.push(this.#slabs.read(address));
      }
    }
    return found;
  }

  sample(count: number, randomBelow: (limit: number) => number): readonly Element[] {
    const { size } = this;
    if (count * 2 > size)
      return partialShuffle([...this], count, randomBelow).map((id) => this.read(id));
    const drawn = new Set<number>();
    while (drawn.size < count) {
      const id = randomBelow(this.#idCount);
      if (this.#addresses[id] !== noAddress) drawn.add(id);
    }
    return Array.from(drawn, (id) => this.read(id));
  }

  *[Symbol.iterator](): IterableIterator<number> {
    for (let id = 0; id < this.#idCount; id += 1) {
      if (this.#addresses[id] !== noAddress) yield id;
    }
  }

  /** Returns the slab address of the named element, or -1 if it does not exist. */
  #findAddress(name: string): number {
    const hash = hashElementName(name, this.#seed);
    const index = this.#indexOf(hash);
    for (let cell = index.first(hash); cell >= 0; cell = index.next(cell, hash)) {
      const address = index.offsetAt(cell);
      if (this.#slabs.hasName(address, name)) return address;
    }
    return -1;
  }

  #indexOf(hash: number): OffsetIndex {
    return this.#indexes[hash >>> indexShift] as OffsetIndex;
  }

  #move(id: number, hash: number, from: number, to: number): void {
    const index = this.#indexOf(hash);
    index.move(index.cellOf(hash, from), to);
    this.#addresses[id] = to;
  }

  /** Loads the elements into the CPU cache, since adjacent ranks are scattered in memory. */
  #prefetch(ids: readonly number[]): void {
    let sum = 0;
    for (const id of ids) sum ^= this.#addresses[id] as number;
    consumePrefetched(sum);
    for (const id of ids) sum ^= this.#slabs.hashAt(this.#addresses[id] as number);
    consumePrefetched(sum);
  }
}

/** Returns up to `count` items in uniformly random order (partial Fisher-Yates shuffle). */
function partialShuffle<T>(
  all: T[],
  count: number,
  randomBelow: (limit: number) => number,
): readonly T[] {
  for (let at = 0; at < Math.min(count, all.length); at += 1) {
    const from = at + randomBelow(all.length - at);
    [all[at], all[from]] = [all[from] as T, all[at] as T];
  }
  return all.slice(0, count);
}
