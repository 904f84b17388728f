/**
 * Adds many elements to a collection that nothing else uses yet. Once its trees outgrow the page
 * cache, each insert in arbitrary order would read and write a page of each tree. The elements are
 * therefore buffered outside the heap, and inserted into one tree after the other, in its order.
 *
 *   buffered entry = name length u32 | value length u32 | name | value
 */

import { emptyBytes, readLatin1, readU32, writeLatin1 } from '../../base/bytes.ts';
import type { Elements } from './elements.ts';
import type { PagedStore } from './paged-store.ts';
import { type SortEntries, sortEntries } from './pages/entry-sort.ts';
import type { TreeFormat } from './pages/page.ts';

const headerBytes = 8;
/** Sorting needs two arrays of prefixes and two of offsets. */
const sortBytesPerEntry = 24;
const elementsPerStep = 500;

export class BulkInsert {
  /** True if a name has been added twice. The later value wins. Complete only after `flush`. */
  hasDuplicates = false;
  readonly #into: Elements;
  #buffer: Buffer = emptyBytes;
  #length = 0;
  #count = 0;

  constructor(into: Elements) {
    this.#into = into;
  }

  /** The memory that `flush` needs. Zero if all elements are in the collection. */
  get bytes(): number {
    return this.#length + this.#count * sortBytesPerEntry;
  }

  get isFull(): boolean {
    return this.bytes > this.#into.limits.maxBulkBytes;
  }

  add(name: string, value: string): void {
    const into = this.#into;
    const { paged, size } = into;
    // A small collection keeps the order of insertion, and names that are sorted arrive sorted.
    if (paged === undefined || paged.layout.primaryOrder === 'name') {
      into.put(name, value);
      this.hasDuplicates ||= into.size === size;
      if (into.paged?.layout.primaryOrder === 'hash') this.#takeBack();
      return;
    }
    paged.pager.wasUsed = true;
    this.#append(name, value);
  }

  /** Only inserts at the end of a tree leave full pages behind, so the trees start empty. */
  #takeBack(): void {
    for (const { name, value } of [...this.#into]) {
      this.#into.remove(name);
      this.#append(name, value);
    }
  }

  #append(name: string, value: string): void {
    const at = this.#length;
    this.#reserve(headerBytes + name.length + value.length);
    const buffer = this.#buffer;
    buffer.writeUInt32BE(name.length, at);
    buffer.writeUInt32BE(value.length, at + 4);
    this.#length = writeLatin1(buffer, writeLatin1(buffer, at + headerBytes, name), value);
    this.#count += 1;
  }

  #reserve(bytes: number): void {
    const needed = this.#length + bytes;
    if (needed <= this.#buffer.length) return;
    const larger = Buffer.allocUnsafeSlow(Math.max(needed, 2 * this.#buffer.length));
    this.#buffer.copy(larger, 0, 0, this.#length);
    this.#buffer = larger;
  }

  /** Inserts the buffered elements, yielding periodically. Until it ends, the trees disagree. */
  *flush(): Generator<void> {
    const { paged } = this.#into;
    if (paged === undefined || this.#count === 0) return;
    const replaced = new Set<string>();
    yield* this.#inOrder(
      paged.primary.format,
      (value) => value,
      (name, value) => {
        if (paged.putPrimary(name, value)) replaced.add(name);
      },
    );
    this.hasDuplicates ||= replaced.size > 0;
    yield* this.#inOrder(paged.byValue.format, paged.layout.sortKeyOf, (name, value) =>
      putByValue(paged, name, value, replaced),
    );
    this.#buffer = emptyBytes;
    this.#length = 0;
    this.#count = 0;
  }

  /** Passes each element that has a sort key to `insert`, in the order of `format`. */
  *#inOrder(
    format: TreeFormat,
    sortKeyOf: (value: string) => string | undefined,
    insert: (name: string, value: string) => void,
  ): Generator<void> {
    const buffer = this.#buffer;
    const entries = yield* this.#entries(format, sortKeyOf);
    const offsets = yield* sortEntries(entries, (one, other) => {
      const order = format.comparesValues ? compareValues(buffer, one, other) : 0;
      return order || compareNames(buffer, one, other);
    });
    for (let first = 0; first < offsets.length; first += elementsPerStep) {
      for (const at of offsets.subarray(first, first + elementsPerStep))
        insert(nameAt(buffer, at), valueAt(buffer, at));
      yield;
    }
  }

  *#entries(
    format: TreeFormat,
    sortKeyOf: (value: string) => string | undefined,
  ): Generator<void, SortEntries> {
    const buffer = this.#buffer;
    const prefixes = new Float64Array(this.#count);
    const offsets = new Uint32Array(this.#count);
    let count = 0;
    for (let at = 0, seen = 1; at < this.#length; at = endOf(buffer, at), seen += 1) {
      const sortKey = sortKeyOf(valueAt(buffer, at));
      if (sortKey !== undefined) {
        prefixes[count] = format.prefixOf(format.comparesValues ? '' : nameAt(buffer, at), sortKey);
        offsets[count] = at;
        count += 1;
      }
      if (seen % elementsPerStep === 0) yield;
    }
    return { prefixes: prefixes.subarray(0, count), offsets: offsets.subarray(0, count) };
  }
}

function putByValue(paged: PagedStore, name: string, value: string, replaced: Set<string>): void {
  if (replaced.size > 0 && replaced.has(name) && paged.get(name) !== value) return;
  paged.byValue.put(name, paged.layout.sortKeyOf(value) as string);
}

function valueStart(buffer: Buffer, at: number): number {
  return at + headerBytes + readU32(buffer, at);
}

function endOf(buffer: Buffer, at: number): number {
  return valueStart(buffer, at) + readU32(buffer, at + 4);
}

function nameAt(buffer: Buffer, at: number): string {
  return readLatin1(buffer, at + headerBytes, valueStart(buffer, at));
}

function valueAt(buffer: Buffer, at: number): string {
  return readLatin1(buffer, valueStart(buffer, at), endOf(buffer, at));
}

function compareNames(buffer: Buffer, one: number, other: number): number {
  const [oneEnd, otherEnd] = [valueStart(buffer, one), valueStart(buffer, other)];
  return compareRanges(buffer, one + headerBytes, oneEnd, other + headerBytes, otherEnd);
}

function compareValues(buffer: Buffer, one: number, other: number): number {
  const [oneStart, otherStart] = [valueStart(buffer, one), valueStart(buffer, other)];
  return compareRanges(buffer, oneStart, endOf(buffer, one), otherStart, endOf(buffer, other));
}

/** Faster than `Buffer.compare` for the few bytes that usually decide. */
function compareRanges(
  buffer: Buffer,
  one: number,
  oneEnd: number,
  other: number,
  otherEnd: number,
): number {
  const length = Math.min(oneEnd - one, otherEnd - other);
  for (let at = 0; at < length; at += 1) {
    const order = (buffer[one + at] as number) - (buffer[other + at] as number);
    if (order !== 0) return order;
  }
  return oneEnd - one - (otherEnd - other);
}
