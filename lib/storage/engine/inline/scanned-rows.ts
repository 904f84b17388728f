/**
 * Keeps the rows that a scan of keys has just passed, until the next write. Eviction and most clients
 * go on to use some of those keys, and a point read costs as much as scanning ten rows.
 */

import type { MaybePromise } from '../../../base/maybe-promise.ts';
import type { Cursor, KeyRange } from '../storage.ts';
import type { StoredRows } from './inline-reads.ts';
import { RowCache } from './row-cache.ts';

export class ScannedRows implements StoredRows {
  readonly #stored: StoredRows;
  readonly #rows: RowCache;
  /** Identifies the period since the last write. Undefined during a write. */
  #period: object | undefined = {};

  /** `secret` seeds the key hash and must be unknown to clients. */
  constructor(stored: StoredRows, secret: number) {
    this.#stored = stored;
    this.#rows = new RowCache(secret);
  }

  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined> {
    return this.#rows.get(key) ?? this.#stored.get(key, isUrgent);
  }

  cursor(range: KeyRange): Cursor {
    const cursor = this.#stored.cursor(range);
    const period = this.#period;
    if (range.skipsElements !== true || period === undefined) return cursor;
    return {
      next: async (count) => {
        const page = await cursor.next(count);
        if (period === this.#period) for (const { key, value } of page) this.#rows.set(key, value);
        return page;
      },
      close: () => cursor.close(),
    };
  }

  /** Runs `write` with the cache emptied and disabled. Use it for every write, one at a time. */
  async whileWriting<T>(write: () => Promise<T>): Promise<T> {
    this.#period = undefined;
    this.#rows.clear();
    try {
      return await write();
    } finally {
      this.#period = {};
    }
  }
}
