/**
 * HalfSipHash-2-4. The 32-bit variant orders storage keys within a slot (storage/engine/keys.ts),
 * and the 64-bit variant hashes records for the Merkle trees
 * (replication/antientropy/merkle-trees.ts). It is keyed, so an attacker without the ring key cannot
 * force collisions, and it uses 32-bit words, so it needs no BigInt.
 *
 * The storage format, SCAN cursors and Merkle trees depend on this hash, so it must never change.
 * It follows the reference code by Aumasson and Bernstein (veorq/SipHash) and is tested against
 * their vectors.
 *
 *   v = (k0, k1, 0x6c796765 ^ k0, 0x74656462 ^ k1)
 *   each word m (4 bytes, little-endian; the top byte of the last is length mod 256):
 *     v3 ^= m; two rounds; v0 ^= m
 *   v2 ^= 0xff; four rounds; v1 ^ v3
 *
 * The 64-bit variant starts with v1 ^= 0xee and ends with:
 *
 *   v2 ^= 0xee; four rounds; low = v1 ^ v3
 *   v1 ^= 0xdd; four rounds; high = v1 ^ v3
 */

/**
 * Returns the unsigned 32-bit hash of the bytes from `start` onward. `k0` and `k1` are the halves
 * of the 64-bit key and may be signed or unsigned.
 */
export function halfSipHash(k0: number, k1: number, bytes: Uint8Array, start = 0): number {
  return hash(k0, k1, bytes, start, bytes.length - start, undefined);
}

/** A 64-bit hash as two 32-bit halves. */
export interface Hash64 {
  low: number;
  high: number;
}

export function hash64Equals(a: Hash64, b: Hash64): boolean {
  return a.low === b.low && a.high === b.high;
}

/** Hashes the first `length` bytes into `into`, without allocating. */
export function halfSipHash64(
  { low: k0, high: k1 }: Hash64,
  bytes: Uint8Array,
  length: number,
  into: Hash64,
): void {
  into.high = hash(k0, k1, bytes, 0, length, into) | 0;
}

/**
 * Returns the 32-bit hash. If `into` is given, computes the 64-bit hash instead, stores its low
 * half there and returns the high half.
 */
function hash(
  k0: number,
  k1: number,
  bytes: Uint8Array,
  start: number,
  length: number,
  into: Hash64 | undefined,
): number {
  const tail = length & 3;
  const wordsEnd = start + length - tail;
  let v0 = k0 | 0;
  let v1 = into === undefined ? k1 | 0 : k1 ^ 0xee;
  let v2 = 0x6c796765 ^ k0;
  let v3 = 0x74656462 ^ k1;
  const end = into === undefined ? wordsEnd + 4 : wordsEnd + 8;
  // The word at `wordsEnd` holds the remaining bytes and the length. Later iterations finalize the
  // hash.
  for (let at = start; at <= end; at += 4) {
    let word = 0;
    let rounds = 2;
    if (at < wordsEnd) word = wordAt(bytes, at);
    else if (at === wordsEnd) word = tailWord(bytes, at, tail, length);
    else {
      rounds = 4;
      if (into === undefined) v2 ^= 0xff;
      else if (at < end) v2 ^= 0xee;
      else {
        into.low = v1 ^ v3;
        v1 ^= 0xdd;
      }
    }
    v3 ^= word;
    for (let round = 0; round < rounds; round += 1) {
      v0 = (v0 + v1) | 0;
      v1 = ((v1 << 5) | (v1 >>> 27)) ^ v0;
      v0 = (v0 << 16) | (v0 >>> 16);
      v2 = (v2 + v3) | 0;
      v3 = ((v3 << 8) | (v3 >>> 24)) ^ v2;
      v0 = (v0 + v3) | 0;
      v3 = ((v3 << 7) | (v3 >>> 25)) ^ v0;
      v2 = (v2 + v1) | 0;
      v1 = ((v1 << 13) | (v1 >>> 19)) ^ v2;
      v2 = (v2 << 16) | (v2 >>> 16);
    }
    v0 ^= word;
  }
  return (v1 ^ v3) >>> 0;
}

function wordAt(bytes: Uint8Array, at: number): number {
  return (
    (bytes[at] as number) |
    ((bytes[at + 1] as number) << 8) |
    ((bytes[at + 2] as number) << 16) |
    ((bytes[at + 3] as number) << 24)
  );
}

function tailWord(bytes: Uint8Array, at: number, tail: number, length: number): number {
  let word = length << 24;
  for (let index = 0; index < tail; index += 1)
    word |= (bytes[at + index] as number) << (8 * index);
  return word;
}
