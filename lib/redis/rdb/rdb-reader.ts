/**
 * Lengths, strings and numbers as dumps write them.
 *
 *   00llllll              length below 64
 *   01llllll llllllll     length below 2^14
 *   80 u32, 81 u64        longer ones, big-endian
 *   c0 i8, c1 i16, c2 i32 a string that is an integer, little-endian
 *   c3 length length ...  a compressed string: its bytes here, and in full
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { mapKey } from '../../base/bytes.ts';
import { nothing } from '../../base/later.ts';
import { lzfExpanded } from './lzf.ts';
import { integer } from './packed-lists.ts';

const encoded = 0xc0;
const compressed = 0xc3;

export class RdbReader extends ByteReader {
  /** Called with each string, because many may take long. */
  goesOn: () => void = nothing;

  /** `source` is borrowed; strings are views of it unless they were compressed. */
  constructor(source: Buffer, end: number, start = 0) {
    super('a dump', source, start, end);
  }

  length(): number {
    const length = this.longLength();
    if (length > BigInt(Number.MAX_SAFE_INTEGER)) throw this.error('has a length above all limits');
    return Number(length);
  }

  /** The number of things of which each takes a byte at least. */
  count(): number {
    const count = this.length();
    this.need(count);
    return count;
  }

  /** Unsigned, 64 bits. */
  longLength(): bigint {
    return this.#longLength(this.byte());
  }

  string(): Buffer {
    this.goesOn();
    const first = this.byte();
    if (first < encoded) {
      const length = this.#longLength(first);
      return this.bytes(length > 2n ** 40n ? 2 ** 40 : Number(length));
    }
    if (first < compressed) return integer(this, 2 ** (first - encoded));
    if (first !== compressed) throw this.error(`has a string of the unknown kind ${first}`);
    const bytes = this.length();
    const length = this.length();
    return lzfExpanded(this.bytes(bytes), length);
  }

  text(): string {
    return mapKey(this.string());
  }

  double(): number {
    return this.bytes(8).readDoubleLE();
  }

  /** As text, of the oldest dumps. */
  writtenDouble(): number {
    const length = this.byte();
    if (length >= 0xfd) return [Number.NaN, Infinity, -Infinity][length - 0xfd] as number;
    const text = mapKey(this.bytes(length));
    const value = Number(text);
    if (text === '' || Number.isNaN(value)) throw this.error('has a score that is no number');
    return value;
  }

  /** Milliseconds since 1970. */
  instantMs(): number {
    return Number(this.bytes(8).readBigInt64LE());
  }

  #longLength(first: number): bigint {
    if (first < 0x40) return BigInt(first);
    if (first < 0x80) return BigInt(((first & 0x3f) << 8) | this.byte());
    if (first === 0x80) return BigInt(this.bytes(4).readUInt32BE());
    if (first === 0x81) return this.bytes(8).readBigUInt64BE();
    throw this.error(`has a length of the unknown kind ${first}`);
  }
}
