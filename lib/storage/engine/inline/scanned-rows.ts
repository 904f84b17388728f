/**
 * Keeps the rows that a scan of keys has just passed, until the next write. Eviction and most clients
 * go on to use some of those keys, and a point read costs as much as scanning ten rows.
 */
import { copyInto, pooledCopy, sameBytes, view } from '../../../base/bytes.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { OffsetIndex } from '../../../base/offset-index.ts';
import { hashOfRowKey } from '../keys.ts';
import type { Cursor, KeyRange, StorageEntry } from '../storage.ts';
import type { StoredRows } from './inline-reads.ts';

const maxBytes = 2 * 1024 * 1024;
const firstBytes = 16 * 1024;
/** A row is not kept if it and its key together exceed this size. */
const maxEntryBytes = 12 * 1024;
const headerBytes = 4;

export class ScannedRows implements StoredRows {
  readonly #stored: StoredRows;
  readonly #secret: number;
  /**
   * Copies of the rows, because retaining their buffers would cause frequent full garbage collections.
   *
   *   entry = key length u16 | row length u16 | key | row
   */
  #entries = Buffer.alloc(0);
  #index = new OffsetIndex();
  #bytes = 0;
  /** Identifies the period since the last write. Undefined during a write. */
  #period: object | undefined = {};

  /** `secret` seeds the key hash and must be unknown to clients. */
  constructor(stored: StoredRows, secret: number) {
    this.#stored = stored;
    this.#secret = secret;
  }

  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    const mayBeKept = this.#bytes > 0 && key.length <= maxEntryBytes;
    const kept = mayBeKept ? this.#find(key, hashOfRowKey(key, this.#secret)) : undefined;
    return kept === undefined ? this.#stored.get(key, isUrgent) : pooledCopy(kept);
  }

  cursor(range: KeyRange): Cursor {
    const cursor = this.#stored.cursor(range);
    const period = this.#period;
    if (range.skipsElements !== true || period === undefined) return cursor;
    return {
      next: async (count) => {
        const page = await cursor.next(count);
        if (period === this.#period) for (const entry of page) this.#keep(entry);
        return page;
      },
      close: () => cursor.close(),
    };
  }

  /** Runs `write` with the cache emptied and disabled. Use it for every write, one at a time. */
  async whileWriting<T>(write: () => Promise<T>): Promise<T> {
    this.#period = undefined;
    this.#clear();
    try {
      return await write();
    } finally {
      this.#period = {};
    }
  }

  /** Returns a view of the row. */
  #find(key: Buffer, hash: number): Buffer | undefined {
    const [index, entries] = [this.#index, this.#entries];
    for (let cell = index.first(hash); cell >= 0; cell = index.next(cell, hash)) {
      const at = index.offsetAt(cell);
      const rowAt = at + headerBytes + entries.readUInt16LE(at);
      if (sameBytes(view(entries, at + headerBytes, rowAt), key))
        return view(entries, rowAt, rowAt + entries.readUInt16LE(at + 2));
    }
    return undefined;
  }

  #keep({ key, value }: StorageEntry): void {
    if (key.length + value.length > maxEntryBytes) return;
    const hash = hashOfRowKey(key, this.#secret);
    if (this.#find(key, hash) !== undefined) return;
    const at = this.#reserve(headerBytes + key.length + value.length);
    const entries = this.#entries;
    entries.writeUInt16LE(key.length, at);
    entries.writeUInt16LE(value.length, at + 2);
    copyInto(entries, at + headerBytes, key);
    copyInto(entries, at + headerBytes + key.length, value);
    this.#index.insert(hash, at);
  }

  #reserve(length: number): number {
    if (this.#bytes + length > maxBytes) this.#clear();
    const at = this.#bytes;
    this.#bytes += length;
    if (this.#bytes > this.#entries.length)
      this.#entries = Buffer.concat(
        [this.#entries],
        Math.max(2 * this.#entries.length, firstBytes),
      );
    return at;
  }

  #clear(): void {
    if (this.#bytes > 0) this.#index = new OffsetIndex();
    this.#bytes = 0;
  }
}
