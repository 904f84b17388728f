/**
 * Key encoding for all rows in the ordered key-value store. The first byte selects a key family, so
 * each family is a contiguous range. All integers are big-endian.
 *
 *   a                       backup of a single node's identity, far from family m; checksummed
 *   b  batch number u48     one row per batch; checksummed
 *   d  slot u16 | hash32 u32 | db u8 | varint key length | key | element
 *                           a record; checksummed. Top-level keys have no element (element-keys.ts).
 *                           The engine stores small collections in one row (inline/inline-row.ts)
 *   h  target node id (20 bytes) | data key without its family byte
 *                           a hint for another node
 *   i  ...                  the indexes of large collections; checksummed
 *                           (storage/replica/indexes/index-rows.ts)
 *   k  db u8 | ...          a database's list of keys; checksummed
 *                           (storage/replica/indexes/key-lists.ts)
 *   m  name                 node metadata; checksummed
 *   o  number u48           the state of ordered commit; checksummed
 *                           (replication/ordered/acceptor-store.ts)
 *   p  number u48           an unacknowledged pop; checksummed
 *                           (replication/pops/pop-store.ts)
 *   e  atMs u48 | data key  cleanup index: a sibling expires at or after atMs
 *   f  atMs u48 | data key  cleanup index: the last live sibling expired at atMs
 *   g  atMs u48 | data key  cleanup index: the record was deleted at atMs
 *   x  atMs u48 | data key  cleanup index: a hash field expires at atMs (field-expiry-index.ts)
 *
 * One sort order serves every access pattern: a point read, a SCAN by (slot, hash32), a Merkle tree
 * leaf and a partition are all key ranges. This order is part of the on-disk format and must never
 * change.
 */

import { assert } from '../../base/assert.ts';
import {
  allocPooled,
  copyInto,
  emptyBytes,
  maxU48,
  readU32,
  varintBytes,
  writeU32,
  writeU48,
  writeVarint,
} from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { halfSipHash } from '../../base/keyed-hash.ts';
import type { KeyRange } from './storage.ts';

/** These prefixes are stored on disk. Add new ones, but never change existing ones. */
export const keyFamilies = {
  alone: 0x61,
  batch: 0x62,
  data: 0x64,
  expires: 0x65,
  expired: 0x66,
  deleted: 0x67,
  hint: 0x68,
  index: 0x69,
  keyList: 0x6b,
  meta: 0x6d,
  ordered: 0x6f,
  pop: 0x70,
  fields: 0x78,
} as const;

export type CleanupIndexKind = 'expires' | 'expired' | 'deleted';
/** The indexes that are ordered by time. */
export type TimeIndexKind = CleanupIndexKind | 'fields';

/** In a data key, the slot, hash32 and db are at fixed offsets after the family byte. */
const dbOffset = 7;
export const keyLengthOffset = 8;
const numberedBytes = 7;

/** The fixed-size fields that determine where a data key sorts. */
export interface KeyLocation {
  readonly slot: number;
  readonly hash32: number;
  readonly db: number;
}

export interface DataKey extends KeyLocation {
  /** `key` and `element` share memory with the parsed buffer. */
  readonly key: Buffer;
  readonly element: Buffer;
}

/** True for data and hint rows, which are covered by the count and hash in each batch row. */
export function isDataOrHintKey(key: Buffer): boolean {
  return key[0] === keyFamilies.data || key[0] === keyFamilies.hint;
}

export function dataKey(location: KeyLocation, key: Buffer, element: Buffer = emptyBytes): Buffer {
  const headerBytes = keyLengthOffset + varintBytes(key.length);
  const target = allocPooled(headerBytes + key.length + element.length);
  target[0] = keyFamilies.data;
  target[1] = location.slot >>> 8;
  target[2] = location.slot;
  writeU32(target, location.hash32, 3);
  target[dbOffset] = location.db;
  writeVarint(target, key.length, keyLengthOffset);
  copyInto(target, headerBytes, key);
  if (element.length > 0) target.set(element, headerBytes + key.length);
  return target;
}

