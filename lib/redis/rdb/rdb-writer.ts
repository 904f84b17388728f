/** Writes the RDB primitives that `RdbReader` reads. Strings are never compressed. */
import { ByteWriter } from '../../base/byte-writer.ts';
import { fromMapKey } from '../../base/bytes.ts';
import { noop } from '../../base/later.ts';

const usualBytes = 256;
/** Maximum length of a 32-bit integer in decimal. */
const integerLengthMax = 11;
const integerText = /^(?:0|-?[1-9]\d*)$/;

export class RdbWriter extends ByteWriter {
  /**
   * Called for each string, so that the node keeps sending heartbeats while it encodes a large
   * value.
   */
  goesOn: () => void = noop;

  constructor() {
    super(usualBytes);
  }

  lengthOf(length: number): this {
    if (length < 64) return this.byte(length);
    if (length < 2 ** 14) return this.byte(0x40 | (length >> 8)).byte(length & 0xff);
    if (length < 2 ** 32) {
      return this.byte(0x80).fill(4, (target, at) => target.writeUInt32BE(length, at));
    }
    return this.longLength(BigInt(length));
  }

  longLength(length: bigint): this {
    if (length < 2n ** 32n) return this.lengthOf(Number(length));
    return this.byte(0x81).fill(8, (target, at) => target.writeBigUInt64BE(length, at));
  }

  string(bytes: Buffer): this {
    this.goesOn();
    const text = bytes.length <= integerLengthMax ? bytes.toString('latin1') : '';
    const value = integerText.test(text) ? Number(text) : Number.NaN;
    if (value === (value | 0)) return this.#integer(value);
    return this.lengthOf(bytes.length).bytes(bytes);
  }

  mapText(text: string): this {
    return this.string(fromMapKey(text));
  }

  double(value: number): this {
    return this.fill(8, (target, at) => target.writeDoubleLE(value, at));
  }

  instantMs(atMs: number): this {
    return this.fill(8, (target, at) => target.writeBigInt64LE(BigInt(atMs), at));
  }

  #integer(value: number): this {
    const size = value === (value << 24) >> 24 ? 1 : value === (value << 16) >> 16 ? 2 : 4;
    this.byte(0xc0 | (size >> 1));
    return this.fill(size, (target, at) => target.writeIntLE(value, at, size));
  }
}
