/**
 * Maps an element to a HyperLogLog register and rank. It uses the same hash as Redis
 * (MurmurHash64A), so sketches from either server can be merged.
 */
const multiplier = 0xc6a4a7935bd1e995n;
const seed = 0xadc83b19n;
const indexBits = 14;
/** Number of hash bits that remain after the register index. */
const valueBits = 64 - indexBits;
const u64 = (value: bigint): bigint => BigInt.asUintN(64, value);

export interface RegisterRank {
  readonly register: number;
  /** The 1-based position of the lowest set bit among the remaining hash bits. */
  readonly rank: number;
}

export function hashToRegister(element: Buffer): RegisterRank {
  const hash = murmurHash64A(element);
  const register = Number(hash & 0x3fffn);
  const rest = hash >> BigInt(indexBits);
  let rank = 1;
  while (rank <= valueBits && (rest & (1n << BigInt(rank - 1))) === 0n) rank += 1;
  return { register, rank };
}

function murmurHash64A(bytes: Buffer): bigint {
  const { length } = bytes;
  let hash = seed ^ u64(BigInt(length) * multiplier);
  const tail = length - (length % 8);
  for (let at = 0; at < tail; at += 8) {
    const part = u64(bytes.readBigUInt64LE(at) * multiplier);
    hash = u64((hash ^ u64((part ^ (part >> 47n)) * multiplier)) * multiplier);
  }
  if (tail < length) {
    let part = 0n;
    for (let at = length - 1; at >= tail; at -= 1) part = (part << 8n) | BigInt(bytes[at] ?? 0);
    hash = u64((hash ^ part) * multiplier);
  }
  hash = u64((hash ^ (hash >> 47n)) * multiplier);
  return hash ^ (hash >> 47n);
}
