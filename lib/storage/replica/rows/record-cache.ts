/**
 * A size-bounded cache of recently used rows. It allocates no object per record, because garbage
 * collection is the main reason that a Node server trails Redis at p99.
 *
 * Rows are appended to slabs and found through an integer index on their keyed hash
 * (base/offset-index.ts). A replacement of the same length is written in place; otherwise it is
 * appended and the old entry becomes dead space. A mostly dead slab is compacted and reused. If
 * there is none and the budget is exhausted, the oldest slab is evicted, and only rows that were
 * read since they were written get a second chance.
 *
 *   entry = total length u32 | hash u32 | touched u32 | key length u32 | key | row
 *
 * Entries are 8-byte aligned, and an address counts 8-byte units across all slabs. An empty row
 * caches the absence of a key and does not count as live data. `get` returns a view that the next
 * `put` may overwrite.
 *
 * Entries larger than a quarter of a slab are stored separately (large-row-cache.ts). They may use up to
 * half of the budget, which the slabs give up and reclaim as needed.
 */
import { assert } from '../../../base/assert.ts';
import { arrayBufferView, copyInto } from '../../../base/bytes.ts';
import { OffsetIndex } from '../../../base/offset-index.ts';
import { consumePrefetched } from '../../../base/prefetch.ts';
import { matchesClientKey } from '../../engine/keys.ts';
import { LargeRowCache, type LargeRowEntry } from './large-row-cache.ts';

const headerBytes = 16;
/** Number of 32-bit words in a CPU cache line. */
const lineWords = 16;
const maxSlabBytes = 1024 * 1024;
const minSlabBytes = 64 * 1024;
/** Maximum number of rows prefetched at once. A peer message carries a few hundred. */
const maxPrefetchRows = 1024;
/** Slabs are sized so that there are at least this many, and evicting one loses little. */
const minSlabs = 16;

/** One piece of memory in two views: words for header fields, bytes for keys and rows. */
interface Slab {
  readonly memory: ArrayBufferLike;
  readonly bytes: Buffer;
  readonly words: Uint32Array;
  /** Total size of the entries that are still indexed and have a non-empty row. */
  liveBytes: number;
}

export class RecordCache {
  readonly #maxBytes: number;
  readonly #slabBytes: number;
  /** log2 of the number of addresses in a slab. */
  readonly #slabShift: number;
  readonly #slabs: Slab[] = [];
  /** Slab numbers, oldest first. */
  #order: number[] = [];
  /** How many bytes of the newest slab are used. */
  #writeOffset = 0;
  readonly #index = new OffsetIndex();
  readonly #largeRows = new LargeRowCache();
  /** Scratch space for the addresses of rows being prefetched. */
  readonly #prefetchAddresses = new Uint32Array(maxPrefetchRows);
  /**
   * Memoizes the last lookup, because a write usually follows a read of the same key. Cleared when
   * index cells move.
   */
  #lastKey: Buffer | undefined;
  #lastCell = -1;

  constructor(maxBytes: number) {
    this.#maxBytes = maxBytes;
    const wanted = Math.min(maxSlabBytes, Math.max(minSlabBytes, maxBytes / minSlabs));
    this.#slabShift = Math.floor(Math.log2(wanted / 8));
    this.#slabBytes = 8 * 2 ** this.#slabShift;
  }

  /** The number of entries, including empty ones. */
  get count(): number {
    return this.#index.count + this.#largeRows.count;
  }

  /** Memory used by the slabs, the index and large rows. */
  get bytes(): number {
    return this.#slabs.length * this.#slabBytes + this.#index.bytes + this.#largeRows.bytes;
  }

  /**
   * Returns a view of the row, an empty buffer if the key is known to be absent, or undefined on a
   * cache miss.
   */
  get(hash: number, key: Buffer): Buffer | undefined {
    const cell = this.#find(hash, key);
    if (cell >= 0) return this.#touch(this.#index.offsetAt(cell));
    const large = this.#largeRows.at(hash);
    return large?.key.equals(key) === true ? touchLarge(large) : undefined;
  }

  /** Like `get`, but takes a client key and avoids building the storage key. */
  getByClientKey(hash: number, db: number, key: Buffer): Buffer | undefined {
    const index = this.#index;
    for (let cell = index.first(hash); cell >= 0; cell = index.next(cell, hash)) {
      const address = index.offsetAt(cell);
      const { bytes, words } = this.#slabOf(address);
      const word = this.#wordOf(address);
      const start = word * 4 + headerBytes;
      if (matchesClientKey(bytes, start, words[word + 3] as number, db, key))
        return this.#touch(address);
    }
    const large = this.#largeRows.at(hash);
    return large && matchesClientKey(large.key, 0, large.key.length, db, key)
      ? touchLarge(large)
      : undefined;
  }

