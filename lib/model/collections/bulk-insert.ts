/**
 * Adds many elements to a collection that nothing else uses yet. Once its trees outgrow the page
 * cache, each insert in arbitrary order would read and write a page of each tree. The elements are
 * therefore buffered outside the heap, and inserted into one tree after the other, in its order.
 *
 *   buffered entry = name length u32 | value length u32 | is superseded u8 | name | value
 */

import { assert } from '../../base/assert.ts';
import { emptyBytes, readLatin1, readU32, writeLatin1 } from '../../base/bytes.ts';
import type { Elements } from './elements.ts';
import type { PagedStore } from './paged-store.ts';
import { type SortEntries, sortEntries } from './pages/entry-sort.ts';
import type { TreeFormat } from './pages/page.ts';

const supersededOffset = 8;
const headerBytes = 9;
/** Sorting needs two arrays of prefixes and two of offsets. */
const sortBytesPerEntry = 24;
const elementsPerStep = 500;

/** Combines the values of an element that is added twice. The result must be as long as `later`. */
export type CombineValues = (earlier: string, later: string) => string;

export class BulkInsert {
  /** True if a name has been added twice. Buffered duplicates are detected only by `flush`. */
  hasDuplicates = false;
  readonly #into: Elements;
  readonly #combine: CombineValues | undefined;
  #buffer: Buffer = emptyBytes;
  #length = 0;
  #count = 0;

  /** If `combine` is omitted, a duplicate name keeps the value that was added last. */
  constructor(into: Elements, combine?: CombineValues) {
    this.#into = into;
    this.#combine = combine;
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
      const earlier = this.#combine && into.get(name);
      into.put(name, this.#merge(earlier, value));
      this.hasDuplicates ||= into.size === size;
      if (into.paged?.layout.primaryOrder === 'hash') this.#takeBack();
      return;
    }
    paged.pager.wasUsed = true;
    this.#append(name, value);
  }

  #merge(earlier: string | undefined, later: string): string {
    return earlier === undefined ? later : (this.#combine?.(earlier, later) ?? later);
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
    buffer[at + supersededOffset] = 0;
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
    yield* this.#fillPrimary(paged);
    yield* this.#fillByValue(paged);
    this.#buffer = emptyBytes;
    this.#length = 0;
    this.#count = 0;
  }

  /** The entries of one name are adjacent in this order. The last one receives its final value. */
  *#fillPrimary(paged: PagedStore): Generator<void> {
    const buffer = this.#buffer;
    const offsets = yield* this.#sort(paged.primary.format, (value) => value);
    const needsStored = this.#combine !== undefined && this.#into.size > 0;
    let earlier: string | undefined;
    for (let index = 0; index < offsets.length; index += 1) {
      const [at, next] = [offsets[index] as number, offsets[index + 1]];
      const [name, added] = [nameAt(buffer, at), valueAt(buffer, at)];
      const value = this.#merge(earlier ?? (needsStored ? paged.get(name) : undefined), added);
      const isSuperseded = next !== undefined && compareNames(buffer, at, next) === 0;
      earlier = isSuperseded ? value : undefined;
      if (isSuperseded) buffer[at + supersededOffset] = 1;
      else if (value !== added) replaceValue(buffer, at, value);
      if (isSuperseded || paged.putPrimary(name, value)) this.hasDuplicates = true;
      if ((index + 1) % elementsPerStep === 0) yield;
    }
  }

  *#fillByValue({ byValue, layout }: PagedStore): Generator<void> {
    const buffer = this.#buffer;
    const offsets = yield* this.#sort(byValue.format, layout.sortKeyOf);
    for (let first = 0; first < offsets.length; first += elementsPerStep) {
      for (const at of offsets.subarray(first, first + elementsPerStep))
        byValue.put(nameAt(buffer, at), layout.sortKeyOf(valueAt(buffer, at)) as string);
      yield;
    }
  }

  /**
   * Sorts the buffered entries for one index, and returns their offsets. Entries that were overwritten, or
   * that do not belong in this index, are left out.
   */
  *#sort(
    format: TreeFormat,
    sortKeyOf: (value: string) => string | undefined,
  ): Generator<void, Uint32Array> {
    const buffer = this.#buffer;
    const entries = yield* this.#entries(format, sortKeyOf);
    return yield* sortEntries(entries, (one, other) => {
      const order = format.comparesValues ? compareValues(buffer, one, other) : 0;
      return order || compareNames(buffer, one, other);
    });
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
      if (sortKey !== undefined && buffer[at + supersededOffset] === 0) {
        prefixes[count] = format.prefixOf(format.comparesValues ? '' : nameAt(buffer, at), sortKey);
        offsets[count] = at;
        count += 1;
      }
      if (seen % elementsPerStep === 0) yield;
    }
    return { prefixes: prefixes.subarray(0, count), offsets: offsets.subarray(0, count) };
  }
}

function replaceValue(buffer: Buffer, at: number, value: string): void {
  assert(value.length === readU32(buffer, at + 4), 'a combined value must keep its length');
  writeLatin1(buffer, valueStart(buffer, at), value);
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
