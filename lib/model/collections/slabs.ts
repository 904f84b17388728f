/**
 * A slab allocator that stores elements as consecutive entries:
 *
 *   entry = id u32 | hash u32 | name length u32 | value length u32 | name | value
 *
 * Entries are 8-byte aligned, and an address counts 8-byte units across all slabs. When less than
 * half of a slab is live, its entries move to the newest slab and its memory is released.
 * Compaction is therefore quick regardless of the collection's size.
 */
import { readLatin1 } from '../../base/bytes.ts';
import type { Element } from './ordering.ts';

const headerBytes = 16;
/** log2 of the number of addresses in a slab. */
const slabShift = 15;
const slabBytes = 8 * 2 ** slabShift;
const addressMask = 2 ** slabShift - 1;
/** Entries larger than this get a dedicated slab. */
const maxSharedBytes = slabBytes / 8;
/** Up to this length, a loop is faster than the Buffer methods. */
const maxLoopBytes = 24;

interface Slab {
  readonly bytes: Buffer;
  readonly words: Uint32Array;
  /** Bytes allocated so far, counted from the start of the slab. */
  allocated: number;
  /** Allocated bytes that belong to live elements. */
  live: number;
}

/** Tracks the current address of each element. Implemented in slab-store.ts. */
export interface ElementAddresses {
  /** True if the element with this ID is still stored at `address`. */
  isAt(id: number, address: number): boolean;
  onMove(id: number, hash: number, from: number, to: number): void;
}

export class SlabAllocator {
  readonly #addresses: ElementAddresses;
  readonly #slabs: (Slab | undefined)[] = [];
  /** Unused indexes in `#slabs`. */
  readonly #freeIndexes: number[] = [];
  /** Indexes of slabs that may need compaction. */
  readonly #sparse: number[] = [];
  #newest = -1;
  #bytes = 0;

  constructor(addresses: ElementAddresses) {
    this.#addresses = addresses;
  }

  get bytes(): number {
    return this.#bytes;
  }

  idAt(address: number): number {
    return this.#slabOf(address).words[wordOf(address)] as number;
  }

  hashAt(address: number): number {
    return this.#slabOf(address).words[wordOf(address) + 1] as number;
  }

  valueAt(address: number): string {
    const { bytes, words } = this.#slabOf(address);
    const word = wordOf(address);
    const start = word * 4 + headerBytes + (words[word + 2] as number);
    return readLatin1(bytes, start, start + (words[word + 3] as number));
  }

  read(address: number): Element {
    const { bytes, words } = this.#slabOf(address);
    const word = wordOf(address);
    const start = word * 4 + headerBytes;
    const valueStart = start + (words[word + 2] as number);
    return {
      name: readLatin1(bytes, start, valueStart),
      value: readLatin1(bytes, valueStart, valueStart + (words[word + 3] as number)),
      hash: (words[word + 1] as number) | 0,
    };
  }

  /** Passes the byte range of an entry's name or value to the callback and returns its result. */
  withBytes<T>(
    address: number,
    part: 'name' | 'value',
    withBytes: (bytes: Buffer, start: number, end: number) => T,
  ): T {
    const { bytes, words } = this.#slabOf(address);
    const word = wordOf(address);
    const start = word * 4 + headerBytes;
    const valueStart = start + (words[word + 2] as number);
    return part === 'name'
      ? withBytes(bytes, start, valueStart)
      : withBytes(bytes, valueStart, valueStart + (words[word + 3] as number));
  }

  hasName(address: number, name: string): boolean {
    const { bytes, words } = this.#slabOf(address);
    const word = wordOf(address);
    return words[word + 2] === name.length && isTextAt(bytes, word * 4 + headerBytes, name);
  }

  hasValue(address: number, value: string): boolean {
    const { bytes, words } = this.#slabOf(address);
    const word = wordOf(address);
    const start = word * 4 + headerBytes + (words[word + 2] as number);
    return words[word + 3] === value.length && isTextAt(bytes, start, value);
  }

  /** Compares an entry's name or value with `text` bytewise. Negative if the entry sorts first. */
  compare(address: number, part: 'name' | 'value', text: string): number {
    return this.withBytes(address, part, (bytes, start, end) => {
      const length = Math.min(end - start, text.length);
      for (let at = 0; at < length; at += 1) {
        const difference = (bytes[start + at] as number) - text.charCodeAt(at);
        if (difference !== 0) return difference;
      }
      return end - start - text.length;
    });
  }

