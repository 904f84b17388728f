/**
 * The payload format of DUMP and RESTORE:
 *
 *   u8 type | value | u16 version | CRC-64 of all preceding bytes     (little-endian)
 *
 * A FUNCTION DUMP payload contains the source of each library, preceded by a dedicated type code.
 *
 * Values are written in the simplest encoding of each type, which Redis 4 and later can read;
 * streams use the 7.0 encoding, and hashes with expiring fields that of 7.4.
 * All encodings of Redis 2.4 to 8.8 and Valkey up to 9.1 can be read,
 * except for modules and arrays. A malformed value raises a CodecError.
 */

import { type ByteReader, CodecError } from '../../base/byte-reader.ts';
import { mapKey } from '../../base/bytes.ts';
import { noop } from '../../base/maybe-promise.ts';
import { crc64Of } from './crc64.ts';
import {
  earliestExpiryOf,
  expiringHashCode,
  openExpiringTable,
  readExpiringListpack,
  writeFields,
} from './expiring-hashes.ts';
import { readModuleName, rejectArray, rejectModuleValue, skipKeyMetadata } from './extensions.ts';
import { readIntset, readListpack, readZiplist, readZipmap } from './packed-lists.ts';
import { RdbReader } from './rdb-reader.ts';
import { RdbWriter } from './rdb-writer.ts';
import { readStream, writeStream } from './streams.ts';
import type { RdbCollection, RdbElements, RdbField, RdbValue } from './value.ts';

/** The RDB version that Redis 7.0 writes. */
export const writtenRdbVersion = 10;
/** The version of a payload that has expiring fields, which older servers then reject cleanly. */
const fieldExpiryVersion = 12;
/** The newest supported RDB versions. Valkey started its own numbering at 80. */
const maxRedisVersion = 14;
export const valkeyVersion = 80;
/** Size of the version and checksum at the end of a payload. */
export const dumpFooterBytes = 10;

const codes = { string: 0, list: 1, set: 2, hash: 4, sortedSet: 5, stream: 19 } as const;

export const libraryCode = 245;
/** Precedes the type of a key that has module metadata. Valkey uses the code for slot imports. */
export const keyMetadataCode = 243;

/** A collection without elements. Redis skips these in a file and rejects them in RESTORE. */
export class EmptyValueError extends CodecError {}

/** Encodes a value as a DUMP payload, calling `heartbeat` regularly. */
export function encodeDump(value: RdbValue, heartbeat: () => void = noop): Buffer {
  const writer = new RdbWriter();
  writer.heartbeat = heartbeat;
  writeValue(writer, value);
  return finishDump(writer);
}

export function encodeLibraryDump(sources: readonly Buffer[]): Buffer {
  const writer = new RdbWriter();
  for (const source of sources) writer.byte(libraryCode).string(source);
  return finishDump(writer);
}

/** Completes a DUMP payload by appending the version and checksum. */
export function finishDump(writer: RdbWriter): Buffer {
  const body = writer.fill(2, noop).finish();
  const version = body[0] === expiringHashCode ? fieldExpiryVersion : writtenRdbVersion;
  body.writeUInt16LE(version, body.length - 2);
  return Buffer.concat([body, crc64Of(body)]);
}

/** Writes what precedes the bytes of a string. */
export function writeStringHeader(writer: RdbWriter, length: number): RdbWriter {
  return writer.byte(codes.string).writeLength(length);
}

/** Writes the type and count of a collection. See `writeFields` for `earliestMs`. */
export function writeCollectionHeader(
  writer: RdbWriter,
  type: RdbCollection['type'],
  count: number,
  earliestMs: number,
): RdbWriter {
  if (earliestMs === 0) return writer.byte(codes[type]).writeLength(count);
  return writer.byte(expiringHashCode).timeMs(earliestMs).writeLength(count);
}

function writeValue(writer: RdbWriter, value: RdbValue): void {
  if (value.type === 'string') writer.byte(codes.string).string(value.bytes);
  else if (value.type === 'stream') writeStream(writer.byte(codes.stream), value);
  else {
    const { length } =
      'items' in value ? value.items : 'fields' in value ? value.fields : value.members;
    const earliestMs = value.type === 'hash' ? earliestExpiryOf(value.fields) : 0;
    writeElements(writeCollectionHeader(writer, value.type, length, earliestMs), value, earliestMs);
  }
}

