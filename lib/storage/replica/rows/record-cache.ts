/**
 * A size-bounded cache of recently used rows. It allocates no object per record, because garbage
 * collection is the main reason that a Node server trails Redis at p99.
 *
 * Rows are appended to slabs and found through an integer index on their keyed hash
 * (base/place-index.ts). A replacement of the same length is written in place; otherwise it is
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
 * Entries larger than a quarter of a slab are stored separately (long-rows.ts). They may use up to
 * half of the budget, which the slabs give up and reclaim as needed.
 */
import { assert } from '../../../base/assert.ts';
import { arrayBufferView, copyInto } from '../../../base/bytes.ts';
import { OffsetIndex } from '../../../base/place-index.ts';
import { consumePrefetched } from '../../../base/prefetch.ts';
import { isKeyOf } from '../../engine/keys.ts';
import { type LongRow, LongRows } from './long-rows.ts';

const headerBytes = 16;
/** Number of 32-bit words in a CPU cache line. */
const lineWords = 16;
const slabBytesMax = 1024 * 1024;
const slabBytesMin = 64 * 1024;
/** Maximum number of rows prefetched at once. A peer message carries a few hundred. */
const aheadMax = 1024;
/** Slabs are sized so that there are at least this many, and evicting one loses little. */
const slabsMin = 16;

/** One piece of memory in two views: words for header fields, bytes for keys and rows. */
interface Slab {
  readonly memory: ArrayBufferLike;
  readonly bytes: Buffer;
  readonly words: Uint32Array;
  /** Total size of the entries that are still indexed and have a non-empty row. */
  liveBytes: number;
}

export class RecordCache {
  readonly #bytesMax: number;
  readonly #slabBytes: number;
  /** log2 of the number of addresses in a slab. */
  readonly #slabShift: number;
  readonly #slabs: Slab[] = [];
  /** Slab numbers, oldest first. */
  #order: number[] = [];
  /** How many bytes of the newest slab are used. */
  #fill = 0;
  readonly #index = new OffsetIndex();
  readonly #long = new LongRows();
  /** Scratch space for the addresses of rows being prefetched. */
  readonly #ahead = new Uint32Array(aheadMax);
  /**
   * Memoizes the last lookup, because a write usually follows a read of the same key. Cleared when
   * index cells move.
   */
  #lastKey: Buffer | undefined;
  #lastCell = -1;

  constructor(bytesMax: number) {
    this.#bytesMax = bytesMax;
    const wanted = Math.min(slabBytesMax, Math.max(slabBytesMin, bytesMax / slabsMin));
    this.#slabShift = Math.floor(Math.log2(wanted / 8));
    this.#slabBytes = 8 * 2 ** this.#slabShift;
  }

  /** The number of entries, including empty ones. */
  get count(): number {
    return this.#index.count + this.#long.count;
  }

  /** Memory used by the slabs, the index and large rows. */
  get bytes(): number {
    return this.#slabs.length * this.#slabBytes + this.#index.bytes + this.#long.bytes;
  }

  /**
   * Returns a view of the row, an empty buffer if the key is known to be absent, or undefined on a
   * cache miss.
   */
  get(hash: number, key: Buffer): Buffer | undefined {
    const cell = this.#find(hash, key);
    if (cell >= 0) return this.#touch(this.#index.offsetAt(cell));
    const long = this.#long.at(hash);
    return long?.key.equals(key) === true ? touched(long) : undefined;
  }

  /** Like `get`, but takes a client key and avoids building the storage key. */
  getOf(hash: number, db: number, key: Buffer): Buffer | undefined {
    const index = this.#index;
    for (let cell = index.first(hash); cell >= 0; cell = index.next(cell, hash)) {
      const place = index.offsetAt(cell);
      const { bytes, words } = this.#slabOf(place);
      const word = this.#wordOf(place);
      const start = word * 4 + headerBytes;
      if (isKeyOf(bytes, start, words[word + 3] as number, db, key)) return this.#touch(place);
    }
    const long = this.#long.at(hash);
    return long && isKeyOf(long.key, 0, long.key.length, db, key) ? touched(long) : undefined;
  }

