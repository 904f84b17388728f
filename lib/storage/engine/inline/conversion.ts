/**
 * Converts collections that have a row per element and no spill marker, as earlier releases wrote
 * them. Small ones move into an inline row, and the others get a marker.
 */
import { emptyBytes, readLatin1, sameBytes } from '../../../base/bytes.ts';
import { parentKeyOf } from '../element-keys.ts';
import { prefixUpperBound } from '../keys.ts';
import type { Cursor, RowChange, StorageEntry } from '../storage.ts';
import {
  decodeInlineRow,
  type InlineElements,
  inlineKey,
  isInlineKey,
  isSpillMarker,
} from './inline-row.ts';
import { storeElements } from './inline-writes.ts';

export interface InlineLimits {
  /** A collection whose element rows take more bytes than this is stored in separate rows. */
  readonly maxInlineBytes: number;
  /**
   * The higher limit for a collection that is stored for the first time. Each update rewrites the whole
   * inline row, but many collections, such as cached objects, are never updated.
   */
  readonly maxNewInlineBytes: number;
  /** A conversion step ends with the first key after this many bytes of rows. */
  readonly stepBytes: number;
}

export interface ConversionStep {
  readonly changes: readonly RowChange[];
  /** The first key that has not been converted, or undefined at the end. */
  readonly next: Buffer | undefined;
}

const rowsPerPage = 256;

/** `stored` must start at a top-level key. */
export async function planConversionStep(
  stored: Cursor,
  { maxInlineBytes, stepBytes }: InlineLimits,
): Promise<ConversionStep> {
  const changes: RowChange[] = [];
  let collection: StoredCollection | undefined;
  let bytes = 0;
  let lastKey = emptyBytes;
  const end = (next?: Buffer): ConversionStep => {
    collection?.convert(changes);
    return { changes, next };
  };
  for (;;) {
    const page = await stored.next(rowsPerPage);
    if (page.length === 0) return end();
    for (const entry of page) {
      const parent = parentKeyOf(entry.key);
      const key = parent ?? entry.key;
      // A step that ended between a metadata record and its elements might never get past them.
      if (bytes >= stepBytes && !sameBytes(key, lastKey)) return end(key);
      lastKey = key;
      if (parent === undefined || !collection?.isFor(parent)) {
        collection?.convert(changes);
        collection = parent && new StoredCollection(parent, maxInlineBytes);
      }
      collection?.add(entry);
      bytes += entry.key.length + entry.value.length;
      if (bytes >= stepBytes && collection?.isLarge)
        return end(prefixUpperBound(collection.parent));
    }
  }
}

class StoredCollection {
  readonly parent: Buffer;
  readonly #maxInlineBytes: number;
  readonly #separate: StorageEntry[] = [];
  #inlineRow: Buffer | undefined;
  #separateBytes = 0;

  constructor(parent: Buffer, maxInlineBytes: number) {
    this.parent = parent;
    this.#maxInlineBytes = maxInlineBytes;
  }

  get isLarge(): boolean {
    return this.#separateBytes > this.#maxInlineBytes;
  }

  isFor(parent: Buffer): boolean {
    return sameBytes(parent, this.parent);
  }

  add(entry: StorageEntry): void {
    if (isInlineKey(entry.key, this.parent)) this.#inlineRow = entry.value;
    else if (!this.isLarge) {
      this.#separate.push(entry);
      this.#separateBytes += entry.key.length - this.parent.length + entry.value.length;
    }
  }

  convert(changes: RowChange[]): void {
    const { parent } = this;
    const row = this.#inlineRow;
    const isMarked = row !== undefined && isSpillMarker(row);
    if (this.#separate.length === 0) {
      if (isMarked) changes.push({ key: inlineKey(parent), row: undefined });
      return;
    }
    const elements: InlineElements = row && !isMarked ? decodeInlineRow(row) : new Map();
    if (this.isLarge) {
      if (!isMarked) storeElements(parent, elements, -1, changes);
      return;
    }
    for (const { key, value } of this.#separate) {
      const suffix = readLatin1(key, parent.length, key.length);
      if (!elements.has(suffix)) elements.set(suffix, value);
      changes.push({ key, row: undefined });
    }
    storeElements(parent, elements, this.#maxInlineBytes, changes);
  }
}
