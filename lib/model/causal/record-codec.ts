/**
 * The encoding of a record on disk and on the wire. It is canonical: equal records have equal bytes
 * and any other encoding is rejected, so records can be compared and hashed without decoding them.
 *
 *   u8      format version: 3 if a sibling has packs, else 2 if one has a counter, else 1
 *   varint  actors n, varint siblings m
 *   n times actor (6 bytes) | timestamp (7 bytes)                  the version vector
 *   m times varint index of its actor in the vector | timestamp (7) | u8 kind and flags
 *           | order (7) if it differs from the timestamp | expireAtMs (7) if not 0
 *           | varint length | bytes
 *   m times counter (counters/counter-codec.ts), only in formats 2 and 3
 *
 * Integers are big-endian, and varints are shortest-form LEB128. A typical record (one actor, one
 * sibling, no expiry) has 25 bytes of overhead. A plain GET needs only the winning sibling, which
 * `peekWinner` finds without allocating.
 */

import { ByteReader, CodecError } from '../../base/byte-reader.ts';
import {
  allocPooled,
  copyInto,
  readTimestamp,
  readU48,
  timestampBytes,
  varintBytes,
  writeTimestamp,
  writeU48,
  writeVarint,
} from '../../base/bytes.ts';
import { counterBytes, readCounter, writeCounter } from '../counters/counter-codec.ts';
import type { Timestamp } from './hybrid-clock.ts';
import {
  findRecordViolation,
  hasCounter,
  hasPacks,
  hasSegments,
  type Record,
  type Sibling,
  type SiblingKind,
  siblingKind,
} from './record.ts';
import type { Dot, VersionVector } from './version-vector.ts';

export const recordFormat = 1;
export const counterRecordFormat = 2;
export const packedRecordFormat = 3;
export const actorBytes = 6;
export const dotBytes = actorBytes + timestampBytes;
/**
 * Encoded size of a sibling with an empty value: actor index, timestamp, kind and flags, length.
 */
const minSiblingBytes = 1 + timestampBytes + 1 + 1;

/** Sibling kinds, indexed by their stored code. */
const kinds: readonly (SiblingKind | undefined)[] = Array.from({ length: 64 }, (_, code) =>
  Object.values(siblingKind).find((kind) => kind === code),
);

/** The sibling kind occupies the low six bits of its byte, and the flags occupy the high two. */
export const kindMask = 63;
export const hasOrder = 64;
export const hasExpiry = 128;

/** Returns the exact number of bytes that `writeRecord` will write. */
export function recordBytes({ vv, siblings }: Record): number {
  let total = 1 + varintBytes(vv.length) + varintBytes(siblings.length) + vv.length * dotBytes;
  for (const sibling of siblings) {
    const length = sibling.bytes.length;
    total +=
      varintBytes(indexOfActor(vv, sibling.dot)) +
      timestampBytes +
      1 +
      varintBytes(length) +
      length;
    if (sibling.order !== sibling.dot.timestamp) total += timestampBytes;
    if (sibling.expireAtMs !== 0) total += timestampBytes;
  }
  if (formatOf(siblings) !== recordFormat)
    for (const { counter } of siblings) total += counterBytes(counter);
  return total;
}

function formatOf(siblings: readonly Sibling[]): number {
  for (const sibling of siblings)
    if (hasPacks(sibling) || hasSegments(sibling)) return packedRecordFormat;
  return hasCounter(siblings) ? counterRecordFormat : recordFormat;
}

export function encodeRecord(record: Record): Buffer {
  const bytes = allocPooled(recordBytes(record));
  writeRecord(bytes, 0, record);
  return bytes;
}

/** Encodes a record into `target`, copying its values. Returns the offset after the record. */
export function writeRecord(target: Buffer, offset: number, { vv, siblings }: Record): number {
  const format = formatOf(siblings);
  target[offset] = format;
  let at = writeVarint(target, vv.length, offset + 1);
  at = writeVarint(target, siblings.length, at);
  at = writeDots(target, vv, at);
  for (const sibling of siblings) at = writeSibling(target, at, vv, sibling);
  if (format !== recordFormat)
    for (const { counter } of siblings) at = writeCounter(target, at, counter);
  return at;
}