  /** Returns the row at this address and marks it as recently used. */
  #touch(address: number): Buffer {
    const { memory, words } = this.#slabOf(address);
    const word = this.#wordOf(address);
    if (words[word + 2] === 0) words[word + 2] = 1;
    const before = headerBytes + (words[word + 3] as number);
    return arrayBufferView(memory, word * 4 + before, (words[word] as number) - before);
  }

  /**
   * Loads the rows with these hashes into the CPU cache (base/prefetch.ts). Short rows are loaded
   * in full, because replacing a row needs its trailing checksum.
   */
  prefetch(hashes: Uint32Array): void {
    const addresses = this.#prefetchAddresses;
    const count = this.#index.firstOffsets(
      hashes,
      Math.min(hashes.length, addresses.length),
      addresses,
    );
    const mask = this.#slabBytes / 4 - 1;
    let sum = 0;
    for (let at = 0; at < count; at += 1) {
      const address = addresses[at] as number;
      const { words } = this.#slabOf(address);
      const word = this.#wordOf(address);
      sum ^= words[word] as number;
      sum ^= words[(word + lineWords) & mask] as number;
      sum ^= words[(word + 2 * lineWords) & mask] as number;
      sum ^= words[(word + 3 * lineWords) & mask] as number;
    }
    consumePrefetched(sum);
  }

  /** Caches a row. A large row is not copied, so it must own its memory and never be modified. */
  put(hash: number, key: Buffer, row: Buffer): void {
    const length = headerBytes + key.length + row.length;
    const cell = this.#find(hash, key);
    if (length > this.#slabBytes / 4) {
      this.#removeAt(cell);
      this.#putLarge(hash, key, row);
      return;
    }
    if (cell < 0) this.#largeRows.remove(hash);
    else {
      const address = this.#index.offsetAt(cell);
      const { bytes, words } = this.#slabOf(address);
      const word = this.#wordOf(address);
      if (words[word] === length) {
        copyInto(bytes, word * 4 + headerBytes + key.length, row);
        return;
      }
      this.#removeAt(cell);
    }
    this.#lastKey = undefined;
    const address = this.#reserve(length);
    const slab = this.#slabOf(address);
    const { bytes, words } = slab;
    const word = this.#wordOf(address);
    words[word] = length;
    words[word + 1] = hash;
    words[word + 2] = 0;
    words[word + 3] = key.length;
    copyInto(bytes, word * 4 + headerBytes, key);
    copyInto(bytes, word * 4 + headerBytes + key.length, row);
    slab.liveBytes += liveBytesAt(words, word);
    this.#index.insert(hash, address);
  }

  remove(hash: number, key: Buffer): void {
    this.#removeAt(this.#find(hash, key));
    this.#largeRows.remove(hash);
  }

  #putLarge(hash: number, key: Buffer, row: Buffer): void {
    const large = this.#largeRows;
    const availableBytes = this.#maxBytes / 2 - key.length - row.length;
    large.remove(hash);
    if (availableBytes < 0) return;
    while (large.bytes > availableBytes) large.evictOldest();
    large.put(hash, key, row);
    while (this.bytes > this.#maxBytes && this.#slabs.length > 2) this.#dropSlab();
  }

  /** Frees the highest-numbered slab, so that the other slab numbers stay valid. */
  #dropSlab(): void {
    const last = this.#slabs.length - 1;
    if (this.#order.at(-1) === last) {
      this.#terminateNewest();
      this.#writeOffset = this.#slabBytes;
    }
    this.#evict(last, false);
    this.#slabs.pop();
    this.#order = this.#order.filter((number) => number !== last);
  }

  #removeAt(cell: number): void {
    this.#lastKey = undefined;
    if (cell < 0) return;
    const address = this.#index.offsetAt(cell);
    const slab = this.#slabOf(address);
    slab.liveBytes -= liveBytesAt(slab.words, this.#wordOf(address));
    this.#index.removeAt(cell);
  }

  #slabOf(address: number): Slab {
    return this.#slabs[address >>> this.#slabShift] as Slab;
  }

  #wordOf(address: number): number {
    return (address & ((1 << this.#slabShift) - 1)) * 2;
  }

  /** The cell of a key in the index; -1 if it is not cached. */
  #find(hash: number, key: Buffer): number {
    if (key === this.#lastKey) return this.#lastCell;
    const index = this.#index;
    let cell = index.first(hash);
    while (cell >= 0 && !this.#keyEquals(index.offsetAt(cell), key)) cell = index.next(cell, hash);
    this.#lastKey = key;
    this.#lastCell = cell;
    return cell;
  }

  #keyEquals(address: number, key: Buffer): boolean {
    const { bytes, words } = this.#slabOf(address);
    const word = this.#wordOf(address);
    const { length } = key;
    if (words[word + 3] !== length) return false;
    const start = word * 4 + headerBytes;
    for (let offset = 0; offset < length; offset += 1) {
      if (bytes[start + offset] !== key[offset]) return false;
    }
    return true;
  }

  /** Reserves `length` bytes in the newest slab. */
  #reserve(length: number): number {
    if (this.#order.length === 0 || this.#writeOffset + length > this.#slabBytes)
      this.#rotateSlab();
    const address = ((this.#order.at(-1) ?? 0) << this.#slabShift) + this.#writeOffset / 8;
    this.#writeOffset += padded(length);
    return address;
  }

  /**
   * Starts a new slab. Prefers reusing a mostly dead slab, then allocating one, then evicting the
   * oldest.
   */
  #rotateSlab(): void {
    this.#terminateNewest();
    const sparseBytes = this.#slabBytes / 4;
    const sparse = this.#order.findIndex((at) => (this.#slabs[at] as Slab).liveBytes < sparseBytes);
    if (sparse < 0 && !this.#mayGrow()) this.#largeRows.evictOldest();
    if (sparse < 0 && this.#mayGrow()) {
      const memory = new ArrayBuffer(this.#slabBytes);
      const views = { bytes: Buffer.from(memory), words: new Uint32Array(memory) };
      this.#order.push(this.#slabs.length);
      this.#slabs.push({ memory, ...views, liveBytes: 0 });
      this.#writeOffset = 0;
      return;
    }
    const [victim = 0] = this.#order.splice(Math.max(sparse, 0), 1);
    this.#order.push(victim);
    const survivors = this.#evict(victim, sparse >= 0);
    this.#writeOffset = 0;
    for (const entry of survivors) this.#reinsert(victim, entry);
  }

  #mayGrow(): boolean {
    return this.bytes + this.#slabBytes <= this.#maxBytes || this.#slabs.length < 2;
  }

  /** Terminates the newest slab by writing a zero length after its last entry. */
  #terminateNewest(): void {
    const newest = this.#slabs[this.#order.at(-1) ?? -1];
    if (newest !== undefined && this.#writeOffset < this.#slabBytes)
      newest.words[this.#writeOffset / 4] = 0;
  }

  /**
   * Removes a slab's entries from the index. Returns copies of the recently read entries, plus all
   * live entries if `keepLive` is set.
   */
  #evict(victim: number, keepLive: boolean): Buffer[] {
    const slab = this.#slabs[victim];
    assert(slab !== undefined, 'the slab to evict must exist');
    const { bytes, words } = slab;
    const survivors: Buffer[] = [];
    let survivorBytes = 0;
    for (let start = 0; start < this.#slabBytes;) {
      const word = start / 4;
      const length = words[word] as number;
      if (length === 0) break;
      const address = (victim << this.#slabShift) + start / 8;
      const cell = this.#index.cellOf(words[word + 1] as number, address);
      // An entry that is not in the index is dead.
      if (cell >= 0) {
        this.#index.removeAt(cell);
        const shouldKeep = words[word + 2] === 1 || (keepLive && liveBytesAt(words, word) > 0);
        if (shouldKeep && survivorBytes + length <= this.#slabBytes / 2) {
          survivors.push(Buffer.from(bytes.subarray(start, start + length)));
          survivorBytes += padded(length);
        }
      }
      start += padded(length);
    }
    slab.liveBytes = 0;
    return survivors;
  }

  #reinsert(slabNumber: number, entry: Buffer): void {
    const slab = this.#slabs[slabNumber];
    assert(slab !== undefined, 'the target slab must exist');
    copyInto(slab.bytes, this.#writeOffset, entry);
    const word = this.#writeOffset / 4;
    slab.words[word + 2] = 0;
    const address = (slabNumber << this.#slabShift) + this.#writeOffset / 8;
    this.#index.insert(slab.words[word + 1] as number, address);
    slab.liveBytes += liveBytesAt(slab.words, word);
    this.#writeOffset += padded(entry.length);
  }
}

function touchLarge(large: LargeRowEntry): Buffer {
  large.isTouched = true;
  return large.row;
}

/** Returns the contribution of the entry at `word` to its slab's `liveBytes`. */
function liveBytesAt(words: Uint32Array, word: number): number {
  const length = words[word] as number;
  return length > headerBytes + (words[word + 3] as number) ? padded(length) : 0;
}

function padded(length: number): number {
  return (length + 7) & ~7;
}
