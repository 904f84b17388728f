/**
 * Reads the elements of LevelDB's files: little-endian integers, LEB128 varints, strings with their
 * length before them, and masked CRC-32C. Throws `Damage` for anything that does not fit. Source:
 * LevelDB's util/coding.h and util/crc32c.h.
 */
import { varintBytes, writeVarint } from '../../../base/bytes.ts';
import { crc32cOf } from '../../../base/crc32.ts';

/** Why a file of the engine must not reach the engine; the message goes into the refusal. */
export class Damage extends Error {
  constructor(what: string) {
    super(what);
    this.name = 'Damage';
  }
}

/** Reads bytes in order and returns views. */
export class EngineReader {
  readonly #bytes: Buffer;
  #at = 0;

  constructor(bytes: Buffer) {
    this.#bytes = bytes;
  }

  get at(): number {
    return this.#at;
  }

  get ended(): boolean {
    return this.#at >= this.#bytes.length;
  }

  varint(): number {
    let value = 0;
    for (let scale = 1; ; scale *= 128) {
      const byte = this.#bytes[this.#at];
      if (byte === undefined) throw new Damage('a number is cut off');
      this.#at += 1;
      value += (byte & 127) * scale;
      if (value > Number.MAX_SAFE_INTEGER) throw new Damage('a number is too big');
      if (byte < 128) return value;
    }
  }

  take(length: number): Buffer {
    const start = this.#at;
    if (start + length > this.#bytes.length) throw new Damage('a length is too big');
    this.#at = start + length;
    return this.#bytes.subarray(start, this.#at);
  }

  /** A string with its length before it. */
  string(): Buffer {
    return this.take(this.varint());
  }

  /** The bytes that `read` passes, as text: it does not keep the memory that was read. */
  textOf(read: () => void): string {
    const start = this.#at;
    read();
    return this.#bytes.toString('latin1', start, this.#at);
  }
}

/** The checksum of bytes[start .. end) as LevelDB stores it. */
export function maskedChecksum(bytes: Buffer, start: number, end: number): number {
  const crc = crc32cOf(bytes, start, end, 0);
  return (((crc >>> 15) | (crc << 17)) + 0xa282ead8) >>> 0;
}

/** Whether the stored checksum at `sumAt` is that of bytes[start .. end). */
export function hasChecksum(bytes: Buffer, start: number, end: number, sumAt: number): boolean {
  return maskedChecksum(bytes, start, end) === bytes.readUInt32LE(sumAt);
}

/** Writes what `EngineReader` reads. */
export class EngineWriter {
  readonly #parts: Buffer[] = [];

  get bytes(): Buffer {
    return Buffer.concat(this.#parts);
  }

  varint(value: number): this {
    const bytes = Buffer.alloc(varintBytes(value));
    writeVarint(bytes, value, 0);
    return this.raw(bytes);
  }

  string(bytes: Buffer): this {
    return this.varint(bytes.length).raw(bytes);
  }

  raw(bytes: Buffer): this {
    this.#parts.push(bytes);
    return this;
  }
}

/**
 * The engine's order of its internal keys: by the client's key, then the newest first. The last
 * eight bytes are the number of the write and its kind.
 */
export function compareInternal(a: Buffer, b: Buffer): number {
  const order = a.subarray(0, -tagBytes).compare(b.subarray(0, -tagBytes));
  if (order !== 0) return order;
  const tagA = a.readBigUInt64LE(a.length - tagBytes);
  const tagB = b.readBigUInt64LE(b.length - tagBytes);
  return tagA === tagB ? 0 : tagA > tagB ? -1 : 1;
}

export const tagBytes = 8;
