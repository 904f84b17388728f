/** Writes the RDB primitives that `RdbReader` reads. Strings are never compressed. */
import { ByteWriter } from '../../base/byte-writer.ts';
import { fromMapKey } from '../../base/bytes.ts';
import { noop } from '../../base/maybe-promise.ts';

const initialBytes = 256;
/** Maximum length of a 32-bit integer in decimal. */
const maxIntegerLength = 11;
const integerText = /^(?:0|-?[1-9]\d*)$/;

export class RdbWriter extends ByteWriter {
  /**
   * Called for each string, so that the node keeps sending heartbeats while it encodes a large
   * value.
   */
  heartbeat: () => void = noop;

  constructor() {
    super(initialBytes);
  }

  writeLength(length: number): this {
    if (length < 64) return this.byte(length);
    if (length < 2 ** 14) return this.byte(0x40 | (length >> 8)).byte(length & 0xff);
    if (length < 2 ** 32) {
      return this.byte(0x80).fill(4, (target, at) => target.writeUInt32BE(length, at));
    }
    return this.longLength(BigInt(length));
  }

  longLength(length: bigint): this {
    if (length < 2n ** 32n) return this.writeLength(Number(length));
    return this.byte(0x81).fill(8, (target, at) => target.writeBigUInt64BE(length, at));
  }

  string(bytes: Buffer): this {
    this.heartbeat();
    const text = bytes.length <= maxIntegerLength ? bytes.toString('latin1') : '';
    const value = integerText.test(text) ? Number(text) : Number.NaN;
    if (value === (value | 0)) return this.#integer(value);
    return this.writeLength(bytes.length).bytes(bytes);
  }

  latin1String(text: string): this {
    return this.string(fromMapKey(text));
  }

  double(value: number): this {
    return this.fill(8, (target, at) => target.writeDoubleLE(value, at));
  }

  timeMs(atMs: number): this {
    return this.fill(8, (target, at) => target.writeBigInt64LE(BigInt(atMs), at));
  }

  #integer(value: number): this {
    const size = value === (value << 24) >> 24 ? 1 : value === (value << 16) >> 16 ? 2 : 4;
    this.byte(0xc0 | (size >> 1));
    return this.fill(size, (target, at) => target.writeIntLE(value, at, size));
  }
}