export function writeDots(target: Buffer, vv: VersionVector, offset: number): number {
  let at = offset;
  for (const { actor, timestamp } of vv) {
    at = writeTimestamp(target, timestamp, writeU48(target, actor, at));
  }
  return at;
}

/** Reads a dot without validating it. The caller validates with `findRecordViolation`. */
export function readDot(source: Buffer, offset: number): Dot {
  return {
    actor: readU48(source, offset),
    timestamp: readTimestamp(source, offset + actorBytes),
  };
}

/**
 * Decodes the record between `start` and `end`. The returned values are views into `source`. Throws
 * a CodecError on malformed input. Declared lengths are checked against the input before anything
 * is allocated.
 */
export function decodeRecord(source: Buffer, start = 0, end: number = source.length): Record {
  const reader = new ByteReader('a record', source, start, end);
  checkFormat(reader.byte());
  const actors = reader.varint();
  const count = reader.varint();
  reader.ensureAvailable(actors * dotBytes + count * minSiblingBytes);
  const vv = readDots(reader, actors);
  const siblings = new Array<Sibling>(count);
  for (let at = 0; at < count; at += 1) siblings[at] = readSibling(reader, vv);
  if (source[start] !== recordFormat) readCounters(reader, siblings);
  if (source[start] !== formatOf(siblings)) throw reader.notCanonical();
  reader.expectEnd();
  const record = { vv, siblings };
  const violation = findRecordViolation(record);
  if (violation !== undefined) throw new CodecError(violation);
  return record;
}

/**
 * Decodes only the version vector. The input must be a locally written record with a valid
 * checksum.
 */
export function decodeVersionVector(source: Buffer, start: number): VersionVector {
  const reader = new ByteReader('a record', source, start, source.length);
  checkFormat(reader.byte());
  const actors = reader.varint();
  reader.varint();
  return readDots(reader, actors);
}

/** Allocates the array at its final length, because growing an array over-allocates. */
function readDots(reader: ByteReader, count: number): VersionVector {
  const dots = new Array<Dot>(count);
  for (let at = 0; at < count; at += 1) dots[at] = readNextDot(reader);
  return dots;
}

/** Reusable output of `peekWinner`. If the record has no siblings, only `siblings` is valid. */
export interface WinnerView {
  siblings: number;
  dotActor: number;
  dotTimestamp: number;
  order: number;
  kind: number;
  expireAtMs: number;
  /** The value is source[valueStart .. valueEnd). */
  valueStart: number;
  valueEnd: number;
}

export function newWinnerView(): WinnerView {
  return {
    siblings: 0,
    dotActor: 0,
    dotTimestamp: 0,
    order: 0,
    kind: 0,
    expireAtMs: 0,
    valueStart: 0,
    valueEnd: 0,
  };
}

/**
 * Finds the same sibling as `winningSibling` without decoding the record. Only the format byte is
 * validated, so the input must be a locally written record with a valid checksum. The siblings of
 * a counter are not added up, so a counter with several must be decoded to learn its value.
 */
export function peekWinner(source: Buffer, start: number, into: WinnerView): WinnerView {
  checkFormat(source[start] as number);
  const actors = varintAt(source, start + 1);
  const countAt = start + 1 + varintBytes(actors);
  into.siblings = varintAt(source, countAt);
  const vvAt = countAt + varintBytes(into.siblings);
  let at = vvAt + actors * dotBytes;
  for (let index = 0; index < into.siblings; index += 1) {
    const actorIndex = varintAt(source, at);
    at += varintBytes(actorIndex);
    const actor = readU48(source, vvAt + actorIndex * dotBytes);
    const timestamp = readTimestamp(source, at);
    const flags = source[at + timestampBytes] as number;
    at += timestampBytes + 1;
    const order = (flags & hasOrder) === 0 ? timestamp : readTimestamp(source, at);
    if ((flags & hasOrder) !== 0) at += timestampBytes;
    const expireAtMs = (flags & hasExpiry) === 0 ? 0 : readTimestamp(source, at);
    if ((flags & hasExpiry) !== 0) at += timestampBytes;
    const length = varintAt(source, at);
    at += varintBytes(length);
    const kind = flags & kindMask;
    if (index === 0 || wins(kind, expireAtMs, order, timestamp, actor, into)) {
      into.dotActor = actor;
      into.dotTimestamp = timestamp;
      into.order = order;
      into.kind = kind;
      into.expireAtMs = expireAtMs;
      into.valueStart = at;
      into.valueEnd = at + length;
    }
    at += length;
  }
  return into;
}

