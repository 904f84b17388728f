/**
 * Reads stored rows page by page, each with a cursor of its own: what is done with a page may wait
 * for other nodes, and the storage cannot open its engine again while a cursor is open
 * (storage/engine/log/renewed-engine.ts).
 */
import { justAbove } from '../../engine/keys.ts';
import type { Put, Range } from '../../engine/storage.ts';
import type { Store } from '../../engine/store.ts';

export interface RowPage {
  readonly rows: readonly Put[];
  /** The range has no more. False: it may have. */
  readonly isLast: boolean;
}

/** A page ends early with so many bytes of rows. */
const pageBytes = 64 * 1024;

/** The first rows of a range. */
export async function readPage(store: Store, range: Range, count: number): Promise<RowPage> {
  const cursor = store.cursor(range);
  const rows: Put[] = [];
  try {
    for (let bytes = 0; rows.length < count && bytes < pageBytes; ) {
      const more = await cursor.next(count - rows.length);
      if (more.length === 0) return { rows, isLast: true };
      for (const row of more) {
        rows.push(row);
        bytes += row.value.length;
      }
    }
    return { rows, isLast: false };
  } finally {
    await cursor.close();
  }
}

/** All rows of a range, so many at a time. The last page may be empty. */
export async function* pagesOf(
  store: Store,
  range: Range,
  count: number,
): AsyncGenerator<RowPage, void, void> {
  for (let { from } = range; ; ) {
    const page = await readPage(store, { ...range, from }, count);
    yield page;
    const last = page.rows.at(-1);
    if (page.isLast || last === undefined) return;
    from = justAbove(last.key);
  }
}
