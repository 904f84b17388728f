/**
 * Pages through stored rows with a new cursor for each page. Processing a page may wait for other
 * nodes, and an open cursor would prevent the engine from being reopened
 * (storage/engine/log/reopening-engine.ts).
 */
import { keySuccessor } from '../../engine/keys.ts';
import type { KeyRange, StorageEntry } from '../../engine/storage.ts';
import type { Store } from '../../engine/store.ts';

export interface RowPage {
  readonly rows: readonly StorageEntry[];
  /** True if the range is exhausted. False does not guarantee that more rows follow. */
  readonly isLast: boolean;
}

/** A page ends early once its rows reach this size. */
const pageBytes = 64 * 1024;

/** Reads up to `count` rows from the start of a range. */
export async function readPage(
  store: Pick<Store, 'cursor'>,
  range: KeyRange,
  count: number,
): Promise<RowPage> {
  const cursor = store.cursor(range);
  const rows: StorageEntry[] = [];
  try {
    for (let bytes = 0; rows.length < count && bytes < pageBytes;) {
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

/** Yields all rows of a range in pages of up to `count`. The last page may be empty. */
export async function* readRowPages(
  store: Store,
  range: KeyRange,
  count: number,
): AsyncGenerator<RowPage, void, void> {
  for (let { from } = range; ;) {
    const page = await readPage(store, { ...range, from }, count);
    yield page;
    const last = page.rows.at(-1);
    if (page.isLast || last === undefined) return;
    from = keySuccessor(last.key);
  }
}
