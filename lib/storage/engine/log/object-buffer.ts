/**
 * The rows that lie in the commit log and not yet in the engine (Dynamo, section 6.1: the object
 * buffer, from which a writer thread writes on). Frames (frame.ts) lie one behind the other in a
 * ring buffer; a length of 0 says that the next one begins at the start again.
 *
 * The last 8 bytes of an entry's head point to two other entries, in units of 8 bytes and plus 1;
 * 0: none.
 *   successor    A newer row of the key. An entry that has one need not move to the engine: of a
 *                row that is written again and again that sees only what it has become.
 *   predecessor  Of a row that is in a list (row-lists.ts): the one that was written before it,
 *                whatever its key. So the records of a slot are found, and what is due at a time,
 *                though nothing in here is in order.
 *
 * Positions count all bytes that ever went in, so they only grow.
 */
import { assert } from '../../../base/assert.ts';
import { copyInto, own, view, viewOf } from '../../../base/bytes.ts';
import { PlaceIndex } from '../../../base/place-index.ts';
import { fetched } from '../../../base/prefetch.ts';
import { hashOfRowKey } from '../keys.ts';
import type { Range, RowChange } from '../storage.ts';
import {
  deletedLength,
  entryHeadBytes,
  entryLength,
  frameHeadBytes,
  frameLength,
  frameNumber,
} from './frame.ts';
import { listCount, listOf } from './row-lists.ts';

const hashAt = 8;
const successorAt = 12;
const predecessorAt = 16;
/** How many words an entry has up to the end of a typical key. */
const keyWords = 11;
/**
 * For how many entries of a frame memory is read ahead; frames seldom have more (write-batch.ts).
 */
const aheadMax = 2048;

/** The oldest frames, to be moved to the engine. */
export interface Chunk {
  /** Views that are valid until `moved` is called. */
  readonly changes: readonly RowChange[];
  /** The position after the chunk. */
  readonly end: number;
  /**
   * The number of its last frame; undefined if the chunk is only the gap at the end of the memory.
   */
  readonly number: number | undefined;
}

export class ObjectBuffer {
  readonly #size: number;
  readonly #secret: number;
  readonly #memory: ArrayBuffer;
  /** The memory of the buffer. */
  readonly #bytes: Buffer;
  readonly #words: DataView;
  /**
   * The same memory as words in the processor's byte order, for reading ahead and comparing only.
   */
  readonly #aligned: Uint32Array;
  readonly #index = new PlaceIndex();
  /** The hashes, then the places, that a frame is about to need. */
  readonly #ahead = new Uint32Array(aheadMax);
  /** Entries by the first byte of their key. */
  readonly #families = new Uint32Array(256);
  /** The row of each list that was written last, encoded as in the head of an entry. */
  readonly #lists = new Uint32Array(listCount);
  #start = 0;
  #end = 0;
  /** The position of the frame that was added and not published yet. */
  #added = { at: 0, end: 0 };

  /**
   * `size`: a power of two, at most 2^32 bytes. `secret`: any number that clients cannot know
   * (keys.ts).
   */
  constructor(size: number, secret: number) {
    this.#secret = secret;
    assert(size % 8 === 0 && Math.log2(size) % 1 === 0, 'the size is a power of two');
    this.#size = size;
    this.#memory = new ArrayBuffer(size);
    this.#bytes = Buffer.from(this.#memory);
    this.#words = new DataView(this.#memory);
    this.#aligned = new Uint32Array(this.#memory);
  }

  /** Everything before this position is in the engine. */
  get start(): number {
    return this.#start;
  }

  /** The position after the newest published frame. */
  get end(): number {
    return this.#end;
  }

  get usedBytes(): number {
    return this.#end - this.#start;
  }

  /** Whether the frame of these changes could never fit. */
  isTooLong(changes: readonly RowChange[]): boolean {
    return frameLength(changes) > this.#size / 4;
  }

