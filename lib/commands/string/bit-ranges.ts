/**
 * Reads, counts and searches bits, most significant first. Ranges are inclusive and must lie within
 * the buffer.
 */

export function bitAt(bytes: Buffer, offset: number): 0 | 1 {
  const byte = bytes[Math.floor(offset / 8)] ?? 0;
  return ((byte >> (7 - (offset % 8))) & 1) === 1 ? 1 : 0;
}

const popcounts: Uint8Array = Uint8Array.from({ length: 256 }, (_, byte) => {
  let ones = 0;
  for (let rest = byte; rest > 0; rest >>= 1) ones += rest & 1;
  return ones;
});

/** Counts the set bits in [firstBit, lastBit]; 0 if the range is empty. */
export function countBits(bytes: Buffer, firstBit: number, lastBit: number): number {
  if (firstBit > lastBit) return 0;
  const firstByte = Math.floor(firstBit / 8);
  const lastByte = Math.floor(lastBit / 8);
  let count = 0;
  for (let at = firstByte; at <= lastByte; at += 1) count += popcounts[bytes[at] ?? 0] ?? 0;
  const before = (bytes[firstByte] ?? 0) >> (8 - (firstBit % 8));
  const after = (bytes[lastByte] ?? 0) & ((1 << (7 - (lastBit % 8))) - 1);
  return count - (popcounts[before] ?? 0) - (popcounts[after] ?? 0);
}

/** Returns the offset of the first bit equal to `bit` in [firstBit, lastBit], or -1. */
export function findBit(bytes: Buffer, bit: 0 | 1, firstBit: number, lastBit: number): number {
  const skippableByte = bit === 1 ? 0x00 : 0xff;
  let at = firstBit;
  while (at <= lastBit) {
    if (at % 8 === 0 && bytes[at / 8] === skippableByte) at += 8;
    else if (bitAt(bytes, at) === bit) return at;
    else at += 1;
  }
  return -1;
}