/** Writes the elements without their count. */
export function writeElements(writer: RdbWriter, value: RdbElements, earliestMs: number): void {
  switch (value.type) {
    case 'list':
      for (const item of value.items) writer.latin1String(item);
      return;
    case 'set':
      for (const member of value.members) writer.latin1String(member);
      return;
    case 'hash':
      writeFields(writer, value.fields, earliestMs);
      return;
    case 'sortedSet':
      for (const [member, score] of value.members) writer.latin1String(member).double(score);
  }
}

/** True if the value encodings of this RDB version are supported. */
export function isSupportedRdbVersion(found: number): boolean {
  return found <= maxRedisVersion || found === valkeyVersion;
}

/** True if the bytes are a DUMP payload with a supported version and a valid checksum. */
export function isValidDump(bytes: Buffer): boolean {
  const end = bytes.length - dumpFooterBytes;
  if (end < 0 || !isSupportedRdbVersion(bytes.readUInt16LE(end))) return false;
  return crc64Of(bytes, end + 2).equals(bytes.subarray(end + 2));
}

/**
 * Decodes a DUMP payload, calling `heartbeat` regularly. Strings in the result may be views into
 * `bytes`.
 */
export function decodeDump(bytes: Buffer, heartbeat: () => void = noop): RdbValue {
  const reader = new RdbReader(bytes, bytes.length - dumpFooterBytes);
  reader.heartbeat = heartbeat;
  let code = reader.byte();
  if (code === keyMetadataCode) {
    skipKeyMetadata(reader);
    code = reader.byte();
  }
  const value = readRdbValue(reader, code, bytes.readUInt16LE(bytes.length - dumpFooterBytes));
  reader.expectEnd();
  return value;
}

/** The last type that Redis and Valkey encode in the same way. */
export const maxSharedType = 21;

/**
 * Reads a value with the type code `code`. `rdbVersion` is the version of the enclosing file or
 * payload.
 */
export function readRdbValue(reader: RdbReader, code: number, rdbVersion: number): RdbValue {
  const isValkeyType = rdbVersion === valkeyVersion && code > maxSharedType;
  const read = (isValkeyType ? valkeyReaders : readers)[code];
  if (read === undefined) throw reader.error(`has the unknown type ${code}`);
  return read(reader);
}

/** Decodes a FUNCTION DUMP payload. The returned sources may be views into `bytes`. */
export function decodeLibraryDump(bytes: Buffer): readonly Buffer[] {
  const reader = new RdbReader(bytes, bytes.length - dumpFooterBytes);
  const sources: Buffer[] = [];
  while (!reader.isAtEnd) {
    if (reader.byte() !== libraryCode) throw new CodecError('given type is not a function');
    sources.push(reader.string());
  }
  return sources;
}

type Readers = { readonly [code: number]: (reader: RdbReader) => RdbValue };

const valkeyReaders: Readers = {
  22: (reader) => expiringTable(reader, 22, true),
};

const readers: Readers = {
  0: (reader) => ({ type: 'string', bytes: reader.string() }),
  1: (reader) => list(reader, readStrings(reader, reader.count())),
  2: (reader) => set(reader, readStrings(reader, reader.count())),
  3: (reader) => readSortedSet(reader, () => reader.textDouble()),
  4: (reader) => hash(reader, readStrings(reader, reader.count() * 2)),
  5: (reader) => readSortedSet(reader, () => reader.double()),
  6: (reader) => {
    // Only the module itself can tell where a value in this pre-release format ends.
    throw reader.error(`has the module type ${readModuleName(reader)}, which cannot be skipped`);
  },
  7: rejectModuleValue,
  9: (reader) => hash(reader, readZipmap(reader.string()).map(mapKey)),
  10: (reader) => list(reader, readZiplist(reader.string()).map(mapKey)),
  11: (reader) => set(reader, readIntset(reader.string())),
  12: (reader) => sortedSet(reader, readZiplist(reader.string()).map(mapKey)),
  13: (reader) => hash(reader, readZiplist(reader.string()).map(mapKey)),
  14: (reader) => quicklist(reader, () => readZiplist(reader.string())),
  15: (reader) => ({ type: 'stream', ...readStream(reader, 1) }),
  16: (reader) => hash(reader, readListpack(reader.string()).map(mapKey)),
  17: (reader) => sortedSet(reader, readListpack(reader.string()).map(mapKey)),
  18: (reader) => quicklist(reader, () => readNode(reader)),
  19: (reader) => ({ type: 'stream', ...readStream(reader, 2) }),
  20: (reader) => set(reader, readListpack(reader.string()).map(mapKey)),
  21: (reader) => ({ type: 'stream', ...readStream(reader, 3) }),
  22: (reader) => expiringTable(reader, 22, false),
  23: (reader) => hashOf(reader, readExpiringListpack(reader)),
  24: (reader) => expiringTable(reader, expiringHashCode, false),
  25: (reader) => hashOf(reader, readExpiringListpack(afterEarliestExpiry(reader))),
  26: (reader) => ({ type: 'stream', ...readStream(reader, 4) }),
  27: (reader) => ({ type: 'stream', ...readStream(reader, 5) }),
  28: rejectArray,
};

