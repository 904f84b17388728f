/**
 * The keys of all rows in the one ordered map. The first byte names a family, so that a family is a
 * range; what follows orders the rows inside it. All integers are big-endian.
 *
 *   a                        the identity of a node that is alone, far from its other facts, sealed
 *   b  batch number u48                                              one row per batch, sealed
 *   d  slot u16 | hash32 u32 | db u8 | varint key length | key | element    a record, sealed
 *      (element-keys.ts; the record of the key itself has no element)
 *   h  target node id (20 bytes) | data key behind its family        a record kept for another node
 *   m  name                                                          facts of this node, sealed
 *   p  number u48               elements on their way to a client (replication/transactions/stored-parcels.ts), sealed
 *   e  atMs u48 | data key      agenda: the record has a sibling that expires then, or later
 *   f  atMs u48 | data key      agenda: its last live sibling expired then
 *   g  atMs u48 | data key      agenda: it was deleted then
 *
 * The order of a data key serves everything: a point read, SCAN by (slot, hash32), a leaf of the
 * hash tree and a partition are all ranges. It can never change once released.
 */
import { assert } from '../../base/assert.ts';
import {
  byteAt,
  copyInto,
  emptyBytes,
  readU32,
  room,
  u48Max,
  varintBytes,
  writeU32,
  writeVarint,
} from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import { halfSipHash } from '../../base/keyed-hash.ts';
import type { Range } from './storage.ts';

/** Part of the stored format: append only. */
export const families = {
  alone: 0x61,
  batch: 0x62,
  data: 0x64,
  expires: 0x65,
  expired: 0x66,
  deleted: 0x67,
  hint: 0x68,
  meta: 0x6d,
  parcel: 0x70,
} as const;

export type Agenda = 'expires' | 'expired' | 'deleted';

/** Slot, hash32 and db of a data key have a fixed place, behind the family byte. */
const dbOffset = 7;
const keyLengthOffset = 8;
const numberedBytes = 7;

/** Where a data key lies. */
export interface KeyPlace {
  readonly slot: number;
  readonly hash32: number;
  readonly db: number;
}

export interface DataKey extends KeyPlace {
  /** Views of the parsed bytes. */
  readonly key: Buffer;
  readonly element: Buffer;
}

/** Whether the row is in the sums of the batch rows. */
export function isCounted(key: Buffer): boolean {
  return key[0] === families.data || key[0] === families.hint;
}

export function dataKey(place: KeyPlace, key: Buffer, element: Buffer = emptyBytes): Buffer {
  const headBytes = keyLengthOffset + varintBytes(key.length);
  const target = room(headBytes + key.length + element.length);
  target[0] = families.data;
  target[1] = place.slot >>> 8;
  target[2] = place.slot;
  writeU32(target, place.hash32, 3);
  target[dbOffset] = place.db;
  writeVarint(target, key.length, keyLengthOffset);
  copyInto(target, headBytes, key);
  if (element.length > 0) target.set(element, headBytes + key.length);
  return target;
}

/** The length of such a key takes one byte. */
export const quickKeyBytesMax = 127;

/**
 * Whether the data key at `start`, `length` bytes long, belongs to this client key. Slot and hash
 * are not compared, because they follow from the key. Always false for keys above
 * `quickKeyBytesMax`.
 */
export function isKeyOf(
  bytes: Buffer,
  start: number,
  length: number,
  db: number,
  key: Buffer,
): boolean {
  const keyLength = key.length;
  const keyAt = start + keyLengthOffset + 1;
  if (length !== keyLengthOffset + 1 + keyLength || keyLength > quickKeyBytesMax) return false;
  if (bytes[start + dbOffset] !== db || bytes[keyAt - 1] !== keyLength) return false;
  for (let at = 0; at < keyLength; at += 1) if (bytes[keyAt + at] !== key[at]) return false;
  return true;
}

export function parseDataKey(bytes: Buffer): DataKey {
  const { at, end } = keyWithin(bytes);
  return {
    ...keyPlaceOf(bytes),
    key: bytes.subarray(at, end),
    element: bytes.subarray(end),
  };
}

/** Throws `corrupt` if the bytes are no data key. */
export function placeOfDataKey(bytes: Buffer): KeyPlace {
  keyWithin(bytes);
  return keyPlaceOf(bytes);
}

function keyPlaceOf(bytes: Buffer): KeyPlace {
  return {
    slot: slotOfKey(bytes),
    hash32: readU32(bytes, 3),
    db: byteAt(bytes, dbOffset),
  };
}