  /**
   * Adds the frame of a batch and returns it; the log fills in the head. Undefined if there is no
   * room. Readers see it after `publish`; until then another `add` replaces it.
   */
  add(changes: readonly RowChange[]): Buffer | undefined {
    const length = frameLength(changes);
    const at = this.#reserve(length);
    if (at < 0) return undefined;
    this.#words.setUint32(at, length, true);
    let offset = at + frameHeadBytes;
    for (const { key, row } of changes) offset = this.#put(offset, key, row);
    return view(this.#bytes, at, at + length);
  }

  /** Adds a frame that was read from the log; false if there is no room. */
  restore(frame: Buffer): boolean {
    const at = this.#reserve(frame.length);
    if (at < 0) return false;
    copyInto(this.#bytes, at, frame);
    const end = at + frame.length;
    // The process that wrote it had another secret.
    for (let entry = at + frameHeadBytes; entry < end; entry = this.#behind(entry)) {
      const { key } = this.#changeAt(entry);
      this.#words.setUint32(entry + hashAt, hashOfRowKey(key, this.#secret), true);
    }
    return true;
  }

  /** The added frame is in the log: readers see its rows from now on. */
  publish(): void {
    const { at, end } = this.#added;
    const frameEnd = at + this.#u32(at);
    this.#prefetch(at + frameHeadBytes, frameEnd);
    for (let entry = at + frameHeadBytes; entry < frameEnd; entry = this.#behind(entry)) {
      const hash = this.#u32(entry + hashAt);
      const key = entry + entryHeadBytes;
      const cell = this.#find(hash, this.#bytes, key, this.#u32(entry + 4));
      this.#count(key, 1);
      if (cell < 0) this.#index.insert(hash, entry / 8);
      else {
        this.#words.setUint32(this.#index.placeAt(cell) * 8 + successorAt, entry / 8 + 1, true);
        this.#index.move(cell, entry / 8);
      }
      const list = listOf(this.#bytes, key);
      if (list < 0) continue;
      this.#words.setUint32(entry + predecessorAt, this.#lists[list] as number, true);
      this.#lists[list] = entry / 8 + 1;
    }
    this.#end = end;
  }

  /** Reads memory ahead for these entries: their lists, and the older rows of their keys. */
  #prefetch(start: number, end: number): void {
    const ahead = this.#ahead;
    const lists = this.#lists;
    let count = 0;
    let sum = 0;
    for (let entry = start; entry < end && count < aheadMax; entry = this.#behind(entry)) {
      ahead[count] = this.#u32(entry + hashAt);
      count += 1;
      const list = listOf(this.#bytes, entry + entryHeadBytes);
      if (list >= 0) sum ^= lists[list] as number;
    }
    count = this.#index.firstPlaces(ahead, count, ahead);
    const words = this.#aligned;
    const mask = words.length - 1;
    for (let at = 0; at < count; at += 1) {
      const word = (ahead[at] as number) * 2;
      sum ^= (words[word] as number) ^ (words[(word + keyWords) & mask] as number);
    }
    fetched(sum);
  }

  /** The row, as a view; undefined if the key is not in the buffer. */
  get(key: Buffer): Buffer | 'deleted' | undefined {
    if (this.#index.count === 0) return undefined;
    const cell = this.#find(hashOfRowKey(key, this.#secret), key, 0, key.length);
    if (cell < 0) return undefined;
    const entry = this.#index.placeAt(cell) * 8;
    const length = this.#rowLength(entry);
    if (length === deletedLength) return 'deleted';
    return viewOf(this.#memory, entry + entryHeadBytes + key.length, length);
  }

  /** Whether the buffer may have rows in the range. */
  mayHold({ from, to }: Range): boolean {
    const last = to.length === 1 ? (to[0] ?? 0) - 1 : (to[0] ?? 0);
    for (let family = from[0] ?? 0; family <= last; family += 1) {
      if (this.#families[family] !== 0) return true;
    }
    return false;
  }

  /** Whether the list may have rows. */
  hasList(list: number): boolean {
    return this.#lists[list] !== 0;
  }

  /**
   * Copies of the rows of a list that are in a range, ordered by key; undefined if more than `max`
   * entries must be read for that.
   */
  listed(list: number, { from, to }: Range, max: number): readonly RowChange[] | undefined {
    const startAt = this.#start % this.#size;
    const found: RowChange[] = [];
    let newer = this.usedBytes;
    let count = 0;
    for (let link = this.#lists[list] as number; link !== 0; count += 1) {
      if (count === max) return undefined;
      const entry = (link - 1) * 8;
      const distance = (entry - startAt + this.#size) % this.#size;
      // The predecessor has moved, and newer frames may have taken its memory.
      if (distance >= newer) break;
      newer = distance;
      link = this.#u32(entry + predecessorAt);
      if (this.#u32(entry + successorAt) !== 0) continue;
      if (this.#isBelow(entry, from) || !this.#isBelow(entry, to)) continue;
      const { key, row } = this.#changeAt(entry);
      found.push({ key: own(key), row: row && own(row) });
    }
    return found.sort((a, b) => a.key.compare(b.key));
  }

  /** Copies of all rows in a range, in its order; reads the whole buffer. */
  rowsOf({ from, to, reverse = false }: Range): readonly RowChange[] {
    const found: RowChange[] = [];
    this.#eachFrame(this.#end, (at, frameEnd) => {
      for (let entry = at + frameHeadBytes; entry < frameEnd; entry = this.#behind(entry)) {
        if (this.#u32(entry + successorAt) !== 0) continue;
        if (this.#isBelow(entry, from) || !this.#isBelow(entry, to)) continue;
        const { key, row } = this.#changeAt(entry);
        found.push({ key: own(key), row: row && own(row) });
      }
    });
    const sign = reverse ? -1 : 1;
    return found.sort((a, b) => sign * a.key.compare(b.key));
  }

  /**
   * The oldest frames, about `bytes` long and not beyond `to`. Leaves out rows that have a
   * successor before `synced`, which must not be beyond `to`.
   */
  next(to: number, synced: number, bytes: number): Chunk {
    const changes: RowChange[] = [];
    const syncedBytes = synced - this.#start;
    const startAt = this.#start % this.#size;
    let number: number | undefined;
    const end = this.#eachFrame(Math.min(to, this.#start + bytes), (at, frameEnd) => {
      number = frameNumber(this.#bytes, at);
      for (let entry = at + frameHeadBytes; entry < frameEnd; entry = this.#behind(entry)) {
        const successor = this.#u32(entry + successorAt);
        const distance = (successor - 1) * 8 - startAt;
        const isLost = (distance < 0 ? distance + this.#size : distance) >= syncedBytes;
        if (successor === 0 || isLost) changes.push(this.#changeAt(entry));
      }
    });
    return { changes, end, number };
  }

  /** The engine has everything before this position, so the buffer drops it. */
  moved(end: number): void {
    this.#eachFrame(end, (at, frameEnd) => {
      for (let entry = at + frameHeadBytes; entry < frameEnd; entry = this.#behind(entry)) {
        const key = entry + entryHeadBytes;
        this.#count(key, -1);
        const list = listOf(this.#bytes, key);
        if (list >= 0 && this.#lists[list] === entry / 8 + 1) this.#lists[list] = 0;
        if (this.#u32(entry + successorAt) !== 0) continue;
        this.#index.removeAt(this.#index.cellOf(this.#u32(entry + hashAt), entry / 8));
      }
    });
    this.#start = end;
  }

  /** Finds room for a frame; -1: there is none. */
  #reserve(length: number): number {
    let at = this.#end % this.#size;
    let end = this.#end + length;
    const rest = this.#size - at;
    if (length > rest) end += rest;
    // The buffer is never completely full, because a distance of its whole size would look like 0.
    if (end - this.#start >= this.#size) return -1;
    if (length > rest) {
      this.#words.setUint32(at, 0, true);
      at = 0;
    }
    this.#added = { at, end };
    return at;
  }

  /**
   * Visits frames from the oldest on, as long as they begin before `to`. Returns the end of the
   * last one.
   */
  #eachFrame(to: number, visit: (at: number, end: number) => void): number {
    let position = this.#start;
    while (position < to) {
      const at = position % this.#size;
      const length = this.#u32(at);
      if (length > 0) visit(at, at + length);
      position += length === 0 ? this.#size - at : length;
    }
    return position;
  }

  #put(entry: number, key: Buffer, row: Buffer | undefined): number {
    this.#words.setUint32(entry, row === undefined ? deletedLength : row.length, true);
    this.#words.setUint32(entry + 4, key.length, true);
    this.#words.setUint32(entry + hashAt, hashOfRowKey(key, this.#secret), true);
    this.#words.setUint32(entry + successorAt, 0, true);
    this.#words.setUint32(entry + predecessorAt, 0, true);
    copyInto(this.#bytes, entry + entryHeadBytes, key);
    if (row !== undefined) copyInto(this.#bytes, entry + entryHeadBytes + key.length, row);
    return this.#behind(entry);
  }

  #changeAt(entry: number): RowChange {
    const length = this.#rowLength(entry);
    const start = entry + entryHeadBytes;
    const keyEnd = start + this.#u32(entry + 4);
    return {
      key: viewOf(this.#memory, start, keyEnd - start),
      row: length === deletedLength ? undefined : viewOf(this.#memory, keyEnd, length),
    };
  }

  #behind(entry: number): number {
    const length = this.#rowLength(entry);
    return entry + entryLength(this.#u32(entry + 4), length === deletedLength ? 0 : length);
  }

  /** The cell of the index for a key, which is `length` bytes of `source`. */
  #find(hash: number, source: Buffer, start: number, length: number): number {
    const index = this.#index;
    for (let cell = index.first(hash); cell >= 0; cell = index.next(cell, hash)) {
      const entry = index.placeAt(cell) * 8;
      if (this.#u32(entry + 4) === length && this.#isAt(entry, source, start, length)) return cell;
    }
    return -1;
  }

  #isAt(entry: number, source: Buffer, start: number, length: number): boolean {
    const bytes = this.#bytes;
    const key = entry + entryHeadBytes;
    for (let offset = 0; offset < length; offset += 1) {
      if (bytes[key + offset] !== source[start + offset]) return false;
    }
    return true;
  }

  /** Whether the key of the entry comes before this one. */
  #isBelow(entry: number, key: Buffer): boolean {
    const bytes = this.#bytes;
    const start = entry + entryHeadBytes;
    const length = this.#u32(entry + 4);
    for (let at = 0; at < length && at < key.length; at += 1) {
      const difference = (bytes[start + at] as number) - (key[at] as number);
      if (difference !== 0) return difference < 0;
    }
    return length < key.length;
  }

  #count(key: number, change: number): void {
    const family = this.#bytes[key] as number;
    this.#families[family] = (this.#families[family] as number) + change;
  }

  /** The length of the entry's row; `deletedLength` if it deletes the key. */
  #rowLength(entry: number): number {
    return this.#words.getInt32(entry, true);
  }

  #u32(at: number): number {
    return this.#words.getUint32(at, true);
  }
}
