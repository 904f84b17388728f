/**
 * Order-preserving encoding of sorted set scores as 8-byte latin1 strings. The bytes are the
 * big-endian double, with the sign bit set for a positive score and all bits inverted for a
 * negative one. This encoding is part of the storage format.
 *
 *   -inf  00 0f ff ff ff ff ff ff       0    80 00 00 00 00 00 00 00
 *   -1    40 0f ff ff ff ff ff ff       1    bf f0 00 00 00 00 00 00
 */
import { readLatin1 } from '../../base/bytes.ts';

const bytes = Buffer.alloc(8);
const signBit = 0x80;

/** Normalizes -0 to 0, which is the same score. `score` must not be NaN. */
export function encodeScore(score: number): string {
  bytes.writeDoubleBE(score + 0);
  flipBits(byteAt(0) >= signBit);
  return readLatin1(bytes, 0, bytes.length);
}

export function decodeScore(value: string): number {
  for (let at = 0; at < bytes.length; at += 1) bytes[at] = value.charCodeAt(at);
  flipBits(byteAt(0) < signBit);
  return bytes.readDoubleBE();
}

function flipBits(isNegative: boolean): void {
  if (isNegative) for (let at = 0; at < bytes.length; at += 1) bytes[at] = ~byteAt(at);
  else bytes[0] = byteAt(0) ^ signBit;
}

function byteAt(at: number): number {
  return bytes[at] as number;
}
