/**
 * Encodes causal contexts. A context is the version vector of a client's read, as opaque text that
 * the client passes back with its next write. It is the base64url encoding of:
 *
 *   u8 format, 1 | ring id (4 bytes) | key hash (8) | n times actor (6), timestamp (7) | MAC (16)
 *
 * The ring id is a hash of the ring key, the key hash is a keyed hash of (db, key), and the MAC
 * covers all preceding bytes. A context determines which values a write supersedes, so a context
 * that is corrupt or belongs to another ring or key is rejected (rule: corruption is not absence). The empty
 * string encodes the empty vector and is valid for every key.
 */
import { RedisError } from '../../base/errors.ts';
import { faultOf } from './record.ts';
import { dotBytes, readDot, writeDots } from './record-codec.ts';
import { type Dot, nothingSeen, type VersionVector } from './version-vector.ts';

export interface OpenedContext {
  /** Keyed hash of (db, key). All contexts of the same key have the same hash. */
  readonly place: Buffer;
  readonly vv: VersionVector;
}

/** Converts version vectors into contexts and back. */
export interface ContextCodec {
  /**
   * Encodes and signs `vv`. An empty vector yields the empty string. Throws a RedisError if the
   * context would exceed 64 KB.
   */
  seal(db: number, key: Buffer, vv: VersionVector): string;
  /** Like `seal`, but takes the key hash from an existing context (for DYN.CONTEXT MERGE). */
  sealPlace(place: Buffer, vv: VersionVector): string;
  /**
   * Verifies and decodes a context. Throws a BADCONTEXT error if it is corrupt or was issued by
   * another ring. Returns undefined for the empty string, which is valid for every key.
   */
  open(text: Buffer): OpenedContext | undefined;
  /**
   * Like `open`, but also checks that the context belongs to this key. The empty string yields an
   * empty vector.
   */
  openFor(db: number, key: Buffer, text: Buffer): VersionVector;
}

/**
 * The cryptographic functions that the codec needs; a subset of `Hashes` in base/runtime/ports.ts.
 */
export interface ContextHashes {
  hmacSha256(key: Uint8Array, ...parts: readonly Uint8Array[]): Buffer;
  equal(a: Uint8Array, b: Uint8Array): boolean;
}

const contextFormat = 1;
const placeAt = 5;
const dotsAt = 13;
const macBytes = 16;
const textBytesMax = 65_536;
const dotsMax = Math.floor(((textBytesMax / 4) * 3 - dotsAt - macBytes) / dotBytes);

/** Domain separation prefixes, needed because the ring key is used for three different HMACs. */
const ringUse = Buffer.from('ring\0');
const placeUse = Buffer.from('place\0');
const macUse = Buffer.from('context\0');

const damaged = 'BADCONTEXT the context is corrupt';
const otherRing = 'BADCONTEXT the context was issued by another ring';
const otherKey = 'BADCONTEXT the context belongs to another key';

export function contextCodec(ringKey: Buffer, hashes: ContextHashes): ContextCodec {
  const ringId = hashes.hmacSha256(ringKey, ringUse).subarray(0, placeAt - 1);

  function placeOf(db: number, key: Buffer): Buffer {
    const dbBytes = Buffer.alloc(4);
    dbBytes.writeUInt32BE(db);
    return hashes.hmacSha256(ringKey, placeUse, dbBytes, key).subarray(0, dotsAt - placeAt);
  }

  function macOf(body: Buffer): Buffer {
    return hashes.hmacSha256(ringKey, macUse, body).subarray(0, macBytes);
  }

  function sealPlace(place: Buffer, vv: VersionVector): string {
    if (vv.length === 0) return '';
    if (vv.length > dotsMax) {
      throw new RedisError(
        `ERR a context can hold at most ${dotsMax} actors, but this one has ${vv.length}`,
      );
    }
    const bytes = Buffer.alloc(dotsAt + vv.length * dotBytes + macBytes);
    bytes[0] = contextFormat;
    bytes.set(ringId, 1);
    bytes.set(place, placeAt);
    const macAt = writeDots(bytes, vv, dotsAt);
    bytes.set(macOf(bytes.subarray(0, macAt)), macAt);
    return bytes.toString('base64url');
  }

  function open(text: Buffer): OpenedContext | undefined {
    if (text.length === 0) return undefined;
    const bytes = fromText(text);
    if (bytes[0] !== contextFormat) {
      throw new RedisError(`BADCONTEXT format ${bytes[0]} is not supported by this version`);
    }
    if (!bytes.subarray(1, placeAt).equals(ringId)) throw new RedisError(otherRing);
    const macAt = bytes.length - macBytes;
    if (!hashes.equal(macOf(bytes.subarray(0, macAt)), bytes.subarray(macAt))) {
      throw new RedisError(damaged);
    }
    return { place: bytes.subarray(placeAt, dotsAt), vv: readVector(bytes, macAt) };
  }

  return {
    sealPlace,
    open,
    seal: (db, key, vv) => sealPlace(placeOf(db, key), vv),
    openFor(db, key, text) {
      const opened = open(text);
      if (opened === undefined) return nothingSeen;
      if (!opened.place.equals(placeOf(db, key))) throw new RedisError(otherKey);
      return opened.vv;
    },
  };
}

/** Decodes the base64url text. Rejects non-canonical input, such as nonzero padding bits. */
function fromText(text: Buffer): Buffer {
  if (text.length > textBytesMax) throw new RedisError(damaged);
  const latin = text.toString('latin1');
  const bytes = Buffer.from(latin, 'base64url');
  const dotsBytes = bytes.length - dotsAt - macBytes;
  const whole = dotsBytes > 0 && dotsBytes % dotBytes === 0;
  if (!whole || bytes.toString('base64url') !== latin) throw new RedisError(damaged);
  return bytes;
}

function readVector(bytes: Buffer, end: number): VersionVector {
  const vv: Dot[] = [];
  for (let at = dotsAt; at < end; at += dotBytes) vv.push(readDot(bytes, at));
  if (faultOf({ vv, siblings: [] }) !== undefined) throw new RedisError(damaged);
  return vv;
}