/** The longest key whose length fits in a one-byte varint. */
export const maxShortKeyBytes = 127;

/**
 * True if the `length` bytes at `start` are the data key for this client key. The slot and hash are
 * derived from the key, so they are not compared. Always false for keys longer than
 * `maxShortKeyBytes`.
 */
export function matchesClientKey(
  bytes: Buffer,
  start: number,
  length: number,
  db: number,
  key: Buffer,
): boolean {
  const keyLength = key.length;
  const keyAt = start + keyLengthOffset + 1;
  if (length !== keyLengthOffset + 1 + keyLength || keyLength > maxShortKeyBytes) return false;
  if (bytes[start + dbOffset] !== db || bytes[keyAt - 1] !== keyLength) return false;
  for (let at = 0; at < keyLength; at += 1) if (bytes[keyAt + at] !== key[at]) return false;
  return true;
}

export function parseDataKey(bytes: Buffer): DataKey {
  const { at, end } = clientKeyBounds(bytes);
  const { slot, hash32, db } = readKeyLocation(bytes);
  return { slot, hash32, db, key: bytes.subarray(at, end), element: bytes.subarray(end) };
}

/** True if the client's key starts with `prefix`. Throws `corrupt` if `bytes` is not a data key. */
export function hasClientKeyPrefix(bytes: Buffer, prefix: Buffer): boolean {
  if (prefix.length === 0) return true;
  const { at, end } = clientKeyBounds(bytes);
  if (end - at < prefix.length) return false;
  for (let index = 0; index < prefix.length; index += 1)
    if (bytes[at + index] !== prefix[index]) return false;
  return true;
}

/** Throws `corrupt` if the bytes are not a data key. */
export function parseKeyLocation(bytes: Buffer): KeyLocation {
  topLevelKeyLength(bytes);
  return readKeyLocation(bytes);
}

function readKeyLocation(bytes: Buffer): KeyLocation {
  return {
    slot: slotOfKey(bytes),
    hash32: readU32(bytes, 3),
    db: bytes[dbOffset] as number,
  };
}

/**
 * Returns the length of a data key without its element suffix. Throws `corrupt` if the bytes are
 * not a data key.
 */
export function topLevelKeyLength(bytes: Buffer): number {
  // The length of a key below 128 bytes takes one byte.
  const length = bytes[keyLengthOffset] ?? 128;
  const end = keyLengthOffset + 1 + length;
  const isShort = length < 128 && end <= bytes.length && bytes[0] === keyFamilies.data;
  return isShort ? end : clientKeyBounds(bytes).end;
}

/** Returns the start and end offsets of the client's key within a data key. */
function clientKeyBounds(bytes: Buffer): { readonly at: number; readonly end: number } {
  if (bytes.length <= keyLengthOffset || bytes[0] !== keyFamilies.data)
    throw malformedKeyError(bytes);
  let keyLength = 0;
  let at = keyLengthOffset;
  for (let scale = 1; ; scale *= 128) {
    const byte = bytes[at];
    if (byte === undefined || scale > 2 ** 28) throw malformedKeyError(bytes);
    keyLength += (byte & 127) * scale;
    at += 1;
    if (byte < 128) break;
  }
  if (at + keyLength > bytes.length) throw malformedKeyError(bytes);
  return { at, end: at + keyLength };
}

function malformedKeyError(bytes: Buffer): StoreError {
  return new StoreError('corrupt', `malformed key ${bytes.toString('hex', 0, 32)}`);
}

/** Length of a node ID. */
const targetBytes = 20;
const targetEnd = 1 + targetBytes;

/** Builds the key under which a hint for node `target` and the given data key is stored. */
export function hintKey(target: Buffer, key: Buffer): Buffer {
  assert(target.length === targetBytes, 'a node ID must be 20 bytes long');
  assert(key[0] === keyFamilies.data, 'a hint must refer to a data key');
  const bytes = allocPooled(targetBytes + key.length);
  bytes[0] = keyFamilies.hint;
  bytes.set(target, 1);
  bytes.set(key.subarray(1), targetEnd);
  return bytes;
}

