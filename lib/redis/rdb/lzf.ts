/**
 * Decompresses LZF, which Redis uses for long strings. The input consists of literal runs and
 * back-references.
 */
import { ByteReader } from '../../base/byte-reader.ts';

/** Maximum expansion ratio: a three-byte back-reference copies at most 264 bytes. */
const maxExpansion = 264 / 3;

/** Throws a CodecError unless the input decompresses to exactly `length` bytes. */
export function decompressLzf(compressed: Buffer, length: number): Buffer {
  const reader = new ByteReader('a compressed string', compressed);
  if (length > compressed.length * maxExpansion)
    throw reader.error('declares an impossible uncompressed length');
  const result = Buffer.allocUnsafe(length);
  let at = 0;
  while (!reader.isAtEnd) {
    const control = reader.byte();
    if (control < 32) {
      const run = reader.bytes(control + 1);
      if (at + run.length > length) throw reader.error('is longer than its declared length');
      result.set(run, at);
      at += run.length;
      continue;
    }
    const short = control >> 5;
    const count = 2 + (short === 7 ? 7 + reader.byte() : short);
    const from = at - ((control & 31) << 8) - reader.byte() - 1;
    if (from < 0 || at + count > length) throw reader.error('has an out-of-range back-reference');
    // Copy byte by byte, because a back-reference may overlap its own output.
    for (let index = 0; index < count; index += 1) result[at + index] = result[from + index] ?? 0;
    at += count;
  }
  if (at !== length) throw reader.error('is shorter than its declared length');
  return result;
}