  /** Returns the row at this address and marks it as recently used. */
  #touch(place: number): Buffer {
    const { memory, words } = this.#slabOf(place);
    const word = this.#wordOf(place);
    if (words[word + 2] === 0) words[word + 2] = 1;
    const before = headerBytes + (words[word + 3] as number);
    return arrayBufferView(memory, word * 4 + before, (words[word] as number) - before);
  }

  /**
   * Loads the rows with these hashes into the CPU cache (base/prefetch.ts). Short rows are loaded
   * in full, because replacing a row needs its trailing checksum.
   */
  prefetch(hashes: Uint32Array): void {
    const places = this.#ahead;
    const count = this.#index.firstOffsets(hashes, Math.min(hashes.length, places.length), places);
    const mask = this.#slabBytes / 4 - 1;
    let sum = 0;
    for (let at = 0; at < count; at += 1) {
      const place = places[at] as number;
      const { words } = this.#slabOf(place);
      const word = this.#wordOf(place);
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
      this.#putLong(hash, key, row);
      return;
    }
    if (cell < 0) this.#long.remove(hash);
    else {
      const place = this.#index.offsetAt(cell);
      const { bytes, words } = this.#slabOf(place);
      const word = this.#wordOf(place);
      if (words[word] === length) {
        copyInto(bytes, word * 4 + headerBytes + key.length, row);
        return;
      }
      this.#removeAt(cell);
    }
    this.#lastKey = undefined;
    const place = this.#reserve(length);
    const slab = this.#slabOf(place);
    const { bytes, words } = slab;
    const word = this.#wordOf(place);
    words[word] = length;
    words[word + 1] = hash;
    words[word + 2] = 0;
    words[word + 3] = key.length;
    copyInto(bytes, word * 4 + headerBytes, key);
    copyInto(bytes, word * 4 + headerBytes + key.length, row);
    slab.liveBytes += liveBytesAt(words, word);
    this.#index.insert(hash, place);
  }

  remove(hash: number, key: Buffer): void {
    this.#removeAt(this.#find(hash, key));
    this.#long.remove(hash);
  }

  #putLong(hash: number, key: Buffer, row: Buffer): void {
    const long = this.#long;
    const room = this.#bytesMax / 2 - key.length - row.length;
    long.remove(hash);
    if (room < 0) return;
    while (long.bytes > room) long.age();
    long.put(hash, key, row);
    while (this.bytes > this.#bytesMax && this.#slabs.length > 2) this.#dropSlab();
  }

  /** Frees the highest-numbered slab, so that the other slab numbers stay valid. */
  #dropSlab(): void {
    const last = this.#slabs.length - 1;
    if (this.#order.at(-1) === last) {
      this.#endNewest();
      this.#fill = this.#slabBytes;
    }
    this.#evict(last, false);
    this.#slabs.pop();
    this.#order = this.#order.filter((number) => number !== last);
  }

  #removeAt(cell: number): void {
    this.#lastKey = undefined;
    if (cell < 0) return;
    const place = this.#index.offsetAt(cell);
    const slab = this.#slabOf(place);
    slab.liveBytes -= liveBytesAt(slab.words, this.#wordOf(place));
    this.#index.removeAt(cell);
  }

  #slabOf(place: number): Slab {
    return this.#slabs[place >>> this.#slabShift] as Slab;
  }

  #wordOf(place: number): number {
    return (place & ((1 << this.#slabShift) - 1)) * 2;
  }

  /** The cell of a key in the index; -1 if it is not cached. */
  #find(hash: number, key: Buffer): number {
    if (key === this.#lastKey) return this.#lastCell;
    const index = this.#index;
    let cell = index.first(hash);
    while (cell >= 0 && !this.#holds(index.offsetAt(cell), key)) cell = index.next(cell, hash);
    this.#lastKey = key;
    this.#lastCell = cell;
    return cell;
  }

  #holds(place: number, key: Buffer): boolean {
    const { bytes, words } = this.#slabOf(place);
    const word = this.#wordOf(place);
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
    if (this.#order.length === 0 || this.#fill + length > this.#slabBytes) this.#turn();
    const place = ((this.#order.at(-1) ?? 0) << this.#slabShift) + this.#fill / 8;
    this.#fill += padded(length);
    return place;
  }

  /**
   * Starts a new slab. Prefers reusing a mostly dead slab, then allocating one, then evicting the
   * oldest.
   */
  #turn(): void {
    this.#endNewest();
    const sparseBytes = this.#slabBytes / 4;
    const sparse = this.#order.findIndex((at) => (this.#slabs[at] as Slab).liveBytes < sparseBytes);
    if (sparse < 0 && !this.#mayGrow()) this.#long.age();
    if (sparse < 0 && this.#mayGrow()) {
      const memory = new ArrayBuffer(this.#slabBytes);
      const views = { bytes: Buffer.from(memory), words: new Uint32Array(memory) };
      this.#order.push(this.#slabs.length);
      this.#slabs.push({ memory, ...views, liveBytes: 0 });
      this.#fill = 0;
      return;
    }
    const [victim = 0] = this.#order.splice(Math.max(sparse, 0), 1);
    this.#order.push(victim);
    const kept = this.#evict(victim, sparse >= 0);
    this.#fill = 0;
    for (const entry of kept) this.#carry(victim, entry);
  }

  #mayGrow(): boolean {
    return this.bytes + this.#slabBytes <= this.#bytesMax || this.#slabs.length < 2;
  }

  /** Terminates the newest slab by writing a zero length after its last entry. */
  #endNewest(): void {
    const newest = this.#slabs[this.#order.at(-1) ?? -1];
    if (newest !== undefined && this.#fill < this.#slabBytes) newest.words[this.#fill / 4] = 0;
  }

  /**
   * Removes a slab's entries from the index. Returns copies of the recently read entries, plus all
   * live entries if `keepLive` is set.
   */
  #evict(victim: number, keepsLiving: boolean): Buffer[] {
    const slab = this.#slabs[victim];
    assert(slab !== undefined, 'the slab to evict must exist');
    const { bytes, words } = slab;
    const kept: Buffer[] = [];
    let keptBytes = 0;
    for (let start = 0; start < this.#slabBytes; ) {
      const word = start / 4;
      const length = words[word] as number;
      if (length === 0) break;
      const place = (victim << this.#slabShift) + start / 8;
      const cell = this.#index.cellOf(words[word + 1] as number, place);
      // An entry that is not in the index is dead.
      if (cell >= 0) {
        this.#index.removeAt(cell);
        const isWorth = words[word + 2] === 1 || (keepsLiving && liveBytesAt(words, word) > 0);
        if (isWorth && keptBytes + length <= this.#slabBytes / 2) {
          kept.push(Buffer.from(bytes.subarray(start, start + length)));
          keptBytes += padded(length);
        }
      }
      start += padded(length);
    }
    slab.liveBytes = 0;
    return kept;
  }

  #carry(slabNumber: number, entry: Buffer): void {
    const slab = this.#slabs[slabNumber];
    assert(slab !== undefined, 'the target slab must exist');
    copyInto(slab.bytes, this.#fill, entry);
    const word = this.#fill / 4;
    slab.words[word + 2] = 0;
    const place = (slabNumber << this.#slabShift) + this.#fill / 8;
    this.#index.insert(slab.words[word + 1] as number, place);
    slab.liveBytes += liveBytesAt(slab.words, word);
    this.#fill += padded(entry.length);
  }
}

function touched(long: LongRow): Buffer {
  long.isTouched = true;
  return long.row;
}

/** Returns the contribution of the entry at `word` to its slab's `liveBytes`. */
function liveBytesAt(words: Uint32Array, word: number): number {
  const length = words[word] as number;
  return length > headerBytes + (words[word + 3] as number) ? padded(length) : 0;
}

function padded(length: number): number {
  return (length + 7) & ~7;
}
