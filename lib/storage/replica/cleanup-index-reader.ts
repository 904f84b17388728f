/**
 * Reads due entries from a cleanup index in time order, resuming where the previous read ended.
 * Earlier entries have usually been deleted, and scanning them would make LevelDB step over its
 * uncompacted tombstones. That range is therefore rescanned only periodically, to catch skipped and
 * late entries.
 */
import { noop } from '../../base/maybe-promise.ts';
import { type CleanupIndexKind, cleanupIndexRange, cleanupIndexTime } from '../engine/keys.ts';
import type { KeyRange } from '../engine/storage.ts';
import type { Store } from '../engine/store.ts';
import { readRowPages } from './rows/row-pages.ts';

const pageRows = 1000;

/**
 * Handles a page of index keys. Returning false stops the scan, and the next scan repeats that
 * page.
 */
export type CleanupPageVisitor = (indexKeys: readonly Buffer[]) => Promise<boolean>;

export class CleanupIndexReader {
  readonly #store: Store;
  readonly #index: CleanupIndexKind;
  readonly #rescanMs: number;
  readonly #lookAheadMs: number;
  /** Index time at which the forward scan resumes. */
  #nextMs = 0;
  /** The remaining time range of the current rescan. */
  #rescan = { nextMs: 0, untilMs: -1 };
  #lastRescanAtMs = Number.NEGATIVE_INFINITY;
  #positionAtRescanMs = 0;
  /** No unvisited entry is due before this time, so the forward scan is skipped until then. */
  #emptyUntilMs = 0;

  /**
   * An entry that still exists `rescanMs` after it was read is read again. With `lookAheadMs`, a scan
   * that finds nothing looks for the next entry, so that no cursor is opened until that is due. The
   * caller must then report new entries to `onAdded`.
   */
  constructor(store: Store, index: CleanupIndexKind, rescanMs: number, lookAheadMs = 0) {
    this.#lookAheadMs = lookAheadMs;
    this.#store = store;
    this.#index = index;
    this.#rescanMs = rescanMs;
  }

  /** Records that a newly committed index entry is due at `atMs`, so that scanning resumes by then. */
  onAdded(atMs: number): void {
    this.#emptyUntilMs = Math.min(this.#emptyUntilMs, atMs);
  }

  /** Visits the entries that are due by wall-clock time `nowMs`, page by page. */
  async forEachDue(nowMs: number, visit: CleanupPageVisitor): Promise<void> {
    if (nowMs < this.#nextMs - 1) this.#emptyUntilMs = 0;
    this.#nextMs = Math.min(this.#nextMs, nowMs);
    if (Math.abs(nowMs - this.#lastRescanAtMs) >= this.#rescanMs) {
      this.#rescan = { nextMs: 0, untilMs: this.#positionAtRescanMs - 1 };
      this.#positionAtRescanMs = this.#nextMs;
      this.#lastRescanAtMs = nowMs;
    }
    const { nextMs, untilMs } = this.#rescan;
    const isComplete = await this.#read(nextMs, untilMs, visit, (atMs) => {
      this.#rescan = { nextMs: atMs, untilMs };
    });
    if (!isComplete || nowMs < this.#emptyUntilMs) return;
    let isEmpty = true;
    await this.#read(this.#nextMs, nowMs, visit, (atMs) => {
      if (atMs <= nowMs) isEmpty = false;
      this.#nextMs = atMs;
    });
    if (isEmpty && this.#lookAheadMs > 0) await this.#lookAhead(nowMs);
  }

  async #lookAhead(nowMs: number): Promise<void> {
    // Set first, so that entries that are added during the read can lower it.
    this.#emptyUntilMs = nowMs + this.#lookAheadMs;
    let firstMs: number | undefined = nowMs;
    try {
      const range = cleanupIndexRange(this.#index, this.#emptyUntilMs, nowMs + 1);
      firstMs = await firstEntryTime(this.#store, range);
    } finally {
      if (firstMs !== undefined) this.onAdded(firstMs);
    }
  }

  /**
   * Scans a time range and reports each resume point to `onProgress`. Returns false if `visit`
   * stopped the scan.
   */
  async #read(
    fromMs: number,
    untilMs: number,
    visit: CleanupPageVisitor,
    onProgress: (atMs: number) => void,
  ): Promise<boolean> {
    if (fromMs > untilMs) return true;
    const range = cleanupIndexRange(this.#index, untilMs, fromMs);
    const isComplete = await forEachKeyPage(this.#store, range, (keys) => {
      onProgress(cleanupIndexTime(keys[0] as Buffer));
      return visit(keys);
    });
    if (isComplete) onProgress(untilMs + 1);
    return isComplete;
  }
}

/**
 * Visits the cleanup index keys in a range, page by page. Returns false if `visit` stopped the
 * scan.
 */
export async function forEachKeyPage(
  store: Store,
  range: KeyRange,
  visit: CleanupPageVisitor,
): Promise<boolean> {
  for await (const { rows } of readRowPages(store, range, pageRows)) {
    if (rows.length > 0 && !(await visit(rows.map(({ key }) => key)))) return false;
  }
  return true;
}

/** Returns the time of the first cleanup index entry in a range, or undefined if there is none. */
export async function firstEntryTime(store: Store, range: KeyRange): Promise<number | undefined> {
  const cursor = store.cursor(range);
  try {
    const [first] = await cursor.next(1);
    return first && cleanupIndexTime(first.key);
  } finally {
    await cursor.close().catch(noop);
  }
}
