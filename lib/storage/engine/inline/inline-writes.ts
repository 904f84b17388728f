/** Translates changes to element rows into changes to inline rows and spill markers. */

import { emptyBytes, mapKey, readLatin1, sameBytes } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { andThen, isPromise, type MaybePromise } from '../../../base/maybe-promise.ts';
import { elementRange, parentKeyOf } from '../element-keys.ts';
import { keyFamilies } from '../keys.ts';
import type { RowChange } from '../storage.ts';
import type { ElementDigests, Listing } from './element-digests.ts';
import type { StoredRows } from './inline-reads.ts';
import {
  childKey,
  decodeInlineRow,
  encodeInlineRow,
  type InlineElements,
  inlineBytes,
  inlineKey,
  isInlineKey,
  isSpillMarker,
  replaceInline,
} from './inline-row.ts';
import type { RowCache } from './row-cache.ts';

export interface InlineWriteDeps {
  readonly rows: StoredRows;
  readonly digests: ElementDigests;
  /** Inline rows that have been written more than once. `rows` must serve them. */
  readonly rewritten: RowCache;
  readonly maxInlineBytes: number;
  readonly maxNewInlineBytes: number;
  /** True if the key has no elements unless it has an inline row or a spill marker. */
  isConverted(parent: Buffer): boolean;
  yieldToOthers(): PromiseLike<void>;
}

/** A batch's changes to one key. */
interface KeyChanges {
  readonly parent: Buffer;
  readonly elements: RowChange[];
  /** True if the batch deletes the metadata record. */
  isPurged: boolean;
  /** The names of the key's elements after the batch, if they are known. */
  after: Listing | 'unchanged' | undefined;
  /** The inline row that replaces an earlier one. */
  rewritten: Buffer | undefined;
}

const noElements: Listing = { suffixes: [], isSpilled: false };

/** The reads for this many keys are in flight together, and take a few milliseconds. */
const keysPerSlice = 128;

/** Passes the changes to the stored rows to `write`. No other write may happen meanwhile. */
export async function writeTranslated(
  deps: InlineWriteDeps,
  changes: readonly RowChange[],
  write: (stored: readonly RowChange[]) => Promise<void>,
): Promise<void> {
  const stored: RowChange[] = [];
  const keys = groupByKey(changes, stored);
  for (let at = 0; at < keys.length; at += keysPerSlice) {
    if (at > 0) await deps.yieldToOthers();
    const slice = keys.slice(at, at + keysPerSlice);
    await Promise.all(slice.map(async (key) => translate(deps, key, stored)));
  }
  for (const { parent } of keys) deps.rewritten.delete(inlineKey(parent));
  try {
    await write(stored);
  } catch (error) {
    deps.digests.clear();
    throw error;
  }
  for (const { parent, isPurged, after, rewritten } of keys) {
    if (isPurged) deps.digests.set(parent, undefined);
    else if (after !== 'unchanged') deps.digests.set(parent, after);
    if (rewritten !== undefined) deps.rewritten.set(inlineKey(parent), rewritten);
  }
}

/** Appends the changes that do not concern elements to `others`. */
function groupByKey(changes: readonly RowChange[], others: RowChange[]): readonly KeyChanges[] {
  const keys = new Map<string, KeyChanges>();
  let last: KeyChanges | undefined;
  const changesTo = (parent: Buffer): KeyChanges => {
    if (last !== undefined && sameBytes(last.parent, parent)) return last;
    const id = mapKey(parent);
    last = keys.get(id) ?? {
      parent,
      elements: [],
      isPurged: false,
      after: undefined,
      rewritten: undefined,
    };
    keys.set(id, last);
    return last;
  };
  for (const change of changes) {
    const parent = parentKeyOf(change.key);
    if (parent !== undefined) changesTo(parent).elements.push(change);
    else {
      others.push(change);
      if (change.row === undefined && change.key[0] === keyFamilies.data)
        changesTo(change.key).isPurged = true;
    }
  }
  return [...keys.values()];
}