export interface HintKey {
  /** Shares memory with the parsed key. */
  readonly target: Buffer;
  readonly dataKey: Buffer;
}

export function parseHintKey(bytes: Buffer): HintKey {
  if (bytes.length <= targetEnd || bytes[0] !== keyFamilies.hint) throw malformedKeyError(bytes);
  const dataKey = Buffer.from(bytes.subarray(targetEnd - 1));
  dataKey[0] = keyFamilies.data;
  return { target: bytes.subarray(1, targetEnd), dataKey };
}

/**
 * Returns the key range of the hints for one node, optionally starting after the data key `after`.
 */
export function hintRange(target: Buffer, after?: Buffer): KeyRange {
  const first = Buffer.concat([Buffer.of(keyFamilies.hint), target]);
  const from = after === undefined ? first : keySuccessor(hintKey(target, after));
  return { from, to: hintsUpperBound(target) };
}

/** Returns the key range of the hints for all nodes, or for the nodes that sort after `target`. */
export function hintRangeAfterNode(target?: Buffer): KeyRange {
  const all = familyRange('hint');
  return target === undefined ? all : { from: hintsUpperBound(target), to: all.to };
}

/** The first key after all hints for a node. */
function hintsUpperBound(target: Buffer): Buffer {
  return prefixUpperBound(Buffer.concat([Buffer.of(keyFamilies.hint), target]));
}

/** Returns the smallest key that sorts after `bytes`. */
export function keySuccessor(bytes: Buffer): Buffer {
  return Buffer.concat([bytes, zero]);
}

const zero = Buffer.alloc(1);

/**
 * Returns the smallest key that sorts after every key with this prefix. The prefix must start with
 * a family byte.
 */
export function prefixUpperBound(prefix: Buffer): Buffer {
  let at = prefix.length - 1;
  while (prefix[at] === 255) at -= 1;
  const bytes = Buffer.from(prefix.subarray(0, at + 1));
  bytes[at] = (bytes[at] ?? 0) + 1;
  return bytes;
}

/** The offset of the keyed hash, for families with a client key. */
const hashOffsets: ReadonlyMap<number, number> = new Map([
  [keyFamilies.data, 3],
  [keyFamilies.hint, targetEnd + 2],
  [keyFamilies.expires, numberedBytes + 3],
  [keyFamilies.expired, numberedBytes + 3],
  [keyFamilies.deleted, numberedBytes + 3],
  [keyFamilies.fields, numberedBytes + 3],
]);

/** Distance from the keyed hash to the key length field. The database byte is between them. */
const hashToLength = 5;

/**
 * Returns a 32-bit hash of any row key. Clients cannot force collisions: key names are hashed with
 * the ring's secret key, and element names with `secret`.
 */
export function hashOfRowKey(bytes: Buffer, secret: number): number {
  const family = bytes[0] ?? 0;
  const at = hashOffsets.get(family);
  if (at !== undefined && bytes.length > at + hashToLength) {
    const hash = Math.imul(readU32(bytes, at) ^ family, 0x9e3779b1) >>> 0;
    const element = elementOffset(bytes, at + hashToLength);
    return element < bytes.length ? halfSipHash(hash, secret, bytes, element) : hash;
  }
  let hash = 0;
  for (let index = 0; index < bytes.length; index += 1)
    hash = Math.imul(hash ^ (bytes[index] as number), 0x01000193);
  return hash >>> 0;
}

/** Returns the offset of the element suffix, given the offset of the key length field. */
function elementOffset(bytes: Buffer, lengthAt: number): number {
  let length = 0;
  let at = lengthAt;
  for (let scale = 1; ; scale *= 128, at += 1) {
    const byte = bytes[at] as number;
    if (!(byte >= 128)) return at + 1 + length + byte * scale;
    length += (byte & 127) * scale;
  }
}

/** Reads the slot from the data key, or data key prefix, at `start`. */
export function slotOfKey(bytes: Buffer, start = 0): number {
  return ((bytes[start + 1] ?? 0) << 8) | (bytes[start + 2] ?? 0);
}

