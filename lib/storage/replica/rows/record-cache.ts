/**
 * Recently used rows, bounded in bytes, without an object per record: what separates a Node server
 * from Redis at p99 is garbage, not throughput.
 *
 * Rows lie one behind the other in slabs; an index of integers (base/place-index.ts) finds them by
 * the keyed hash of their key. A row that is replaced by one of the same length is overwritten
 * where it lies, else appended, and the old place is dead until its slab comes round. That is when
 * little of the slab still lives: what does is carried over. When there is no such slab and the
 * budget is used up, the oldest is emptied: rows that were read since they were written are carried
 * over once (second chance), the others are forgotten.
 *
 *   entry = total length u32 | hash u32 | touched u32 | key length u32 | key | row
 *
 * Entries begin at multiples of 8 bytes; a place is such a multiple, counted over all slabs. An
 * empty row says that the storage holds nothing under the key, and does not count as living. What
 * `get` returns is a view that the next `put` may overwrite.
 *
 * Entries beyond a quarter of a slab lie apart (long-rows.ts). They may take half of the budget,
 * which slabs give up for them and get back as they need it.
 */
import { assert } from '../../../base/assert.ts';
import { copyInto, viewOf } from '../../../base/bytes.ts';
import { PlaceIndex } from '../../../base/place-index.ts';
import { fetched } from '../../../base/prefetch.ts';
import { isKeyOf } from '../../engine/keys.ts';
import { type LongRow, LongRows } from './long-rows.ts';

const headerBytes = 16;
/** Words of a line of the processor's caches. */
const lineWords = 16;
const slabBytesMax = 1024 * 1024;
const slabBytesMin = 64 * 1024;
/** The most rows that are read ahead; a message between nodes has a few hundred. */
const aheadMax = 1024;
/** The cache has at least so many slabs, so that emptying one loses little. */
const slabsMin = 16;

/** One piece of memory in two views: words for header fields, bytes for keys and rows. */
interface Slab {
  readonly memory: ArrayBufferLike;
  readonly bytes: Buffer;
  readonly words: Uint32Array;
  /** The bytes of entries that can be found and have a row. */
  liveBytes: number;
}

export class RecordCache {
  readonly #bytesMax: number;
  readonly #slabBytes: number;
  /** log2 of the number of places in a slab. */
  readonly #slabShift: number;
  readonly #slabs: Slab[] = [];
  /** Slab numbers, oldest first. */
  #order: number[] = [];
  /** How many bytes of the newest slab are used. */
  #fill = 0;
  readonly #index = new PlaceIndex();
  readonly #long = new LongRows();
  /** The places of rows that are about to be used. */
  readonly #ahead = new Uint32Array(aheadMax);
  /**
   * The key found last, because a write follows a read of the same key. Invalid once cells move.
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

  /** The memory of slabs, index and long rows. */
  get bytes(): number {
    return this.#slabs.length * this.#slabBytes + this.#index.bytes + this.#long.bytes;
  }

  /** The row as a view; empty if the key is known to be absent, undefined if nothing is known. */
  get(hash: number, key: Buffer): Buffer | undefined {
    const cell = this.#find(hash, key);
    if (cell >= 0) return this.#touch(this.#index.placeAt(cell));
    const long = this.#long.at(hash);
    return long?.key.equals(key) === true ? touched(long) : undefined;
  }

  /** As `get`, for a client's key, without making its storage key. */
  getOf(hash: number, db: number, key: Buffer): Buffer | undefined {
    const index = this.#index;
    for (let cell = index.first(hash); cell >= 0; cell = index.next(cell, hash)) {
      const place = index.placeAt(cell);
      const { bytes, words } = this.#slabOf(place);
      const word = this.#wordOf(place);
      const start = word * 4 + headerBytes;
      if (isKeyOf(bytes, start, words[word + 3] as number, db, key)) return this.#touch(place);
    }
    const long = this.#long.at(hash);
    return long && isKeyOf(long.key, 0, long.key.length, db, key) ? touched(long) : undefined;
  }

  /** The row at this place; it gets a second chance from now on. */
  #touch(place: number): Buffer {
    const { memory, words } = this.#slabOf(place);
    const word = this.#wordOf(place);
    if (words[word + 2] === 0) words[word + 2] = 1;
    const before = headerBytes + (words[word + 3] as number);
    return viewOf(memory, word * 4 + before, (words[word] as number) - before);
  }

  /**
   * Reads the rows with these hashes ahead (base/prefetch.ts). Short rows are read to their end,
   * because the checksum there is needed when they are replaced.
   */
  prefetch(hashes: Uint32Array): void {
    const places = this.#ahead;
    const count = this.#index.firstPlaces(hashes, Math.min(hashes.length, places.length), places);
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
    fetched(sum);
  }

  /** A long row is kept as it is, so it has memory of its own and does not change any more. */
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
      const place = this.#index.placeAt(cell);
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

  /** Gives up the slab with the highest number, so that the others keep theirs. */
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
    const place = this.#index.placeAt(cell);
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
    while (cell >= 0 && !this.#holds(index.placeAt(cell), key)) cell = index.next(cell, hash);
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

  /** Begins a new slab: one that is nearly dead, else a fresh one, else the oldest, emptied. */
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

  /** A length of 0 behind the last entry. */
  #endNewest(): void {
    const newest = this.#slabs[this.#order.at(-1) ?? -1];
    if (newest !== undefined && this.#fill < this.#slabBytes) newest.words[this.#fill / 4] = 0;
  }

  /**
   * Takes the slab's entries out of the index; returns copies of those worth a second chance, or of
   * all that live.
   */
  #evict(victim: number, keepsLiving: boolean): Buffer[] {
    const slab = this.#slabs[victim];
    assert(slab !== undefined, 'the victim exists');
    const { bytes, words } = slab;
    const kept: Buffer[] = [];
    let keptBytes = 0;
    for (let start = 0; start < this.#slabBytes; ) {
      const word = start / 4;
      const length = words[word] as number;
      if (length === 0) break;
      const place = (victim << this.#slabShift) + start / 8;
      const cell = this.#index.cellOf(words[word + 1] as number, place);
      // Without a cell the entry is dead.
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
    assert(slab !== undefined, 'the slab exists');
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

/** The share of the entry at this word in what lives of its slab. */
function liveBytesAt(words: Uint32Array, word: number): number {
  const length = words[word] as number;
  return length > headerBytes + (words[word + 3] as number) ? padded(length) : 0;
}

function padded(length: number): number {
  return (length + 7) & ~7;
}
