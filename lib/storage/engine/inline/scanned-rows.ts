/**
 * Keeps the rows that a scan of keys has just passed, until the next write. Eviction and most clients
 * go on to use some of those keys, and a point read costs as much as scanning ten rows.
 */
import { mapKey } from '../../../base/bytes.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Cursor, KeyRange, StorageEntry } from '../storage.ts';
import type { StoredRows } from './inline-reads.ts';

const maxBytes = 2 * 1024 * 1024;
/** A row is not kept if it and its key together exceed this size. */
const maxEntryBytes = 4096;
/** Approximate memory per row, apart from its contents. */
const overheadBytes = 200;

export class ScannedRows implements StoredRows {
  readonly #stored: StoredRows;
  readonly #rows = new Map<string, Buffer>();
  #bytes = 0;
  /** Identifies the period since the last write. Undefined during a write. */
  #period: object | undefined = {};

  constructor(stored: StoredRows) {
    this.#stored = stored;
  }

  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    const mayBeKept = this.#rows.size > 0 && key.length <= maxEntryBytes;
    return (mayBeKept ? this.#rows.get(mapKey(key)) : undefined) ?? this.#stored.get(key, isUrgent);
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

  #keep({ key, value }: StorageEntry): void {
    const bytes = key.length + value.length;
    if (bytes > maxEntryBytes) return;
    if (this.#bytes > maxBytes) this.#clear();
    this.#rows.set(mapKey(key), value);
    this.#bytes += overheadBytes + bytes;
  }

  #clear(): void {
    if (this.#rows.size > 0) this.#rows.clear();
    this.#bytes = 0;
  }
}
