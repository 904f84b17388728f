/**
 * A cursor that merges the engine's rows with the object buffer. It advances in windows that cover
 * a few hundred buffered rows each. Those rows are copied in the same tick in which the engine
 * cursor is opened, so each window is a consistent view and need not wait for a flush.
 */
import { emptyBytes } from '../../../base/bytes.ts';
import type { Cursor, KeyRange, RowChange, StorageEntry } from '../storage.ts';
import type { ObjectBuffer } from './object-buffer.ts';
import type { RowListRange } from './row-lists.ts';

/** Approximate limit on the bytes copied for one window. */
const windowBytes = 256 * 1024;
/**
 * Maximum number of rows copied from one list. Copying more would block the event loop for too
 * long.
 */
const maxListRows = 2048;

export interface CursorWindow {
  /** The engine's rows, up to `to`. */
  readonly cursor: Cursor;
  /** Buffered rows, sorted by key. They take precedence over the engine's rows. */
  readonly rows: readonly RowChange[];
  readonly to: Buffer;
}

/**
 * Copies the buffered rows for the first window of a range. Returns undefined if its first list is
 * too long to copy in one tick.
 */
export function copyFirstBufferedRows(
  range: KeyRange,
  { first, last, windowRows, rowListOf, startOf }: RowListRange,
  buffer: ObjectBuffer,
): Pick<CursorWindow, 'rows' | 'to'> | undefined {
  const rows: RowChange[] = [];
  let bytes = 0;
  for (let part = first; part <= last; part += 1) {
    const list = rowListOf(part);
    if (!buffer.hasList(list)) continue;
    const isFull = rows.length >= windowRows || bytes >= windowBytes;
    const found = isFull ? undefined : buffer.rowsInList(list, range, maxListRows);
    if (found === undefined) return rows.length === 0 ? undefined : { rows, to: startOf(part) };
    for (const change of found) {
      rows.push(change);
      bytes += change.row?.length ?? 0;
    }
  }
  return { rows, to: range.to };
}

export class MergingCursor implements Cursor {
  readonly #range: KeyRange;
  readonly #sign: number;
  readonly #openWindow: (range: KeyRange) => CursorWindow;
  #window: CursorWindow;
  /** Number of buffered rows already consumed from the current window. */
  #consumed = 0;
  #ready: StorageEntry[] = [];
  #isDone = false;

  /**
   * `openWindow` returns the first window of a range. For a reverse range, that window must cover
   * the whole range.
   */
  constructor(range: KeyRange, openWindow: (range: KeyRange) => CursorWindow) {
    this.#range = range;
    this.#sign = range.reverse === true ? -1 : 1;
    this.#openWindow = openWindow;
    this.#window = openWindow(range);
  }

  async next(count: number): Promise<readonly StorageEntry[]> {
    while (this.#ready.length === 0 && !this.#isDone) {
      const { cursor, rows, to } = this.#window;
      const page = await cursor.next(count);
      const last = page.at(-1)?.key;
      const from = this.#consumed;
      while (this.#hasReached(rows[this.#consumed], last)) this.#consumed += 1;
      this.#ready = this.#merge(page, rows.slice(from, this.#consumed));
      if (last !== undefined) continue;
      this.#isDone = to.equals(this.#range.to);
      if (this.#isDone) break;
      await cursor.close();
      this.#window = this.#openWindow({ ...this.#range, from: to });
      this.#consumed = 0;
    }
    return this.#ready.splice(0, count);
  }

  close(): Promise<void> {
    return this.#window.cursor.close();
  }

  /**
   * True if the engine cursor has reached the buffered change. `last` is the cursor's latest key,
   * or undefined if it is exhausted.
   */
  #hasReached(change: RowChange | undefined, last: Buffer | undefined): boolean {
    return change !== undefined && (last === undefined || this.#compare(change.key, last) <= 0);
  }

  /** Compares two keys in iteration order. */
  #compare(a: Buffer, b: Buffer): number {
    return this.#sign * a.compare(b);
  }

  #merge(page: readonly StorageEntry[], changes: readonly RowChange[]): StorageEntry[] {
    const merged: StorageEntry[] = [];
    let at = 0;
    for (const { key, row } of changes) {
      let order = -1;
      for (; at < page.length && order < 0; at += 1) {
        const put = page[at] as StorageEntry;
        order = this.#compare(put.key, key);
        if (order < 0) merged.push(put);
        else if (order > 0) break;
      }
      if (row === undefined) continue;
      merged.push({ key, value: this.#range.keysOnly === true ? emptyBytes : row });
    }
    for (; at < page.length; at += 1) merged.push(page[at] as StorageEntry);
    return merged;
  }
}