/** Reads the database number from a data key. */
export function databaseOf(bytes: Buffer): number {
  return bytes[dbOffset] as number;
}

/** The position of a data key in the order of all records: slot * 2^32 + hash32. */
export function scanPositionOf(bytes: Buffer): number {
  return bytes.readUInt16BE(1) * 2 ** 32 + bytes.readUInt32BE(3);
}

/**
 * SCAN pages end at multiples of this step so that the cursor fits in 31 bits, because some clients
 * store it in an int. A slot has 2^17 steps, so keys rarely share one.
 */
export const scanCursorStep: number = 2 ** 15;

/** Returns the hash slot that contains a scan position. */
export function slotAt(position: number): number {
  return Math.floor(position / 2 ** 32);
}

/**
 * Returns the key range of the records at positions [`from`, `to`). A position is slot * 2^32 +
 * hash32.
 */
export function dataRange(from = 0, to = Number.POSITIVE_INFINITY): KeyRange {
  return { from: dataPosition(from), to: dataPosition(to) };
}

/** Returns the key range of the records in slots [`fromSlot`, `toSlot`). */
export function slotRange(fromSlot: number, toSlot: number): KeyRange {
  return dataRange(fromSlot * 2 ** 32, toSlot * 2 ** 32);
}

function dataPosition(position: number): Buffer {
  if (position >= 2 ** 48) return Buffer.of(keyFamilies.data + 1);
  const bytes = Buffer.alloc(dbOffset);
  bytes[0] = keyFamilies.data;
  bytes.writeUIntBE(position, 1, 6);
  return bytes;
}

export function familyRange(family: keyof typeof keyFamilies): KeyRange {
  return { from: Buffer.of(keyFamilies[family]), to: Buffer.of(keyFamilies[family] + 1) };
}

export function batchKey(number: number): Buffer {
  return numberedKey(keyFamilies.batch, number, emptyBytes);
}

/** Returns the batch number, or undefined if the key is malformed. */
export function parseBatchKey(bytes: Buffer): number | undefined {
  return bytes.length === numberedBytes ? bytes.readUIntBE(1, 6) : undefined;
}

/**
 * Key of a single node's backup identity. It sorts far from the node metadata, so localized
 * corruption cannot destroy both copies.
 */
export const backupIdentityKey: Buffer = Buffer.of(keyFamilies.alone);

export function nodeMetadataKey(name: string): Buffer {
  return Buffer.concat([Buffer.of(keyFamilies.meta), Buffer.from(name)]);
}

/** Builds the key of a cleanup index entry. These entries have empty values. */
export function cleanupIndexKey(index: TimeIndexKind, atMs: number, key: Buffer): Buffer {
  return numberedKey(keyFamilies[index], atMs, key);
}

export function parseCleanupIndexKey(bytes: Buffer): {
  readonly atMs: number;
  readonly dataKey: Buffer;
} {
  if (bytes.length <= numberedBytes) throw malformedKeyError(bytes);
  return { atMs: cleanupIndexTime(bytes), dataKey: bytes.subarray(numberedBytes) };
}

/** Reads the time in milliseconds from a cleanup index key or key prefix. */
export function cleanupIndexTime(bytes: Buffer): number {
  return bytes.readUIntBE(1, 6);
}

/** Returns the key range of the cleanup index entries from `fromMs` to `untilMs`, inclusive. */
export function cleanupIndexRange(index: TimeIndexKind, untilMs: number, fromMs = 0): KeyRange {
  return {
    from: numberedKey(keyFamilies[index], fromMs, emptyBytes),
    to: numberedKey(keyFamilies[index], Math.min(untilMs + 1, maxU48), emptyBytes),
    keysOnly: true,
  };
}

/** Builds a key, or key prefix, of the form family | number u48 | tail. */
export function numberedKey(family: number, number: number, tail: Buffer): Buffer {
  assert(number >= 0 && number <= maxU48, 'a number in a key must fit in 48 bits');
  const bytes = allocPooled(numberedBytes + tail.length);
  bytes[0] = family;
  writeU48(bytes, number, 1);
  copyInto(bytes, numberedBytes, tail);
  return bytes;
}
