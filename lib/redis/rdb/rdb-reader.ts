/**
 * Reads the RDB primitives: lengths, strings and numbers.
 *
 *   00llllll              length below 64
 *   01llllll llllllll     length below 2^14
 *   80 u32, 81 u64        larger lengths, big-endian
 *   c0 i8, c1 i16, c2 i32 an integer-encoded string, little-endian
 *   c3 length length ...  an LZF string: compressed length, then uncompressed length
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { mapKey } from '../../base/bytes.ts';
import { noop } from '../../base/maybe-promise.ts';
import { decompressLzf } from './lzf.ts';
import { readIntegerAsText } from './packed-lists.ts';

const encoded = 0xc0;
const compressed = 0xc3;

export class RdbReader extends ByteReader {
  /**
   * Called for each string, so that the node keeps sending heartbeats while it decodes a large
   * value.
   */
  heartbeat: () => void = noop;

  /** `source` is borrowed. Returned strings are views into it unless they were compressed. */
  constructor(source: Buffer, end: number, start = 0) {
    super('a dump', source, start, end);
  }

  length(): number {
    const length = this.longLength();
    if (length > BigInt(Number.MAX_SAFE_INTEGER)) throw this.error('has an out-of-range length');
    return Number(length);
  }

  /** Reads an item count and checks that at least one byte per item remains. */
  count(): number {
    const count = this.length();
    this.ensureAvailable(count);
    return count;
  }

  /** Reads a length as an unsigned 64-bit integer. */
  longLength(): bigint {
    return this.#longLength(this.byte());
  }

  string(): Buffer {
    this.heartbeat();
    const first = this.byte();
    if (first < encoded) {
      const length = this.#longLength(first);
      return this.bytes(length > 2n ** 40n ? 2 ** 40 : Number(length));
    }
    if (first < compressed) return readIntegerAsText(this, 2 ** (first - encoded));
    if (first !== compressed) throw this.error(`has a string with unknown encoding ${first}`);
    const bytes = this.length();
    const length = this.length();
    return decompressLzf(this.bytes(bytes), length);
  }

  text(): string {
    return mapKey(this.string());
  }

  double(): number {
    return this.bytes(8).readDoubleLE();
  }

  /** Reads a double stored as text, as in the oldest RDB versions. */
  textDouble(): number {
    const length = this.byte();
    if (length >= 0xfd) return [Number.NaN, Infinity, -Infinity][length - 0xfd] as number;
    const text = mapKey(this.bytes(length));
    const value = Number(text);
    if (text === '' || Number.isNaN(value)) throw this.error('has a score that is not a number');
    return value;
  }

  /** Reads a time in Unix milliseconds. */
  instantMs(): number {
    return Number(this.bytes(8).readBigInt64LE());
  }

  #longLength(first: number): bigint {
    if (first < 0x40) return BigInt(first);
    if (first < 0x80) return BigInt(((first & 0x3f) << 8) | this.byte());
    if (first === 0x80) return BigInt(this.bytes(4).readUInt32BE());
    if (first === 0x81) return this.bytes(8).readBigUInt64BE();
    throw this.error(`has a length with unknown encoding ${first}`);
  }
}
