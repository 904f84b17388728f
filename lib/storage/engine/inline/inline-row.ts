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
import { allocPooled, copyInto, mapKey, writeLatin1 } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { keyFamilies, topLevelKeyLength } from '../keys.ts';
import type { StorageEntry } from '../storage.ts';

/** Element rows by the suffix of their keys, as a string from `mapKey`. */
export type InlineElements = Map<string, Buffer>;

/** The suffix of the corrupt element that stands for the unparsable end of a row. */
export const damagedSuffix = '\x01\xffdamaged';
export const inlineSuffix = '\0';
/** A shorter row has no room for an element, so a damaged marker is still a marker. */
const minInlineRowBytes = 4;

/** Returns the collection's key, or undefined unless the key belongs to an element or inline row. */
export function parentKeyOf(key: Buffer): Buffer | undefined {
  if (key[0] !== keyFamilies.data) return undefined;
  try {
    const length = topLevelKeyLength(key);
    return length < key.length ? key.subarray(0, length) : undefined;
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
    return undefined;
  }
}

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

/** Returns views of `row`. Never throws: bytes that cannot be parsed become a corrupt element. */
export function decodeInlineRow(row: Buffer): InlineElements {
  const elements: InlineElements = new Map();
  const reader = new ByteReader('an inline collection', row);
  let start = 0;
  try {
    for (; !reader.isAtEnd; start = reader.at) {
      const suffix = mapKey(reader.bytes(reader.varint()));
      if (suffix <= inlineSuffix) throw reader.error('has an invalid element key');
      elements.set(suffix, reader.bytes(reader.varint()));
    }
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    elements.set(damagedSuffix, row.subarray(start));
  }
  return elements;
}

/** Returns the elements of an inline row or spill marker in key order. */
export function expandInlineRow(parent: Buffer, row: Buffer): StorageEntry[] {
  if (isSpillMarker(row)) return [];
  return [...decodeInlineRow(row)]
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([suffix, value]) => ({ key: childKey(parent, suffix), value }));
}