/**
 * Encodes a record's causal state: its version vector and the dots of its siblings. Values are
 * omitted because a dot uniquely identifies its value.
 */
export function encodeCausalState({ vv, siblings }: Record): Buffer {
  let total = varintBytes(vv.length) + vv.length * dotBytes;
  for (const { dot } of siblings) total += varintBytes(indexOfActor(vv, dot)) + timestampBytes;
  const bytes = allocPooled(total);
  let at = writeDots(bytes, vv, writeVarint(bytes, vv.length, 0));
  for (const { dot } of siblings) {
    at = writeTimestamp(bytes, dot.timestamp, writeVarint(bytes, indexOfActor(vv, dot), at));
  }
  return bytes;
}

/** Returns an upper bound on the number of bytes that `peekCausalState` writes. */
export function maxCausalStateBytes(source: Buffer, start: number): number {
  const actors = varintAt(source, start + 1);
  const siblings = varintAt(source, start + 1 + varintBytes(actors));
  const indexBytes = varintBytes(actors);
  return indexBytes + actors * dotBytes + siblings * (indexBytes + timestampBytes);
}

/**
 * Like `encodeCausalState`, but reads an encoded record and omits flushed siblings (see
 * `withoutFlushed`). Returns the offset after the output, or `offset` if the flush hides the whole
 * record. The input must be a locally written record with a valid checksum, and `target` needs
 * `maxCausalStateBytes` of space.
 */
export function peekCausalState(
  source: Buffer,
  start: number,
  flushTimestamp: Timestamp,
  target: Buffer,
  offset: number,
): number {
  checkFormat(source[start] as number);
  const actors = varintAt(source, start + 1);
  const countAt = start + 1 + varintBytes(actors);
  const siblings = varintAt(source, countAt);
  const vvAt = countAt + varintBytes(siblings);
  const vvEnd = vvAt + actors * dotBytes;
  let survivesFlush = false;
  for (let at = vvAt; at < vvEnd && !survivesFlush; at += dotBytes) {
    survivesFlush = !isFlushed(source, at + actorBytes, flushTimestamp);
  }
  let to = copyBytes(source, vvAt, vvEnd, target, writeVarint(target, actors, offset));
  let at = vvEnd;
  for (let index = 0; index < siblings; index += 1) {
    const indexAt = at;
    at += varintBytes(varintAt(source, at)) + timestampBytes;
    const dotEnd = at;
    const flags = source[at] as number;
    at += 1;
    const orderAt = (flags & hasOrder) === 0 ? dotEnd - timestampBytes : at;
    if ((flags & hasOrder) !== 0) at += timestampBytes;
    if ((flags & hasExpiry) !== 0) at += timestampBytes;
    const length = varintAt(source, at);
    at += varintBytes(length) + length;
    if (isFlushed(source, orderAt, flushTimestamp)) continue;
    survivesFlush = true;
    to = copyBytes(source, indexAt, dotEnd, target, to);
  }
  return survivesFlush || flushTimestamp === 0 ? to : offset;
}

/**
 * True if the timestamp at `timestampAt` is at or before the last flush. Skips the read in the common
 * case that the database was never flushed.
 */
function isFlushed(source: Buffer, timestampAt: number, flushTimestamp: Timestamp): boolean {
  return flushTimestamp !== 0 && readTimestamp(source, timestampAt) <= flushTimestamp;
}

/** For short ranges, this loop is faster than the Buffer methods. */
function copyBytes(source: Buffer, from: number, end: number, target: Buffer, to: number): number {
  for (let at = from; at < end; at += 1) target[to + at - from] = source[at] as number;
  return to + end - from;
}

