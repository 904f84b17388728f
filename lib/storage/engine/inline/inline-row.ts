/**
 * The stored form of a small collection: one row with all its element rows, directly after the
 * metadata record. A larger collection has an empty row there instead, the _spill marker_, and a
 * separate row for each element.
 *
 *   key = data key of the collection | 0
 *   row = (varint length | element key without the collection's key | varint length | row) each
 *
 * The element rows keep their own checksums, so damage affects only the elements that it hits. The
 * format's version is in the state row (inline-engine.ts).
 */
import { ByteReader, CodecError } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import {
  allocPooled,
  arrayBufferView,
  copyInto,
  readLatin1,
  view,
  writeLatin1,
} from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import type { RowChange, StorageEntry } from '../storage.ts';

/** Element rows by the suffix of their keys, as a string from `mapKey`. */
export type InlineElements = Map<string, Buffer>;

/** The suffix of the corrupt element that stands for the unparsable end of a row. */
export const damagedSuffix = '\x01\xffdamaged';
export const inlineSuffix = '\0';
/** A shorter row has no room for an element, so a damaged marker is still a marker. */
const minInlineRowBytes = 4;
/** `replaceInline` compares each change with each element, so decoding is faster for more changes. */
const maxReplacements = 16;

export function childKey(parent: Buffer, suffix: string): Buffer {
  const key = allocPooled(parent.length + suffix.length);
  copyInto(key, 0, parent);
  writeLatin1(key, parent.length, suffix);
  return key;
}

export function inlineKey(parent: Buffer): Buffer {
  return childKey(parent, inlineSuffix);
}

export function isInlineKey(key: Buffer, parent: Buffer): boolean {
  return key.length === parent.length + 1 && key[parent.length] === 0;
}

export function isSpillMarker(row: Buffer): boolean {
  return row.length < minInlineRowBytes;
}

export function inlineBytes(elements: InlineElements): number {
  let bytes = 0;
  for (const [suffix, row] of elements) bytes += 2 + suffix.length + row.length;
  return bytes;
}

export function encodeInlineRow(elements: InlineElements): Buffer {
  const writer = new ByteWriter(inlineBytes(elements) + elements.size);
  for (const [suffix, row] of elements) {
    writer.varint(suffix.length).fill(suffix.length, (to, at) => writeLatin1(to, at, suffix));
    writer.lengthPrefixed(row);
  }
  return writer.finish();
}

/**
 * Passes the offsets of each element's suffix and row to `visit`. Returns the offset of the first
 * bytes that cannot be parsed, or undefined if there are none.
 */
function forEachElement(
  row: Buffer,
  visit: (suffixAt: number, suffixEnd: number, rowAt: number, rowEnd: number) => void,
): number | undefined {
  const reader = new ByteReader('an inline collection', row);
  let start = 0;
  try {
    for (; !reader.isAtEnd; start = reader.at) {
      const length = reader.varint();
      const suffixAt = reader.skip(length);
      // An element's suffix is never empty or equal to `inlineSuffix`.
      if (length === 0 || (length === 1 && row[suffixAt] === 0)) return start;
      const rowAt = reader.skip(reader.varint());
      visit(suffixAt, suffixAt + length, rowAt, reader.at);
    }
    return undefined;
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    return start;
  }
}

/** Returns views of `row`. Never throws: bytes that cannot be parsed become a corrupt element. */
export function decodeInlineRow(row: Buffer): InlineElements {
  const elements: InlineElements = new Map();
  const { buffer, byteOffset } = row;
  const damagedAt = forEachElement(row, (suffixAt, suffixEnd, rowAt, rowEnd) => {
    const value = arrayBufferView(buffer, byteOffset + rowAt, rowEnd - rowAt);
    elements.set(readLatin1(row, suffixAt, suffixEnd), value);
  });
  if (damagedAt !== undefined) elements.set(damagedSuffix, row.subarray(damagedAt));
  return elements;
}

/**
 * Returns a view of one element's row without decoding the others. Throws `corrupt` if the element may
 * be in a part of the row that cannot be parsed.
 */
export function findInline(row: Buffer, parent: Buffer, key: Buffer): Buffer | undefined {
  let found: Buffer | undefined;
  const damagedAt = forEachElement(row, (suffixAt, suffixEnd, rowAt, rowEnd) => {
    if (hasSuffix(key, parent, row, suffixAt, suffixEnd)) found = view(row, rowAt, rowEnd);
  });
  if (damagedAt === undefined) return found;
  if (readLatin1(key, parent.length, key.length) === damagedSuffix) return row.subarray(damagedAt);
  if (found === undefined) throw new StoreError('corrupt', `key ${key.toString('hex', 0, 64)}`);
  return found;
}

/**
 * Returns a copy of `row` in which the changes replace existing elements, without decoding the others.
 * Returns undefined if there are many changes, one adds or deletes an element, or the row is damaged.
 */
export function replaceInline(
  row: Buffer,
  parent: Buffer,
  changes: readonly RowChange[],
): Buffer | undefined {
  if (changes.length > maxReplacements || changes.some((change) => change.row === undefined))
    return undefined;
  const writer = new ByteWriter(row.length);
  const unmatched = new Set(changes);
  let copiedTo = 0;
  const damagedAt = forEachElement(row, (suffixAt, suffixEnd, _rowAt, rowEnd) => {
    let latest: Buffer | undefined;
    for (const change of changes) {
      if (!hasSuffix(change.key, parent, row, suffixAt, suffixEnd)) continue;
      latest = change.row;
      unmatched.delete(change);
    }
    if (latest === undefined) return;
    writer.bytes(view(row, copiedTo, suffixEnd)).lengthPrefixed(latest);
    copiedTo = rowEnd;
  });
  if (damagedAt !== undefined || unmatched.size > 0) return undefined;
  return writer.bytes(view(row, copiedTo, row.length)).finish();
}

/** True if `key` consists of `parent` and the bytes of `row` from `start` to `end`. */
function hasSuffix(key: Buffer, parent: Buffer, row: Buffer, start: number, end: number): boolean {
  if (end - start !== key.length - parent.length) return false;
  // Names often share a prefix, so compare from the end.
  for (let at = end - start - 1; at >= 0; at -= 1)
    if (row[start + at] !== key[parent.length + at]) return false;
  return true;
}

/** Returns the elements of an inline row or spill marker in key order. */
export function expandInlineRow(parent: Buffer, row: Buffer): StorageEntry[] {
  if (isSpillMarker(row)) return [];
  return [...decodeInlineRow(row)]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([suffix, value]) => ({ key: childKey(parent, suffix), value }));
}