function translate(
  deps: InlineWriteDeps,
  key: KeyChanges,
  stored: RowChange[],
): MaybePromise<void> {
  const { parent, elements: changes } = key;
  const isConverted = deps.isConverted(parent);
  const form = isConverted ? formIfAllDeleted(deps.digests, key) : undefined;
  if (form !== undefined) {
    if (form === 'spilled') for (const change of changes) stored.push(change);
    if (form === 'spilled' || changes.length > 0)
      stored.push({ key: inlineKey(parent), row: undefined });
    key.after = noElements;
    return undefined;
  }
  return andThen(readOrUnreadable(deps.rows, inlineKey(parent)), (row) => {
    const isSeparate = row === undefined ? !isConverted : row === unreadable || isSpillMarker(row);
    // After damage, separate rows may be hidden behind an inline row until the next conversion.
    if (!isSeparate && !isConverted)
      for (const change of changes) stored.push({ key: change.key, row: undefined });
    if (isSeparate) for (const change of changes) stored.push(change);
    if (changes.length > 0 && row === unreadable) stored.push(spillMarker(parent));
    if (row === unreadable || (row === undefined && !isConverted)) return undefined;
    if (isSeparate) return removeMarkerIfUnused(deps.rows, key, stored);
    if (changes.length === 0) return undefined;
    const replaced = row && isConverted ? replaceInline(row, parent, changes) : undefined;
    if (replaced !== undefined && replaced.length <= deps.maxInlineBytes) {
      stored.push({ key: inlineKey(parent), row: replaced });
      key.rewritten = replaced;
      key.after = 'unchanged';
      return undefined;
    }
    const elements: InlineElements = row === undefined ? new Map() : decodeInlineRow(row);
    for (const change of changes) {
      const suffix = readLatin1(change.key, parent.length, change.key.length);
      if (change.row === undefined) elements.delete(suffix);
      else elements.set(suffix, change.row);
    }
    const maxBytes = row === undefined ? deps.maxNewInlineBytes : deps.maxInlineBytes;
    const isSpilled = elements.size > 0 && storeElements(parent, elements, maxBytes, stored);
    if (elements.size === 0 && row !== undefined)
      stored.push({ key: inlineKey(parent), row: undefined });
    if (row !== undefined && elements.size > 0 && !isSpilled) key.rewritten = stored.at(-1)?.row;
    key.after = { suffixes: [...elements.keys()], isSpilled };
    return undefined;
  });
}

function formIfAllDeleted(
  digests: ElementDigests,
  { parent, elements }: KeyChanges,
): 'inline' | 'spilled' | undefined {
  if (elements.some(({ row }) => row !== undefined)) return undefined;
  const suffixes = elements.map(({ key }) => readLatin1(key, parent.length, key.length));
  return digests.match(parent, suffixes);
}

/**
 * Appends the changes that store the elements inline. If they are too large, it stores them separately
 * and returns true.
 */
export function storeElements(
  parent: Buffer,
  elements: InlineElements,
  maxInlineBytes: number,
  stored: RowChange[],
): boolean {
  if (inlineBytes(elements) <= maxInlineBytes) {
    stored.push({ key: inlineKey(parent), row: encodeInlineRow(elements) });
    return false;
  }
  stored.push(spillMarker(parent));
  for (const [suffix, row] of elements) stored.push({ key: childKey(parent, suffix), row });
  return true;
}

function spillMarker(parent: Buffer): RowChange {
  return { key: inlineKey(parent), row: emptyBytes };
}

/**
 * A marker stays as long as its key has a metadata record, because searching a busy queue for its
 * remaining rows would step over all of the engine's tombstones.
 */
async function removeMarkerIfUnused(
  rows: StoredRows,
  { parent, elements, isPurged }: KeyChanges,
  stored: RowChange[],
): Promise<void> {
  if (elements.some(({ row }) => row !== undefined)) return;
  if (!isPurged && (await readOrUnreadable(rows, parent)) !== undefined) return;
  const deleted = new Set(elements.map(({ key }) => mapKey(key)));
  const remains = (key: Buffer): boolean => !deleted.has(mapKey(key)) && !isInlineKey(key, parent);
  // Rows are deleted in ascending order, so the last one is found at once.
  const cursor = rows.cursor({ ...elementRange(parent), reverse: true, keysOnly: true });
  try {
    for (let count = 1; ; count = deleted.size + 1) {
      const page = await cursor.next(count);
      if (page.some(({ key }) => remains(key))) return;
      if (page.length === 0 || page.some(({ key }) => isInlineKey(key, parent))) break;
    }
    stored.push({ key: inlineKey(parent), row: undefined });
  } catch (error) {
    orUnreadable(error);
  } finally {
    await cursor.close();
  }
}

/**
 * A damaged table must not fail the batch, which would then fail again on every recovery. The
 * integrity scan reports the rows that are lost.
 */
const unreadable = Symbol('unreadable');

function orUnreadable(error: unknown): typeof unreadable {
  if (error instanceof StoreError && error.code === 'corrupt') return unreadable;
  throw error;
}

function readOrUnreadable(
  rows: StoredRows,
  key: Buffer,
): MaybePromise<Buffer | undefined | typeof unreadable> {
  try {
    const row = rows.get(key);
    return isPromise(row) ? row.then(undefined, orUnreadable) : row;
  } catch (error) {
    return orUnreadable(error);
  }
}
