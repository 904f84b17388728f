/** Presents the elements of inline rows as separate rows to point reads and cursors. */
import { assert } from '../../../base/assert.ts';
import { emptyBytes, readLatin1, sameBytes } from '../../../base/bytes.ts';
import { andThen, isPromise, type MaybePromise, noop } from '../../../base/maybe-promise.ts';
import { parentKeyOf } from '../element-keys.ts';
import { keyFamilies, prefixUpperBound } from '../keys.ts';
import type { Cursor, KeyRange, StorageEntry } from '../storage.ts';
import type { ElementDigests, Listing } from './element-digests.ts';
import { expandInlineRow, inlineKey, isInlineKey, isSpillMarker } from './inline-row.ts';

/** The rows as they are stored. */
export interface StoredRows {
  get(key: Buffer, isUrgent?: boolean): MaybePromise<Buffer | undefined>;
  cursor(range: KeyRange): Cursor;
}

/**
 * `onUnmarked` is called for each separate element row that does not follow a spill marker. If the range
 * covers exactly the elements of one key, the result goes into `digests`.
 */
export function openCursor(
  rows: StoredRows,
  range: KeyRange,
  onUnmarked: (parent: Buffer) => void,
  digests?: ElementDigests,
): Cursor {
  const { from, to, skipsElements = false } = range;
  const storedRange = { from, to, skipsElements };
  const hasRecords = (from[0] ?? 0) <= keyFamilies.data && to.compare(firstRecordKey) > 0;
  if (!hasRecords) return rows.cursor(range);
  assert(range.reverse !== true, 'records can only be read in ascending order');
  const parent = parentKeyOf(from);
  if (parent === undefined)
    return new ExpandingCursor(rows.cursor(storedRange), range, undefined, onUnmarked);
  const row = readCapturingErrors(rows, inlineKey(parent));
  // An iterator costs ten times as much as the read that has already found all the elements.
  const isComplete =
    !isPromise(row) &&
    row !== undefined &&
    !isSpillMarker(row) &&
    to.compare(prefixUpperBound(parent)) <= 0;
  const stored = isComplete ? emptyCursor : rows.cursor(storedRange);
  const cursor = new ExpandingCursor(stored, range, { parent, row }, onUnmarked);
  const isListed =
    digests !== undefined && isInlineKey(from, parent) && to.equals(prefixUpperBound(parent));
  return isListed ? withListing(cursor, parent, digests.begin(parent)) : cursor;
}

function withListing(
  cursor: ExpandingCursor,
  parent: Buffer,
  onEnd: (listing: Listing) => void,
): Cursor {
  const suffixes: string[] = [];
  return {
    next: async (count) => {
      const page = await cursor.next(count);
      for (const { key } of page) suffixes.push(readLatin1(key, parent.length, key.length));
      if (page.length === 0) onEnd({ suffixes, isSpilled: cursor.hasPassedMarker });
      return page;
    },
    close: () => cursor.close(),
  };
}

const firstRecordKey = Buffer.of(keyFamilies.data);
const emptyCursor: Cursor = { next: async () => [], close: async () => undefined };

/** A cursor reports errors from `next`, which may never be called. */
function readCapturingErrors(rows: StoredRows, key: Buffer): MaybePromise<Buffer | undefined> {
  let row: MaybePromise<Buffer | undefined>;
  try {
    row = rows.get(key, true);
  } catch (error) {
    row = Promise.reject(error);
  }
  if (isPromise(row)) row.then(noop, noop);
  return row;
}

/** The inline row of the collection within which a range starts. */
interface FirstCollection {
  readonly parent: Buffer;
  readonly row: MaybePromise<Buffer | undefined>;
}

class ExpandingCursor implements Cursor {
  readonly #stored: Cursor;
  readonly #range: KeyRange;
  readonly #onUnmarked: (parent: Buffer) => void;
  #first: FirstCollection | undefined;
  /** The collection whose spill marker was read last. */
  #spilled: Buffer = emptyBytes;
  /** Inline elements that have not been passed yet, in descending order. */
  #inline: StorageEntry[] = [];
  #ready: StorageEntry[] = [];
  #isDone = false;

  constructor(
    stored: Cursor,
    range: KeyRange,
    first: FirstCollection | undefined,
    onUnmarked: (parent: Buffer) => void,
  ) {
    this.#stored = stored;
    this.#range = range;
    this.#first = first;
    this.#onUnmarked = onUnmarked;
  }

  get hasPassedMarker(): boolean {
    return this.#spilled.length > 0;
  }

  async next(count: number): Promise<readonly StorageEntry[]> {
    const first = this.#first;
    this.#first = undefined;
    if (first !== undefined)
      await andThen(first.row, (row) => row && this.#expand(first.parent, row));
    while (this.#ready.length === 0 && !this.#isDone) {
      const page = await this.#stored.next(count);
      for (const entry of page) this.#take(entry);
      this.#isDone = page.length === 0;
      while (this.#isDone && this.#inline.length > 0)
        this.#emit(this.#inline.pop() as StorageEntry);
    }
    return this.#ready.splice(0, count);
  }

  close(): Promise<void> {
    return this.#stored.close();
  }

  #take(entry: StorageEntry): void {
    const { key } = entry;
    const parent = parentKeyOf(key);
    if (parent !== undefined && isInlineKey(key, parent)) {
      // The first collection's row has been read already.
      if (key.equals(this.#range.from)) return;
      this.#emitInlineUpTo(key);
      this.#expand(parent, entry.value);
      return;
    }
    if (parent !== undefined && !sameBytes(parent, this.#spilled)) this.#onUnmarked(parent);
    // Only after damage can an element be stored in both ways. The inline row then prevails.
    if (!this.#emitInlineUpTo(key)) this.#emit(entry);
  }

  /** Returns true if one of the elements has this very key. */
  #emitInlineUpTo(key: Buffer): boolean {
    for (let next = this.#inline.at(-1); next !== undefined; next = this.#inline.at(-1)) {
      const order = next.key.compare(key);
      if (order > 0) break;
      this.#emit(next);
      this.#inline.pop();
      if (order === 0) return true;
    }
    return false;
  }

  #expand(parent: Buffer, row: Buffer): void {
    const { from, to } = this.#range;
    if (isSpillMarker(row)) this.#spilled = parent;
    if (this.#range.skipsElements === true) return;
    const elements = expandInlineRow(parent, row).reverse();
    const isInRange = (entry: StorageEntry | undefined): boolean =>
      entry !== undefined && entry.key.compare(from) >= 0 && entry.key.compare(to) < 0;
    const areAllInRange = isInRange(elements[0]) && isInRange(elements.at(-1));
    this.#inline = areAllInRange ? elements : elements.filter(isInRange);
  }

  #emit(entry: StorageEntry): void {
    this.#ready.push(this.#range.keysOnly === true ? { key: entry.key, value: emptyBytes } : entry);
  }
}
