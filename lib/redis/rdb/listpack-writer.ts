/** Writes a listpack (`packed-lists.ts`). */
import { ByteWriter } from '../../base/byte-writer.ts';
import { listpackBackLengthBytes } from './packed-lists.ts';

const headerBytes = 6;
/**
 * The header's count saturates at this value. Longer listpacks must be scanned to count their
 * elements.
 */
const maxCount = 0xffff;
const initialBytes = 4096;

export class ListpackWriter {
  readonly #writer = new ByteWriter(initialBytes);
  #count = 0;

  constructor() {
    this.#writer.fill(headerBytes, () => {});
  }

  integer(value: number | bigint): this {
    const start = this.#writer.length;
    if (value >= 0 && value < 128) this.#writer.byte(Number(value));
    else if (value >= -(2 ** 31) && value < 2 ** 31) {
      this.#writer.byte(0xf3).fill(4, (target, at) => target.writeInt32LE(Number(value), at));
    } else {
      this.#writer.byte(0xf4).fill(8, (target, at) => target.writeBigInt64LE(BigInt(value), at));
    }
    return this.#endElement(start);
  }

  string(bytes: Buffer): this {
    const { length } = bytes;
    const start = this.#writer.length;
    if (length < 64) this.#writer.byte(0x80 | length);
    else if (length < 4096) this.#writer.byte(0xe0 | (length >> 8)).byte(length & 0xff);
    else this.#writer.byte(0xf0).fill(4, (target, at) => target.writeUInt32LE(length, at));
    this.#writer.bytes(bytes);
    return this.#endElement(start);
  }

  done(): Buffer {
    const bytes = this.#writer.byte(0xff).finish();
    bytes.writeUInt32LE(bytes.length, 0);
    bytes.writeUInt16LE(Math.min(this.#count, maxCount), 4);
    return bytes;
  }

  /**
   * Ends an element with its length, in seven bits per byte, encoded so that it can be read
   * backwards.
   */
  #endElement(start: number): this {
    const length = this.#writer.length - start;
    const bytes = listpackBackLengthBytes(length);
    for (let at = bytes - 1; at >= 0; at -= 1) {
      const part = Math.floor(length / 128 ** at) % 128;
      this.#writer.byte(at === bytes - 1 ? part : part | 128);
    }
    this.#count += 1;
    return this;
  }
}