  put(id: number, { name, value, hash }: Element): number {
    const address = this.#reserve(headerBytes + name.length + value.length);
    const { bytes, words } = this.#slabOf(address);
    const word = wordOf(address);
    words[word] = id;
    words[word + 1] = hash;
    words[word + 2] = name.length;
    words[word + 3] = value.length;
    const start = word * 4 + headerBytes;
    writeText(bytes, start, name);
    writeText(bytes, start + name.length, value);
    return address;
  }

  /** Overwrites a value in place. Returns false, without writing, if the length differs. */
  replaceValue(address: number, value: string): boolean {
    const { bytes, words } = this.#slabOf(address);
    const word = wordOf(address);
    if (words[word + 3] !== value.length) return false;
    writeText(bytes, word * 4 + headerBytes + (words[word + 2] as number), value);
    return true;
  }

  /** Marks an entry as garbage; `compact` reclaims the space. */
  free(address: number): void {
    const slab = this.#slabOf(address);
    slab.live -= entryBytes(slab, wordOf(address));
    this.#sparse.push(address >>> slabShift);
  }

  /**
   * Compacts sparse slabs. Call this after every change; it invalidates previously obtained
   * addresses.
   */
  compact(): void {
    for (let at = this.#sparse.pop(); at !== undefined; at = this.#sparse.pop()) {
      const slab = this.#slabs[at];
      if (slab !== undefined && at !== this.#newest && slab.live * 2 < slab.allocated) {
        this.#evacuate(at, slab);
      }
    }
  }

  #evacuate(at: number, slab: Slab): void {
    const { words } = slab;
    for (let word = 0; word * 4 < slab.allocated; ) {
      const length = entryBytes(slab, word);
      const id = words[word] as number;
      const from = (at << slabShift) + word / 2;
      if (this.#addresses.isAt(id, from >>> 0)) {
        const to = this.#reserve(length);
        this.#slabOf(to).words.set(words.subarray(word, word + length / 4), wordOf(to));
        this.#addresses.onMove(id, words[word + 1] as number, from >>> 0, to);
      }
      word += length / 4;
    }
    this.#slabs[at] = undefined;
    this.#freeIndexes.push(at);
    this.#bytes -= slab.bytes.length;
  }

  #slabOf(address: number): Slab {
    return this.#slabs[address >>> slabShift] as Slab;
  }

  #reserve(length: number): number {
    const bytes = padded(length);
    if (bytes > maxSharedBytes) return this.#allocateSlab(bytes, bytes);
    let newest = this.#slabs[this.#newest];
    if (newest === undefined || newest.allocated + bytes > slabBytes) {
      if (newest !== undefined) this.#sparse.push(this.#newest);
      this.#newest = this.#allocateSlab(slabBytes, 0) >>> slabShift;
      newest = this.#slabs[this.#newest] as Slab;
    }
    const address = (this.#newest << slabShift) + newest.allocated / 8;
    newest.allocated += bytes;
    newest.live += bytes;
    return address >>> 0;
  }

  /** Allocates a slab and returns its first address. */
  #allocateSlab(length: number, live: number): number {
    const bytes = Buffer.allocUnsafeSlow(length);
    const words = new Uint32Array(bytes.buffer);
    const at = this.#freeIndexes.pop() ?? this.#slabs.length;
    this.#slabs[at] = { bytes, words, allocated: live, live };
    this.#bytes += length;
    return (at << slabShift) >>> 0;
  }
}

function wordOf(address: number): number {
  return (address & addressMask) * 2;
}

function entryBytes({ words }: Slab, word: number): number {
  return padded(headerBytes + (words[word + 2] as number) + (words[word + 3] as number));
}

function padded(length: number): number {
  return (length + 7) & ~7;
}

function isTextAt(bytes: Buffer, start: number, text: string): boolean {
  for (let at = 0; at < text.length; at += 1) {
    if (bytes[start + at] !== text.charCodeAt(at)) return false;
  }
  return true;
}

function writeText(bytes: Buffer, start: number, text: string): void {
  if (text.length > maxLoopBytes) bytes.write(text, start, 'latin1');
  else for (let at = 0; at < text.length; at += 1) bytes[start + at] = text.charCodeAt(at);
}
