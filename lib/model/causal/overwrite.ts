/**
 * Fast path for the most common write, a simple overwrite: one new value that supersedes everything
 * the replica holds. Overwrites are detected and built directly in the encoded form
 * (`record-codec.ts`), without creating a Record. If another node coordinated the write, its bytes
 * replace the stored bytes unchanged. If this node coordinates, the new bytes are derived from the
 * stored ones.
 */

import { ByteReader, CodecError } from '../../base/byte-reader.ts';
import {
  copyInto,
  maxU48,
  readTimestamp,
  readU48,
  timestampBytes,
  varintBytes,
  writeTimestamp,
  writeVarint,
} from '../../base/bytes.ts';
import { readCounter } from '../counters/counter-codec.ts';
import type { Timestamp } from './hybrid-clock.ts';
import { siblingKind } from './record.ts';
import {
  actorBytes,
  counterRecordFormat,
  dotBytes,
  hasExpiry,
  hasOrder,
  readDot,
  recordFormat,
} from './record-codec.ts';
import { type Actor, type Dot, isTimestamp } from './version-vector.ts';

/** Offset of the version vector, after the format byte and two single-byte varints. */
const vectorAt = 3;
/** Records with more actors are rare, and take the slow path. */
const maxActors = 10;
const expiringValue = siblingKind.value | hasExpiry;

/**
 * If `incoming`, an encoded record from a peer, simply overwrites the record at offset `start` of
 * `stored`, returns the order of its value. Otherwise returns 0, and both must be decoded and
 * merged. `stored` is undefined if there is no local record.
 */
export function overwriteTimestamp(
  incoming: Buffer,
  stored: Buffer | undefined,
  start: number,
): Timestamp {
  const actors = incoming[1] ?? 0;
  const siblingAt = vectorAt + actors * dotBytes;
  const isKnown = incoming[0] === recordFormat || incoming[0] === counterRecordFormat;
  const isSimple = isKnown && actors > 0 && actors <= maxActors;
  if (!isSimple || incoming[2] !== 1 || !endsInValue(incoming, siblingAt)) return 0;
  const storedActors = stored === undefined ? 0 : (stored[start + 1] ?? 0);
  // The vector starts at `vectorAt` only if the sibling count fits in one byte.
  if (storedActors > actors || (stored?.[start + 2] ?? 0) > 127) return 0;
  const actorIndex = incoming[siblingAt] ?? 0;
  const timestamp = readTimestamp(incoming, siblingAt + 1);
  let storedAt = start + vectorAt;
  const storedEnd = storedAt + storedActors * dotBytes;
  let previous = -1;
  for (let index = 0; index < actors; index += 1) {
    const at = vectorAt + index * dotBytes;
    const actor = readU48(incoming, at);
    const incomingTimestamp = readTimestamp(incoming, at + actorBytes);
    if (actor <= previous || incomingTimestamp < 1 || incomingTimestamp > Number.MAX_SAFE_INTEGER)
      return 0;
    previous = actor;
    let storedTimestamp = 0;
    if (stored !== undefined && storedAt < storedEnd && readU48(stored, storedAt) === actor) {
      storedTimestamp = readTimestamp(stored, storedAt + actorBytes);
      storedAt += dotBytes;
    }
    if (storedTimestamp > incomingTimestamp) return 0;
    if (index === actorIndex && (timestamp > incomingTimestamp || timestamp <= storedTimestamp))
      return 0;
  }
  if (storedAt !== storedEnd || actorIndex >= actors) return 0;
  const kindAt = siblingAt + 1 + timestampBytes;
  if (!hasCounterOrder(incoming, kindAt)) return timestamp;
  const order = readTimestamp(incoming, kindAt + 1);
  return order !== timestamp && isTimestamp(order) ? order : 0;
}

function hasCounterOrder(record: Buffer, kindAt: number): boolean {
  return record[0] === counterRecordFormat && ((record[kindAt] ?? 0) & hasOrder) !== 0;
}

/**
 * True if the sibling is a value that extends to the end of the buffer. Only a counter may have a
 * separate order timestamp.
 */
function endsInValue(bytes: Buffer, siblingAt: number): boolean {
  const kindAt = siblingAt + 1 + timestampBytes;
  let at = kindAt + 1;
  let kind = bytes[kindAt] ?? 0;
  if (hasCounterOrder(bytes, kindAt)) {
    kind -= hasOrder;
    at += timestampBytes;
  }
  if (kind === expiringValue) {
    const expireAtMs = readTimestamp(bytes, at);
    if (!(expireAtMs > 0 && expireAtMs <= maxU48)) return false;
    at += timestampBytes;
  } else if (kind !== siblingKind.value) return false;
  let length = 0;
  for (let scale = 1; ; scale *= 128) {
    const byte = bytes[at];
    if (byte === undefined || scale >= 2 ** 35 || (byte === 0 && scale > 1)) return false;
    length += (byte & 127) * scale;
    at += 1;
    if (byte >= 128) continue;
    return bytes[0] === recordFormat
      ? at + length === bytes.length
      : endsInCounter(bytes, at + length);
  }
}

