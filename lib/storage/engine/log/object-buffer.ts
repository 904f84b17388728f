/**
 * Holds the rows that are in the commit log but not yet in the engine (the object buffer of Dynamo,
 * section 6.1). Frames (frame.ts) are stored consecutively in a ring buffer; a length of 0 marks
 * the wraparound.
 *
 * The last 8 bytes of an entry header link to two other entries. A link is offset / 8 + 1, or 0 for
 * none.
 *
 *   successor    A newer row for the same key. A superseded entry need not be flushed, so the
 *                engine sees only the latest version of a frequently written row.
 *   predecessor  The previous entry in the same list (row-lists.ts), whatever its key. The lists
 *                find records by slot and cleanup entries by time in the unordered buffer.
 *
 * Positions count all bytes ever added, so they increase monotonically.
 */
import { assert } from '../../../base/assert.ts';
import { arrayBufferView, copyInto, pooledCopy, view } from '../../../base/bytes.ts';
import { OffsetIndex } from '../../../base/offset-index.ts';
import { consumePrefetched } from '../../../base/prefetch.ts';
import { parentKeyOf } from '../element-keys.ts';
import { hashOfRowKey } from '../keys.ts';
import type { KeyRange, RowChange } from '../storage.ts';
import {
  deletedLength,
  entryHeaderBytes,
  entryLength,
  frameHeaderBytes,
  frameLength,
  frameNumber,
} from './frame.ts';
import { rowListCount, rowListOf } from './row-lists.ts';

const hashAt = 8;
const successorAt = 12;
const predecessorAt = 16;
/** Number of 32-bit words from the start of an entry to the end of a typical key. */
const keyWords = 11;
/** Maximum number of entries prefetched per frame. Frames rarely have more (write-batch.ts). */
const maxPrefetchEntries = 2048;

/** The changes that are written to the engine atomically. */
export interface FlushPart {
  /** Views into the buffer, valid until `release` is called. */
  readonly changes: readonly RowChange[];
  /**
   * The frame number to record as flushed with this part, so that recovery replays the whole batch.
   * Omitted on the last part, which records the batch's own number.
   */
  readonly frame?: number;
}

/** The oldest frames in the buffer, to be flushed to the engine and then released together. */
export interface FlushBatch {
  /**
   * Returns the changes in parts of about `partBytes`. Parts are created on demand, so that the objects
   * for all rows of a large transaction never exist at once.
   */
  parts(partBytes: number): Iterable<FlushPart>;
  /** Buffer position just past the last frame. */
  readonly end: number;
  /**
   * Number of the last frame, or undefined if the batch covers only the padding before the
   * wraparound.
   */
  readonly number: number | undefined;
}

export class ObjectBuffer {
  readonly #size: number;
  readonly #secret: number;
  readonly #memory: ArrayBuffer;
  readonly #bytes: Buffer;
  readonly #words: DataView;
  /** The same memory as native-endian words, used only for prefetching and comparison. */
  readonly #aligned: Uint32Array;
  readonly #index = new OffsetIndex();
  /** Scratch space for prefetching. Holds a frame's key hashes, then the matching entry offsets. */
  readonly #prefetchScratch = new Uint32Array(maxPrefetchEntries);
  /** Number of entries in each key family, indexed by the first key byte. */
  readonly #familyCounts = new Uint32Array(256);
  /** Link to the newest entry of each list, encoded as in an entry header. */
  readonly #lists = new Uint32Array(rowListCount);
  #start = 0;
  #end = 0;
  /** Position of the frame that has been added but not yet published. */
  #added = { at: 0, end: 0 };

