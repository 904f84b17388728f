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
import { findRecordViolation } from './record.ts';
import { dotBytes, readDot, writeDots } from './record-codec.ts';
import { type Dot, emptyVersionVector, type VersionVector } from './version-vector.ts';

export interface OpenedContext {
  /** Keyed hash of (db, key). All contexts of the same key have the same hash. */
  readonly keyHash: Buffer;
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
  sealWithKeyHash(keyHash: Buffer, vv: VersionVector): string;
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
 * The cryptographic functions that the codec needs; a subset of `Hashes` in base/runtime/interfaces.ts.
 */
export interface ContextHashes {
  hmacSha256(key: Uint8Array, ...parts: readonly Uint8Array[]): Buffer;
  equal(a: Uint8Array, b: Uint8Array): boolean;
}

const contextFormat = 1;
const keyHashAt = 5;
const dotsAt = 13;
const macBytes = 16;
const maxTextBytes = 65_536;
const maxDots = Math.floor(((maxTextBytes / 4) * 3 - dotsAt - macBytes) / dotBytes);

/** Domain separation prefixes, needed because the ring key is used for three different HMACs. */
const ringDomain = Buffer.from('ring\0');
const keyHashDomain = Buffer.from('place\0');
const macDomain = Buffer.from('context\0');

const corruptMessage = 'BADCONTEXT the context is corrupt';
const wrongRingMessage = 'BADCONTEXT the context was issued by another ring';
const wrongKeyMessage = 'BADCONTEXT the context belongs to another key';

export function createContextCodec(ringKey: Buffer, hashes: ContextHashes): ContextCodec {
  const ringId = hashes.hmacSha256(ringKey, ringDomain).subarray(0, keyHashAt - 1);

  function hashKey(db: number, key: Buffer): Buffer {
    const dbBytes = Buffer.alloc(4);
    dbBytes.writeUInt32BE(db);
    return hashes.hmacSha256(ringKey, keyHashDomain, dbBytes, key).subarray(0, dotsAt - keyHashAt);
  }

  function computeMac(body: Buffer): Buffer {
    return hashes.hmacSha256(ringKey, macDomain, body).subarray(0, macBytes);
  }

  function sealWithKeyHash(keyHash: Buffer, vv: VersionVector): string {
    if (vv.length === 0) return '';
    if (vv.length > maxDots) {
      throw new RedisError(
        `ERR a context can hold at most ${maxDots} actors, but this one has ${vv.length}`,
      );
    }
    const bytes = Buffer.alloc(dotsAt + vv.length * dotBytes + macBytes);
    bytes[0] = contextFormat;
    bytes.set(ringId, 1);
    bytes.set(keyHash, keyHashAt);
    const macAt = writeDots(bytes, vv, dotsAt);
    bytes.set(computeMac(bytes.subarray(0, macAt)), macAt);
    return bytes.toString('base64url');
  }

  function open(text: Buffer): OpenedContext | undefined {
    if (text.length === 0) return undefined;
    const bytes = decodeText(text);
    if (bytes[0] !== contextFormat) {
      throw new RedisError(`BADCONTEXT format ${bytes[0]} is not supported by this version`);
    }
    if (!bytes.subarray(1, keyHashAt).equals(ringId)) throw new RedisError(wrongRingMessage);
    const macAt = bytes.length - macBytes;
    if (!hashes.equal(computeMac(bytes.subarray(0, macAt)), bytes.subarray(macAt))) {
      throw new RedisError(corruptMessage);
    }
    return { keyHash: bytes.subarray(keyHashAt, dotsAt), vv: readVector(bytes, macAt) };
  }

  return {
    sealWithKeyHash,
    open,
    seal: (db, key, vv) => sealWithKeyHash(hashKey(db, key), vv),
    openFor(db, key, text) {
      const opened = open(text);
      if (opened === undefined) return emptyVersionVector;
      if (!opened.keyHash.equals(hashKey(db, key))) throw new RedisError(wrongKeyMessage);
      return opened.vv;
    },
  };
}

/** Decodes the base64url text. Rejects non-canonical input, such as nonzero padding bits. */
function decodeText(text: Buffer): Buffer {
  if (text.length > maxTextBytes) throw new RedisError(corruptMessage);
  const latin = text.toString('latin1');
  const bytes = Buffer.from(latin, 'base64url');
  const dotsBytes = bytes.length - dotsAt - macBytes;
  const hasValidLength = dotsBytes > 0 && dotsBytes % dotBytes === 0;
  if (!hasValidLength || bytes.toString('base64url') !== latin)
    throw new RedisError(corruptMessage);
  return bytes;
}

function readVector(bytes: Buffer, end: number): VersionVector {
  const vv: Dot[] = [];
  for (let at = dotsAt; at < end; at += dotBytes) vv.push(readDot(bytes, at));
  if (findRecordViolation({ vv, siblings: [] }) !== undefined) throw new RedisError(corruptMessage);
  return vv;
}
