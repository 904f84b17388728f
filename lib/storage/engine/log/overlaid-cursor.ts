/**
 * A cursor that merges the engine's rows with the object buffer. It advances in windows that cover
 * a few hundred buffered rows each. Those rows are copied in the same tick in which the engine
 * cursor is opened, so each window is a consistent view and need not wait for a flush.
 */
import { emptyBytes } from '../../../base/bytes.ts';
import type { Cursor, Put, Range, RowChange } from '../storage.ts';
import type { ObjectBuffer } from './object-buffer.ts';
import type { Series } from './row-lists.ts';

/** Approximate limit on the bytes copied for one window. */
const stretchBytes = 256 * 1024;
/**
 * Maximum number of rows copied from one list. Copying more would block the event loop for too
 * long.
 */
const listRowsMax = 2048;

export interface Stretch {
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
export function beginningOf(
  range: Range,
  { first, last, stretchRows, listOf, startOf }: Series,
  buffer: ObjectBuffer,
): Pick<Stretch, 'rows' | 'to'> | undefined {
  const rows: RowChange[] = [];
  let bytes = 0;
  for (let part = first; part <= last; part += 1) {
    const list = listOf(part);
    if (!buffer.hasList(list)) continue;
    const isLong = rows.length >= stretchRows || bytes >= stretchBytes;
    const found = isLong ? undefined : buffer.listed(list, range, listRowsMax);
    if (found === undefined) return rows.length === 0 ? undefined : { rows, to: startOf(part) };
    for (const change of found) {
      rows.push(change);
      bytes += change.row?.length ?? 0;
    }
  }
  return { rows, to: range.to };
}

export class OverlaidCursor implements Cursor {
  readonly #range: Range;
  readonly #sign: number;
  readonly #begin: (range: Range) => Stretch;
  #stretch: Stretch;
  /** Number of buffered rows already consumed from the current window. */
  #passed = 0;
  #ready: Put[] = [];
  #isOver = false;

  /**
   * `openWindow` returns the first window of a range. For a reverse range, that window must cover
   * the whole range.
   */
  constructor(range: Range, begin: (range: Range) => Stretch) {
    this.#range = range;
    this.#sign = range.reverse === true ? -1 : 1;
    this.#begin = begin;
    this.#stretch = begin(range);
  }

  async next(count: number): Promise<readonly Put[]> {
    while (this.#ready.length === 0 && !this.#isOver) {
      const { cursor, rows, to } = this.#stretch;
      const page = await cursor.next(count);
      const last = page.at(-1)?.key;
      const from = this.#passed;
      while (this.#isPassed(rows[this.#passed], last)) this.#passed += 1;
      this.#ready = this.#merged(page, rows.slice(from, this.#passed));
      if (last !== undefined) continue;
      this.#isOver = to.equals(this.#range.to);
      if (this.#isOver) break;
      await cursor.close();
      this.#stretch = this.#begin({ ...this.#range, from: to });
      this.#passed = 0;
    }
    return this.#ready.splice(0, count);
  }

  close(): Promise<void> {
    return this.#stretch.cursor.close();
  }

  /**
   * True if the engine cursor has reached the buffered change. `last` is the cursor's latest key,
   * or undefined if it is exhausted.
   */
  #isPassed(change: RowChange | undefined, last: Buffer | undefined): boolean {
    return change !== undefined && (last === undefined || this.#order(change.key, last) <= 0);
  }

  /** Compares two keys in iteration order. */
  #order(a: Buffer, b: Buffer): number {
    return this.#sign * a.compare(b);
  }

  #merged(page: readonly Put[], changes: readonly RowChange[]): Put[] {
    const merged: Put[] = [];
    let at = 0;
    for (const { key, row } of changes) {
      let order = -1;
      for (; at < page.length && order < 0; at += 1) {
        const put = page[at] as Put;
        order = this.#order(put.key, key);
        if (order < 0) merged.push(put);
        else if (order > 0) break;
      }
      if (row === undefined) continue;
      merged.push({ key, value: this.#range.keysOnly === true ? emptyBytes : row });
    }
    for (; at < page.length; at += 1) merged.push(page[at] as Put);
    return merged;
  }
}