/** The length of a data key without its element. Throws `corrupt` if the bytes are no data key. */
export function headBytesOf(bytes: Buffer): number {
  return keyWithin(bytes).end;
}

/** Where the client's key lies in a data key. */
function keyWithin(bytes: Buffer): { readonly at: number; readonly end: number } {
  if (bytes.length <= keyLengthOffset || bytes[0] !== families.data) throw notAKey(bytes);
  let keyLength = 0;
  let at = keyLengthOffset;
  for (let scale = 1; ; scale *= 128) {
    const byte = bytes[at];
    if (byte === undefined || scale > 2 ** 28) throw notAKey(bytes);
    keyLength += (byte & 127) * scale;
    at += 1;
    if (byte < 128) break;
  }
  if (at + keyLength > bytes.length) throw notAKey(bytes);
  return { at, end: at + keyLength };
}

function notAKey(bytes: Buffer): StoreError {
  return new StoreError('corrupt', `malformed key ${bytes.toString('hex', 0, 32)}`);
}

/** A node id. */
const targetBytes = 20;
const targetEnd = 1 + targetBytes;

/** The key of a hint: the record of data key `of`, kept for another node. */
export function hintKey(target: Buffer, of: Buffer): Buffer {
  assert(target.length === targetBytes, 'a node id has 20 bytes');
  assert(of[0] === families.data, 'a hint is about a data key');
  const bytes = room(targetBytes + of.length);
  bytes[0] = families.hint;
  bytes.set(target, 1);
  bytes.set(of.subarray(1), targetEnd);
  return bytes;
}

export interface HintKey {
  /** A view of the parsed bytes. */
  readonly target: Buffer;
  readonly dataKey: Buffer;
}

export function parseHintKey(bytes: Buffer): HintKey {
  if (bytes.length <= targetEnd || bytes[0] !== families.hint) throw notAKey(bytes);
  const dataKey = Buffer.from(bytes.subarray(targetEnd - 1));
  dataKey[0] = families.data;
  return { target: bytes.subarray(1, targetEnd), dataKey };
}

/** The hints for one node, or those after the hint for the data key `behind`. */
export function hintRange(target: Buffer, behind?: Buffer): Range {
  const first = Buffer.concat([Buffer.of(families.hint), target]);
  const from = behind === undefined ? first : justAbove(hintKey(target, behind));
  return { from, to: hintsBehind(target) };
}

/** The hints for all nodes, or for the nodes after `target`. */
export function hintsFrom(target?: Buffer): Range {
  const all = familyRange('hint');
  return target === undefined ? all : { from: hintsBehind(target), to: all.to };
}

/** The first key after all hints for a node. */
function hintsBehind(target: Buffer): Buffer {
  return behindPrefix(Buffer.concat([Buffer.of(families.hint), target]));
}

/** The lowest bytes above these: nothing lies between. */
export function justAbove(bytes: Buffer): Buffer {
  return Buffer.concat([bytes, zero]);
}

const zero = Buffer.alloc(1);

/** The lowest bytes above all that begin with `prefix`, which is a family and more. */
export function behindPrefix(prefix: Buffer): Buffer {
  let at = prefix.length - 1;
  while (prefix[at] === 255) at -= 1;
  const bytes = Buffer.from(prefix.subarray(0, at + 1));
  bytes[at] = (bytes[at] ?? 0) + 1;
  return bytes;
}

/** The offset of the keyed hash, for families with a client key. */
const hashOffsets: ReadonlyMap<number, number> = new Map([
  [families.data, 3],
  [families.hint, targetEnd + 2],
  [families.expires, numberedBytes + 3],
  [families.expired, numberedBytes + 3],
  [families.deleted, numberedBytes + 3],
]);

/** From the keyed hash to the length of the client's key; the database lies between. */
const hashToLength = 5;

/**
 * A 32-bit hash of any row key. Clients cannot cause collisions on purpose: the key that they
 * choose is hashed with the key of the ring, and the element with `secret`.
 */
export function hashOfRowKey(bytes: Buffer, secret: number): number {
  const family = bytes[0] ?? 0;
  const at = hashOffsets.get(family);
  if (at !== undefined && bytes.length > at + hashToLength) {
    const hash = Math.imul(readU32(bytes, at) ^ family, 0x9e3779b1) >>> 0;
    const element = elementWithin(bytes, at + hashToLength);
    return element < bytes.length ? halfSipHash(hash, secret, bytes, element) : hash;
  }
  let hash = 0;
  for (const byte of bytes) hash = Math.imul(hash ^ byte, 0x01000193);
  return hash >>> 0;
}

