/** LZF, in which Redis compresses long strings: literal runs, and copies of what came before. */
import { ByteReader } from '../../base/byte-reader.ts';

/** No input byte stands for more: three bytes copy 264. */
const growthMax = 264 / 3;

/** Throws a CodecError if the bytes do not make exactly `length`. */
export function lzfExpanded(compressed: Buffer, length: number): Buffer {
  const reader = new ByteReader('a compressed string', compressed);
  if (length > compressed.length * growthMax) throw reader.error('is longer than it can be');
  const result = Buffer.allocUnsafe(length);
  let at = 0;
  while (!reader.isAtEnd) {
    const control = reader.byte();
    if (control < 32) {
      const run = reader.bytes(control + 1);
      if (at + run.length > length) throw reader.error('is longer than it says');
      result.set(run, at);
      at += run.length;
      continue;
    }
    const short = control >> 5;
    const count = 2 + (short === 7 ? 7 + reader.byte() : short);
    const from = at - ((control & 31) << 8) - reader.byte() - 1;
    if (from < 0 || at + count > length) throw reader.error('copies what is not there');
    // Byte by byte: a copy may overlap what it writes.
    for (let index = 0; index < count; index += 1) result[at + index] = result[from + index] ?? 0;
    at += count;
  }
  if (at !== length) throw reader.error('is shorter than it says');
  return result;
}