function afterEarliestExpiry(reader: RdbReader): RdbReader {
  reader.instantMs();
  return reader;
}

function readStrings(reader: RdbReader, count: number): readonly string[] {
  reader.ensureAvailable(count);
  return Array.from({ length: count }, () => reader.text());
}

function quicklist(reader: RdbReader, node: () => readonly Buffer[]): RdbValue {
  const items: string[] = [];
  for (let nodes = reader.count(); nodes > 0; nodes -= 1) {
    for (const item of node()) {
      reader.heartbeat();
      items.push(mapKey(item));
    }
  }
  return list(reader, items);
}

/** Reads a quicklist node, which is either a single large item or a listpack. */
function readNode(reader: RdbReader): readonly Buffer[] {
  const kind = reader.length();
  if (kind !== 1 && kind !== 2) throw reader.error('has an unknown quicklist node type');
  return kind === 1 ? [reader.string()] : readListpack(reader.string());
}

function list(reader: ByteReader, items: readonly string[]): RdbValue {
  return { type: 'list', items: requireNonEmpty(reader, items) };
}

function set(reader: RdbReader, members: readonly string[]): RdbValue {
  return {
    type: 'set',
    members: requireDistinct(reader, requireNonEmpty(reader, members), members),
  };
}

function hash(reader: RdbReader, flat: readonly string[]): RdbValue {
  return hashOf(reader, pairs(reader, flat));
}

function expiringTable(reader: RdbReader, code: number, isValkey: boolean): RdbValue {
  const readField = openExpiringTable(reader, code, isValkey);
  return hashOf(
    reader,
    Array.from({ length: reader.count() }, () => readField(reader)),
  );
}

function hashOf(reader: RdbReader, fields: readonly RdbField[]): RdbValue {
  const names = requireNonEmpty(reader, fields).map(([name]) => name);
  return { type: 'hash', fields: requireDistinct(reader, fields, names) };
}

function readSortedSet(reader: RdbReader, score: () => number): RdbValue {
  const count = reader.count();
  const members = Array.from({ length: count }, () => [reader.text(), score()] as const);
  return sortedSetOf(reader, members);
}

function sortedSet(reader: RdbReader, flat: readonly string[]): RdbValue {
  const members = pairs(reader, flat).map(
    ([member, score]) => [member, parseScore(score)] as const,
  );
  return sortedSetOf(reader, members);
}

function sortedSetOf(reader: RdbReader, members: readonly (readonly [string, number])[]) {
  if (members.some(([, score]) => Number.isNaN(score))) {
    throw reader.error('has a score that is not a number');
  }
  const names = members.map(([member]) => member);
  return {
    type: 'sortedSet',
    members: requireDistinct(reader, requireNonEmpty(reader, members), names),
  } as const;
}

function parseScore(text: string): number {
  if (/^[+-]?inf$/i.test(text)) return text.startsWith('-') ? -Infinity : Infinity;
  return text === '' ? Number.NaN : Number(text);
}

function pairs(
  reader: ByteReader,
  flat: readonly string[],
): readonly (readonly [string, string])[] {
  if (flat.length % 2 === 1) throw reader.error('has a name without a value');
  const found: [string, string][] = [];
  for (let at = 0; at < flat.length; at += 2) {
    found.push([flat[at] as string, flat[at + 1] as string]);
  }
  return found;
}

/** Rejects an empty collection, which cannot exist as a key. */
function requireNonEmpty<T>(reader: ByteReader, elements: readonly T[]): readonly T[] {
  if (elements.length === 0) throw new EmptyValueError(reader.error('has no elements').message);
  return elements;
}

function requireDistinct<T>(
  reader: RdbReader,
  elements: readonly T[],
  names: readonly string[],
): readonly T[] {
  const seen = new Set<string>();
  for (const name of names) {
    reader.heartbeat();
    seen.add(name);
  }
  if (seen.size < names.length) throw reader.error('has a duplicate element');
  return elements;
}