function wins(
  kind: number,
  expireAtMs: number,
  order: number,
  timestamp: number,
  actor: number,
  best: WinnerView,
): boolean {
  const { collection } = siblingKind;
  if (kind !== best.kind && (kind === collection || best.kind === collection)) {
    return kind === collection;
  }
  if (kind === collection && expireAtMs !== best.expireAtMs) {
    return expireAtMs === 0 || (best.expireAtMs !== 0 && expireAtMs > best.expireAtMs);
  }
  if (order !== best.order) return order > best.order;
  if (timestamp !== best.dotTimestamp) return timestamp > best.dotTimestamp;
  return actor > best.dotActor;
}

function indexOfActor(vv: VersionVector, dot: Dot): number {
  let actorIndex = 0;
  for (const { actor } of vv) {
    if (actor >= dot.actor) break;
    actorIndex += 1;
  }
  return actorIndex;
}

function writeSibling(target: Buffer, offset: number, vv: VersionVector, sibling: Sibling): number {
  const { dot, order, kind, expireAtMs, bytes } = sibling;
  const ordered = order === dot.timestamp ? 0 : hasOrder;
  const expiring = expireAtMs === 0 ? 0 : hasExpiry;
  let at = writeTimestamp(
    target,
    dot.timestamp,
    writeVarint(target, indexOfActor(vv, dot), offset),
  );
  target[at] = kind | ordered | expiring;
  at += 1;
  if (ordered !== 0) at = writeTimestamp(target, order, at);
  if (expiring !== 0) at = writeTimestamp(target, expireAtMs, at);
  at = writeVarint(target, bytes.length, at);
  copyInto(target, at, bytes);
  return at + bytes.length;
}

function readNextDot(reader: ByteReader): Dot {
  return { actor: reader.u48(), timestamp: reader.timestamp() };
}

function readSibling(reader: ByteReader, vv: VersionVector): Sibling {
  const entry = vv[reader.varint()];
  if (entry === undefined)
    throw new CodecError('sibling refers to an actor that is not in the version vector');
  const timestamp = reader.timestamp();
  const flags = reader.byte();
  const kind = decodeKind(flags & kindMask);
  const order = (flags & hasOrder) === 0 ? timestamp : reader.timestamp();
  if ((flags & hasOrder) !== 0 && order === timestamp) throw reader.notCanonical();
  const expireAtMs = (flags & hasExpiry) === 0 ? 0 : reader.timestamp();
  if ((flags & hasExpiry) !== 0 && expireAtMs === 0) throw reader.notCanonical();
  const bytes = reader.bytes(reader.varint());
  // An actor's latest write reuses the vector's dot object, which saves an allocation.
  const dot = timestamp === entry.timestamp ? entry : { actor: entry.actor, timestamp };
  return { dot, order, kind, expireAtMs, bytes };
}

function readCounters(reader: ByteReader, siblings: Sibling[]): void {
  for (let at = 0; at < siblings.length; at += 1) {
    const { dot, order, kind, expireAtMs, bytes } = siblings[at] as Sibling;
    const counter = readCounter(reader);
    if (counter !== undefined) siblings[at] = { dot, order, kind, expireAtMs, bytes, counter };
  }
}

function decodeKind(code: number): SiblingKind {
  const kind = kinds[code];
  if (kind !== undefined) return kind;
  throw new CodecError(`sibling kind ${code} is not supported by this version`);
}

function checkFormat(format: number): void {
  if (format >= recordFormat && format <= packedRecordFormat) return;
  throw new CodecError(`record format ${format} is not supported by this version`);
}

/** Reads a varint, which must be in shortest form: callers derive its length with `varintBytes`. */
function varintAt(source: Buffer, offset: number): number {
  let value = source[offset] as number;
  if (value < 128) return value;
  let scale = 1;
  let at = offset;
  let byte = value;
  value &= 127;
  while (byte >= 128) {
    at += 1;
    scale *= 128;
    byte = source[at] as number;
    value += (byte & 127) * scale;
  }
  return value;
}