  /**
   * `size` must be a power of two, at most 2^32 bytes. `secret` seeds the key hash and must be
   * unknown to clients (keys.ts).
   */
  constructor(size: number, secret: number) {
    this.#secret = secret;
    assert(size % 8 === 0 && Math.log2(size) % 1 === 0, 'the buffer size must be a power of two');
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

  /** True if the batch is too large to go through the buffer. */
  isOversized(changes: readonly RowChange[]): boolean {
    return frameLength(changes) > this.#size / 4;
  }

  /**
   * Encodes a batch as a frame and returns it, or returns undefined if the buffer is full. The
   * commit log fills in the header. The frame becomes visible on `publish`; until then another
   * `add` overwrites it.
   */
  add(changes: readonly RowChange[]): Buffer | undefined {
    const length = frameLength(changes);
    const at = this.#reserve(length);
    if (at < 0) return undefined;
    this.#words.setUint32(at, length, true);
    let offset = at + frameHeaderBytes;
    for (const { key, row } of changes) offset = this.#put(offset, key, row);
    return view(this.#bytes, at, at + length);
  }

  /** Adds a frame recovered from the log. Returns false if the buffer is full. */
  restore(frame: Buffer): boolean {
    const at = this.#reserve(frame.length);
    if (at < 0) return false;
    copyInto(this.#bytes, at, frame);
    const end = at + frame.length;
    // Rehash the keys, because the process that wrote the frame used a different secret.
    for (let entry = at + frameHeaderBytes; entry < end; entry = this.#nextEntry(entry)) {
      const { key } = this.#changeAt(entry);
      this.#words.setUint32(entry + hashAt, hashOfRowKey(key, this.#secret), true);
    }
    return true;
  }

  /** Makes the last added frame visible to readers. Call once the frame is in the commit log. */
  publish(): void {
    const { at, end } = this.#added;
    const frameEnd = at + this.#u32(at);
    this.#prefetch(at + frameHeaderBytes, frameEnd);
    for (let entry = at + frameHeaderBytes; entry < frameEnd; entry = this.#nextEntry(entry)) {
      const hash = this.#u32(entry + hashAt);
      const key = entry + entryHeaderBytes;
      const cell = this.#find(hash, this.#bytes, key, this.#u32(entry + 4));
      this.#count(key, 1);
      if (cell < 0) this.#index.insert(hash, entry / 8);
      else {
        this.#words.setUint32(this.#index.offsetAt(cell) * 8 + successorAt, entry / 8 + 1, true);
        this.#index.move(cell, entry / 8);
      }
      const list = rowListOf(this.#bytes, key);
      if (list < 0) continue;
      this.#words.setUint32(entry + predecessorAt, this.#lists[list] as number, true);
      this.#lists[list] = entry / 8 + 1;
    }
    this.#end = end;
  }

  /** Loads the list heads and previous rows for these entries into the CPU cache. */
  #prefetch(start: number, end: number): void {
    const scratch = this.#prefetchScratch;
    const lists = this.#lists;
    let count = 0;
    let sum = 0;
    for (
      let entry = start;
      entry < end && count < maxPrefetchEntries;
      entry = this.#nextEntry(entry)
    ) {
      scratch[count] = this.#u32(entry + hashAt);
      count += 1;
      const list = rowListOf(this.#bytes, entry + entryHeaderBytes);
      if (list >= 0) sum ^= lists[list] as number;
    }
    count = this.#index.firstOffsets(scratch, count, scratch);
    const words = this.#aligned;
    const mask = words.length - 1;
    for (let at = 0; at < count; at += 1) {
      const word = (scratch[at] as number) * 2;
      sum ^= (words[word] as number) ^ (words[(word + keyWords) & mask] as number);
    }
    consumePrefetched(sum);
  }

  /** Returns a view of the row, or undefined if the key is not in the buffer. */
  get(key: Buffer): Buffer | 'deleted' | undefined {
    if (this.#index.count === 0) return undefined;
    const cell = this.#find(hashOfRowKey(key, this.#secret), key, 0, key.length);
    if (cell < 0) return undefined;
    const entry = this.#index.offsetAt(cell) * 8;
    const length = this.#rowLength(entry);
    if (length === deletedLength) return 'deleted';
    return arrayBufferView(this.#memory, entry + entryHeaderBytes + key.length, length);
  }

  /** Whether the buffer may have rows in the range. */
  mayHold({ from, to }: KeyRange): boolean {
    const last = to.length === 1 ? (to[0] ?? 0) - 1 : (to[0] ?? 0);
    for (let family = from[0] ?? 0; family <= last; family += 1) {
      if (this.#familyCounts[family] !== 0) return true;
    }
    return false;
  }

  /** Whether the list may have rows. */
  hasList(list: number): boolean {
    return this.#lists[list] !== 0;
  }

  /**
   * Returns copies of the list's rows within the range, sorted by key. Returns undefined if that
   * would visit more than `max` entries.
   */
  rowsInList(
    list: number,
    { from, to, skipsElements }: KeyRange,
    max: number,
  ): readonly RowChange[] | undefined {
    const startAt = this.#start % this.#size;
    const found: RowChange[] = [];
    let newer = this.usedBytes;
    let count = 0;
    for (let link = this.#lists[list] as number; link !== 0; count += 1) {
      if (count === max) return undefined;
      const entry = (link - 1) * 8;
      const distance = (entry - startAt + this.#size) % this.#size;
      // The predecessor has been flushed, and newer frames may have reused its memory.
      if (distance >= newer) break;
      newer = distance;
      link = this.#u32(entry + predecessorAt);
      if (this.#u32(entry + successorAt) !== 0) continue;
      if (this.#isKeyBefore(entry, from) || !this.#isKeyBefore(entry, to)) continue;
      const { key, row } = this.#changeAt(entry);
      if (skipsElements === true && parentKeyOf(key) !== undefined) continue;
      found.push({ key: pooledCopy(key), row: row && pooledCopy(row) });
    }
    return found.sort((a, b) => a.key.compare(b.key));
  }

  /** Returns copies of all rows in the range, in iteration order. Scans the whole buffer. */
  rowsInRange({ from, to, reverse = false }: KeyRange): readonly RowChange[] {
    const found: RowChange[] = [];
    this.#forEachFrame(this.#end, (at, frameEnd) => {
      for (let entry = at + frameHeaderBytes; entry < frameEnd; entry = this.#nextEntry(entry)) {
        if (this.#u32(entry + successorAt) !== 0) continue;
        if (this.#isKeyBefore(entry, from) || !this.#isKeyBefore(entry, to)) continue;
        const { key, row } = this.#changeAt(entry);
        found.push({ key: pooledCopy(key), row: row && pooledCopy(row) });
      }
    });
    const sign = reverse ? -1 : 1;
    return found.sort((a, b) => sign * a.key.compare(b.key));
  }

  /**
   * Returns about `bytes` of the oldest frames, stopping at position `to`. Omits rows that were
   * overwritten before position `synced`, which must not exceed `to`.
   */
  nextFlushBatch(to: number, synced: number, bytes: number): FlushBatch {
    const frames: number[] = [];
    const end = this.#forEachFrame(Math.min(to, this.#start + bytes), (at) => frames.push(at));
    const last = frames.at(-1);
    return {
      parts: (partBytes) => this.#partsOf(frames, synced, partBytes),
      end,
      number: last === undefined ? undefined : frameNumber(this.#bytes, last),
    };
  }

  *#partsOf(frames: readonly number[], synced: number, partBytes: number): Iterable<FlushPart> {
    const syncedBytes = synced - this.#start;
    const startAt = this.#start % this.#size;
    let changes: RowChange[] = [];
    let bytes = 0;
    for (const at of frames) {
      const frameEnd = at + this.#u32(at);
      for (let entry = at + frameHeaderBytes; entry < frameEnd; entry = this.#nextEntry(entry)) {
        const successor = this.#u32(entry + successorAt);
        const distance = (successor - 1) * 8 - startAt;
        const isSuccessorUnsynced =
          (distance < 0 ? distance + this.#size : distance) >= syncedBytes;
        if (successor !== 0 && !isSuccessorUnsynced) continue;
        if (bytes >= partBytes) {
          yield { changes, frame: frameNumber(this.#bytes, frames[0] as number) - 1 };
          changes = [];
          bytes = 0;
        }
        changes.push(this.#changeAt(entry));
        bytes += this.#nextEntry(entry) - entry;
      }
    }
    yield { changes };
  }

  /** Drops everything before position `end` after it has been flushed to the engine. */
  release(end: number): void {
    this.#forEachFrame(end, (at, frameEnd) => {
      for (let entry = at + frameHeaderBytes; entry < frameEnd; entry = this.#nextEntry(entry)) {
        const key = entry + entryHeaderBytes;
        this.#count(key, -1);
        const list = rowListOf(this.#bytes, key);
        if (list >= 0 && this.#lists[list] === entry / 8 + 1) this.#lists[list] = 0;
        if (this.#u32(entry + successorAt) !== 0) continue;
        this.#index.removeAt(this.#index.cellOf(this.#u32(entry + hashAt), entry / 8));
      }
    });
    this.#start = end;
  }

  /** Reserves space for a frame and returns its offset, or -1 if the buffer is full. */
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
   * Visits the frames that start before position `to`, oldest first. Returns the end position of
   * the last one.
   */
  #forEachFrame(to: number, visit: (at: number, end: number) => void): number {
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
    copyInto(this.#bytes, entry + entryHeaderBytes, key);
    if (row !== undefined) copyInto(this.#bytes, entry + entryHeaderBytes + key.length, row);
    return this.#nextEntry(entry);
  }

  #changeAt(entry: number): RowChange {
    const length = this.#rowLength(entry);
    const start = entry + entryHeaderBytes;
    const keyEnd = start + this.#u32(entry + 4);
    return {
      key: arrayBufferView(this.#memory, start, keyEnd - start),
      row: length === deletedLength ? undefined : arrayBufferView(this.#memory, keyEnd, length),
    };
  }

  #nextEntry(entry: number): number {
    const length = this.#rowLength(entry);
    return entry + entryLength(this.#u32(entry + 4), length === deletedLength ? 0 : length);
  }

  /** Returns the index cell for the key in `source` at `start`, or -1 if the key is absent. */
  #find(hash: number, source: Buffer, start: number, length: number): number {
    const index = this.#index;
    for (let cell = index.first(hash); cell >= 0; cell = index.next(cell, hash)) {
      const entry = index.offsetAt(cell) * 8;
      if (this.#u32(entry + 4) === length && this.#keyEquals(entry, source, start, length))
        return cell;
    }
    return -1;
  }

  #keyEquals(entry: number, source: Buffer, start: number, length: number): boolean {
    const bytes = this.#bytes;
    const key = entry + entryHeaderBytes;
    for (let offset = 0; offset < length; offset += 1) {
      if (bytes[key + offset] !== source[start + offset]) return false;
    }
    return true;
  }

  /** True if the entry's key sorts before `key`. */
  #isKeyBefore(entry: number, key: Buffer): boolean {
    const bytes = this.#bytes;
    const start = entry + entryHeaderBytes;
    const length = this.#u32(entry + 4);
    for (let at = 0; at < length && at < key.length; at += 1) {
      const difference = (bytes[start + at] as number) - (key[at] as number);
      if (difference !== 0) return difference < 0;
    }
    return length < key.length;
  }

  #count(key: number, change: number): void {
    const family = this.#bytes[key] as number;
    this.#familyCounts[family] = (this.#familyCounts[family] as number) + change;
  }

  /** The length of the entry's row; `deletedLength` if it deletes the key. */
  #rowLength(entry: number): number {
    return this.#words.getInt32(entry, true);
  }

  #u32(at: number): number {
    return this.#words.getUint32(at, true);
  }
}
