/**
 * Fast path for the most common write, a simple overwrite: one new value that supersedes everything
 * the replica holds. Overwrites are detected and built directly in the encoded form
 * (`record-codec.ts`), without creating a Record. If another node coordinated the write, its bytes
 * replace the stored bytes unchanged. If this node coordinates, the new bytes are derived from the
 * stored ones.
 */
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
import { siblingKind } from './record.ts';
import { actorBytes, dotBytes, hasExpiry, readDot, recordFormat } from './record-codec.ts';
import type { Stamp } from './stamp-clock.ts';
import type { Actor, Dot } from './version-vector.ts';

/** Offset of the version vector, after the format byte and two single-byte varints. */
const vectorAt = 3;
/**
 * Records with more actors take the slow path, so that storage/replica/crowded-records.ts sees
 * them.
 */
const actorsMost = 10;
const expiringValue = siblingKind.value | hasExpiry;

/**
 * If `incoming`, an encoded record from a peer, simply overwrites the record at offset `start` of
 * `stored`, returns the timestamp of its value. Otherwise returns 0, and both must be decoded and
 * merged. `stored` is undefined if there is no local record.
 */
export function successorStamp(incoming: Buffer, held: Buffer | undefined, start: number): Stamp {
  const actors = incoming[1] ?? 0;
  const siblingAt = vectorAt + actors * dotBytes;
  const isUsual = incoming[0] === recordFormat && actors > 0 && actors <= actorsMost;
  if (!isUsual || incoming[2] !== 1 || !endsInValue(incoming, siblingAt)) return 0;
  const heldActors = held === undefined ? 0 : (held[start + 1] ?? 0);
  // The vector starts at `vectorAt` only if the sibling count fits in one byte.
  if (heldActors > actors || (held?.[start + 2] ?? 0) > 127) return 0;
  const place = incoming[siblingAt] ?? 0;
  const stamp = readTimestamp(incoming, siblingAt + 1);
  let heldAt = start + vectorAt;
  const heldEnd = heldAt + heldActors * dotBytes;
  let previous = -1;
  for (let index = 0; index < actors; index += 1) {
    const at = vectorAt + index * dotBytes;
    const actor = readU48(incoming, at);
    const seen = readTimestamp(incoming, at + actorBytes);
    if (actor <= previous || seen < 1 || seen > Number.MAX_SAFE_INTEGER) return 0;
    previous = actor;
    let known = 0;
    if (held !== undefined && heldAt < heldEnd && readU48(held, heldAt) === actor) {
      known = readTimestamp(held, heldAt + actorBytes);
      heldAt += dotBytes;
    }
    if (known > seen) return 0;
    if (index === place && (stamp > seen || stamp <= known)) return 0;
  }
  return heldAt === heldEnd && place < actors ? stamp : 0;
}

/**
 * True if the sibling is a plain value, has no separate order timestamp, and extends to the end of
 * the buffer.
 */
function endsInValue(bytes: Buffer, siblingAt: number): boolean {
  const kindAt = siblingAt + 1 + timestampBytes;
  let at = kindAt + 1;
  if (bytes[kindAt] === expiringValue) {
    const expireAtMs = readTimestamp(bytes, at);
    if (!(expireAtMs > 0 && expireAtMs <= maxU48)) return false;
    at += timestampBytes;
  } else if (bytes[kindAt] !== siblingKind.value) return false;
  let length = 0;
  for (let scale = 1; ; scale *= 128) {
    const byte = bytes[at];
    if (byte === undefined || scale >= 2 ** 35 || (byte === 0 && scale > 1)) return false;
    length += (byte & 127) * scale;
    at += 1;
    if (byte < 128) return at + length === bytes.length;
  }
}

/** Returns the expiry time of an encoded single-value record, or 0 if it has none. */
export function expiryIn(record: Buffer): number {
  const kindAt = vectorAt + (record[1] ?? 0) * dotBytes + 1 + timestampBytes;
  return record[kindAt] === expiringValue ? readTimestamp(record, kindAt + 1) : 0;
}

/**
 * Returns the expiry time of a locally encoded record. Returns 0 if it has none or is not a simple
 * single-value record.
 */
export function soleExpiry(record: Buffer): number {
  const isUsual = (record[1] ?? 0) <= actorsMost && record[2] === 1;
  return isUsual ? expiryIn(record) : 0;
}

/**
 * Returns the only version vector entry of a record with one actor and one expiring value, or
 * undefined for any other record.
 */
export function soleDot(record: Buffer): Dot | undefined {
  return record[1] === 1 && soleExpiry(record) !== 0 ? readDot(record, vectorAt) : undefined;
}

/** Returns the highest timestamp in the version vector of an encoded single-value record. */
export function newestSeen(record: Buffer): Stamp {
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
  readonly place: number;
  readonly stamp: Stamp;
  /** Expiry time in Unix milliseconds, or 0 for no expiry. */
  readonly expireAtMs: number;
  readonly bytes: Buffer;
}

/**
 * Returns the index of `actor` in the version vector of the record at offset `start` of `stored`.
 * Returns -1 if the actor is absent, its timestamp exceeds `last`, or the record has too many
 * actors or siblings for the fast path.
 */
export function placeOfActor(held: Buffer, start: number, actor: Actor, last: Stamp): number {
  const actors = held[start + 1] ?? 0;
  if (actors > actorsMost || (held[start + 2] ?? 0) > 127) return -1;
  for (let place = 0; place < actors; place += 1) {
    const at = start + vectorAt + place * dotBytes;
    if (readU48(held, at) === actor)
      return readTimestamp(held, at + actorBytes) <= last ? place : -1;
  }
  return -1;
}

/** Returns the exact number of bytes that `writeOverwrite` will write. */
export function successorBytes(held: Buffer, start: number, write: PlainWrite): number {
  const { expireAtMs, bytes } = write;
  const vectorEnd = vectorAt + (held[start + 1] ?? 0) * dotBytes;
  const expiryBytes = expireAtMs === 0 ? 0 : timestampBytes;
  return (
    vectorEnd + 1 + timestampBytes + 1 + expiryBytes + varintBytes(bytes.length) + bytes.length
  );
}

/** Encodes a record in which the new value replaces all stored siblings. */
export function writeSuccessor(
  target: Buffer,
  offset: number,
  held: Buffer,
  start: number,
  { place, stamp, expireAtMs, bytes }: PlainWrite,
): void {
  const vectorEnd = vectorAt + (held[start + 1] ?? 0) * dotBytes;
  for (let at = 0; at < vectorEnd; at += 1) target[offset + at] = held[start + at] as number;
  target[offset + 2] = 1;
  writeTimestamp(target, stamp, offset + vectorAt + place * dotBytes + actorBytes);
  target[offset + vectorEnd] = place;
  const kindAt = writeTimestamp(target, stamp, offset + vectorEnd + 1);
  target[kindAt] = expireAtMs === 0 ? siblingKind.value : expiringValue;
  const lengthAt = expireAtMs === 0 ? kindAt + 1 : writeTimestamp(target, expireAtMs, kindAt + 1);
  copyInto(target, writeVarint(target, bytes.length, lengthAt), bytes);
}
