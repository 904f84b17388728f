/**
 * Reads and writes integers of 1 to 64 bits at any bit offset in a string, for BITFIELD. The most
 * significant bit comes first, and bits past the end of the string read as zero.
 */
export interface BitFieldType {
  readonly isSigned: boolean;
  readonly bits: number;
}

/** Overflow behaviour: wrap around, saturate, or skip the write. */
export type OverflowMode = 'wrap' | 'sat' | 'fail';

export function readBitField(
  bytes: Buffer,
  offset: number,
  { isSigned, bits }: BitFieldType,
): bigint {
  const last = offset + bits - 1;
  const lastByte = Math.floor(last / 8);
  let value = 0n;
  for (let at = Math.floor(offset / 8); at <= lastByte; at += 1) {
    value = (value << 8n) | BigInt(bytes[at] ?? 0);
  }
  value >>= BigInt(7 - (last % 8));
  return isSigned ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value);
}

/** The field must lie entirely within `bytes`. */
export function writeBitField(bytes: Buffer, offset: number, bits: number, value: bigint): void {
  let rest = BigInt.asUintN(bits, value);
  for (let at = offset + bits - 1; at >= offset; at -= 1) {
    const byteIndex = Math.floor(at / 8);
    const mask = 128 >> (at % 8);
    const byte = bytes[byteIndex] ?? 0;
    bytes[byteIndex] = (rest & 1n) === 1n ? byte | mask : byte & ~mask;
    rest >>= 1n;
  }
}

/**
 * Applies the overflow mode and returns the value to store, or undefined if the write is skipped.
 */
export function applyOverflowMode(
  value: bigint,
  { isSigned, bits }: BitFieldType,
  overflow: OverflowMode,
): bigint | undefined {
  const size = BigInt(bits);
  const highest = isSigned ? 2n ** (size - 1n) - 1n : 2n ** size - 1n;
  const lowest = isSigned ? -highest - 1n : 0n;
  if (value >= lowest && value <= highest) return value;
  if (overflow === 'fail') return undefined;
  if (overflow === 'sat') return value > highest ? highest : lowest;
  return isSigned ? BigInt.asIntN(bits, value) : BigInt.asUintN(bits, value);
}