/** Where the element begins behind the length of the client's key, at `lengthAt`, and the key. */
function elementWithin(bytes: Buffer, lengthAt: number): number {
  let length = 0;
  let at = lengthAt;
  for (let scale = 1; ; scale *= 128, at += 1) {
    const byte = byteAt(bytes, at);
    if (!(byte >= 128)) return at + 1 + length + byte * scale;
    length += (byte & 127) * scale;
  }
}

/** The slot of a data key, or of its beginning, at `start`. */
export function slotOfKey(bytes: Buffer, start = 0): number {
  return ((bytes[start + 1] ?? 0) << 8) | (bytes[start + 2] ?? 0);
}

/** The database of a data key. */
export function databaseOf(bytes: Buffer): number {
  return byteAt(bytes, dbOffset);
}

/** The position of a data key in the order of all records: slot * 2^32 + hash32. */
export function positionOf(bytes: Buffer): number {
  return bytes.readUInt16BE(1) * 2 ** 32 + bytes.readUInt32BE(3);
}

/**
 * Pages of a scan end at multiples of this, so that a cursor has 31 bits: some clients keep it in
 * an int. There are 2^17 of these steps in a slot, so hardly two keys share one.
 */
export const positionStep: number = 2 ** 15;

/** The slot of a position. */
export function slotAt(position: number): number {
  return Math.floor(position / 2 ** 32);
}

/** All records from one position (slot * 2^32 + hash32) up to, not including, another. */
export function dataRange(from = 0, to = Number.POSITIVE_INFINITY): Range {
  return { from: dataPosition(from), to: dataPosition(to) };
}

/** The records of slots `fromSlot` to `toSlot - 1`. */
export function slotRange(fromSlot: number, toSlot: number): Range {
  return dataRange(fromSlot * 2 ** 32, toSlot * 2 ** 32);
}

function dataPosition(position: number): Buffer {
  if (position >= 2 ** 48) return Buffer.of(families.data + 1);
  const bytes = Buffer.alloc(dbOffset);
  bytes[0] = families.data;
  bytes.writeUIntBE(position, 1, 6);
  return bytes;
}

export function familyRange(family: keyof typeof families): Range {
  return { from: Buffer.of(families[family]), to: Buffer.of(families[family] + 1) };
}

export function batchKey(number: number): Buffer {
  return numbered(families.batch, number, emptyBytes);
}

/** undefined: not the key of a batch row. */
export function parseBatchKey(bytes: Buffer): number | undefined {
  return bytes.length === numberedBytes ? bytes.readUIntBE(1, 6) : undefined;
}

/** Damage to one end of the map leaves the other. */
export const aloneKey: Buffer = Buffer.of(families.alone);

export function metaKey(name: string): Buffer {
  return Buffer.concat([Buffer.of(families.meta), Buffer.from(name)]);
}

/** An agenda row has this key and an empty value. */
export function agendaKey(agenda: Agenda, atMs: number, of: Buffer): Buffer {
  return numbered(families[agenda], atMs, of);
}

export function parseAgendaKey(bytes: Buffer): { readonly atMs: number; readonly dataKey: Buffer } {
  if (bytes.length <= numberedBytes) throw notAKey(bytes);
  return { atMs: instantOfKey(bytes), dataKey: bytes.subarray(numberedBytes) };
}

/** The time of an agenda key, or of its beginning. */
export function instantOfKey(bytes: Buffer): number {
  return bytes.readUIntBE(1, 6);
}

/** The rows of an agenda from `fromMs` up to and including `untilMs`. */
export function agendaRange(agenda: Agenda, untilMs: number, fromMs = 0): Range {
  return {
    from: numbered(families[agenda], fromMs, emptyBytes),
    to: numbered(families[agenda], Math.min(untilMs + 1, u48Max), emptyBytes),
    keysOnly: true,
  };
}

/** A key that is ordered by a number, or its beginning. */
export function numbered(family: number, number: number, tail: Buffer): Buffer {
  assert(number >= 0 && number <= u48Max, 'a number in a key has 48 bits');
  const bytes = room(numberedBytes + tail.length);
  bytes[0] = family;
  bytes.writeUIntBE(number, 1, 6);
  bytes.set(tail, numberedBytes);
  return bytes;
}