function endsInCounter(bytes: Buffer, start: number): boolean {
  if (start >= bytes.length) return false;
  const reader = new ByteReader('a record', bytes, start);
  try {
    return readCounter(reader) !== undefined && reader.isAtEnd;
  } catch (error) {
    if (error instanceof CodecError) return false;
    throw error;
  }
}

/** Returns the expiry time of an encoded single-value record, or 0 if it has none. */
export function peekExpiry(record: Buffer): number {
  const kindAt = vectorAt + (record[1] ?? 0) * dotBytes + 1 + timestampBytes;
  if (record[kindAt] === (expiringValue | hasOrder) && hasCounterOrder(record, kindAt))
    return readTimestamp(record, kindAt + 1 + timestampBytes);
  return record[kindAt] === expiringValue ? readTimestamp(record, kindAt + 1) : 0;
}

/**
 * Returns the expiry time of a locally encoded record. Returns 0 if it has none or is not a simple
 * single-value record.
 */
export function peekSingleValueExpiry(record: Buffer): number {
  const isSimple = (record[1] ?? 0) <= maxActors && record[2] === 1;
  return isSimple ? peekExpiry(record) : 0;
}

/**
 * Returns the only version vector entry of a record with one actor and one expiring value, or
 * undefined for any other record.
 */
export function peekSingleExpiringDot(record: Buffer): Dot | undefined {
  return record[1] === 1 && peekSingleValueExpiry(record) !== 0
    ? readDot(record, vectorAt)
    : undefined;
}

/** Returns the highest timestamp in the version vector of an encoded single-value record. */
export function peekMaxTimestamp(record: Buffer): Timestamp {
  const end = vectorAt + (record[1] ?? 0) * dotBytes;
  let newest = 0;
  for (let at = vectorAt + actorBytes; at < end; at += dotBytes) {
    newest = Math.max(newest, readTimestamp(record, at));
  }
  return newest;
}

/** A plain write that overwrites a locally encoded record. */
export interface PlainWrite {
  /** Index of the writing actor in the version vector, from `findActorIndex`. */
  readonly actorIndex: number;
  readonly timestamp: Timestamp;
  /** Expiry time in Unix milliseconds, or 0 for no expiry. */
  readonly expireAtMs: number;
  readonly bytes: Buffer;
}

/**
 * Returns the index of `actor` in the version vector of the record at offset `start` of `stored`.
 * Returns -1 if the actor is absent, its timestamp exceeds `last`, or the record has too many
 * actors or siblings for the fast path.
 */
export function findActorIndex(
  stored: Buffer,
  start: number,
  actor: Actor,
  last: Timestamp,
): number {
  const actors = stored[start + 1] ?? 0;
  if (actors > maxActors || (stored[start + 2] ?? 0) > 127) return -1;
  for (let actorIndex = 0; actorIndex < actors; actorIndex += 1) {
    const at = start + vectorAt + actorIndex * dotBytes;
    if (readU48(stored, at) === actor)
      return readTimestamp(stored, at + actorBytes) <= last ? actorIndex : -1;
  }
  return -1;
}

/** Returns the exact number of bytes that `writeOverwrite` will write. */
export function overwriteBytes(stored: Buffer, start: number, write: PlainWrite): number {
  const { expireAtMs, bytes } = write;
  const vectorEnd = vectorAt + (stored[start + 1] ?? 0) * dotBytes;
  const expiryBytes = expireAtMs === 0 ? 0 : timestampBytes;
  return (
    vectorEnd + 1 + timestampBytes + 1 + expiryBytes + varintBytes(bytes.length) + bytes.length
  );
}

/** Encodes a record in which the new value replaces all stored siblings, which have no counter. */
export function writeOverwrite(
  target: Buffer,
  offset: number,
  stored: Buffer,
  start: number,
  { actorIndex, timestamp, expireAtMs, bytes }: PlainWrite,
): void {
  const vectorEnd = vectorAt + (stored[start + 1] ?? 0) * dotBytes;
  for (let at = 0; at < vectorEnd; at += 1) target[offset + at] = stored[start + at] as number;
  target[offset + 2] = 1;
  writeTimestamp(target, timestamp, offset + vectorAt + actorIndex * dotBytes + actorBytes);
  target[offset + vectorEnd] = actorIndex;
  const kindAt = writeTimestamp(target, timestamp, offset + vectorEnd + 1);
  target[kindAt] = expireAtMs === 0 ? siblingKind.value : expiringValue;
  const lengthAt = expireAtMs === 0 ? kindAt + 1 : writeTimestamp(target, expireAtMs, kindAt + 1);
  copyInto(target, writeVarint(target, bytes.length, lengthAt), bytes);
}
