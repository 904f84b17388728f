/**
 * Encoding primitives of LevelDB's file formats: little-endian integers, LEB128 varints,
 * length-prefixed strings and masked CRC-32C. Malformed input throws `LevelCorruptionError`.
 * Source: LevelDB's util/coding.h and util/crc32c.h.
 */
import { varintBytes, writeVarint } from '../../../base/bytes.ts';
import { crc32cOf } from './crc32c.ts';

/**
 * Thrown when a file is too corrupt for LevelDB to open safely. The message becomes part of the
 * startup error.
 */
export class LevelCorruptionError extends Error {
  constructor(message: string) {
    super(message);
    this.name = 'Damage';
  }
}

/** A sequential reader. Returned buffers share memory with the input. */
export class LevelReader {
  readonly #bytes: Buffer;
  #at: number;

  constructor(bytes: Buffer, at = 0) {
    this.#bytes = bytes;
    this.#at = at;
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
      if (byte === undefined) throw new LevelCorruptionError('a varint is truncated');
      this.#at += 1;
      value += (byte & 127) * scale;
      if (value > Number.MAX_SAFE_INTEGER) throw new LevelCorruptionError('a varint is too large');
      if (byte < 128) return value;
    }
  }

  take(length: number): Buffer {
    const start = this.#at;
    if (start + length > this.#bytes.length)
      throw new LevelCorruptionError('a length is out of bounds');
    this.#at = start + length;
    return this.#bytes.subarray(start, this.#at);
  }

  /** Reads a length-prefixed string. */
  string(): Buffer {
    return this.take(this.varint());
  }

  /**
   * Returns the bytes consumed by `read` as a string, which unlike a view does not keep the input
   * buffer alive.
   */
  capture(read: () => void): string {
    const start = this.#at;
    read();
    return this.#bytes.toString('latin1', start, this.#at);
  }
}

const maskDelta = 0xa282ead8;

/** The checksum of bytes[start .. end) as LevelDB stores it. */
export function maskedChecksum(bytes: Buffer, start: number, end: number): number {
  const crc = crc32cOf(bytes, start, end);
  return (((crc >>> 15) | (crc << 17)) + maskDelta) >>> 0;
}

export function unmaskChecksum(masked: number): number {
  const rotated = masked - maskDelta;
  return ((rotated >>> 17) | (rotated << 15)) >>> 0;
}

/** True if the checksum stored at `sumAt` matches bytes[start .. end). */
export function matchesMaskedChecksum(
  bytes: Buffer,
  start: number,
  end: number,
  sumAt: number,
): boolean {
  return maskedChecksum(bytes, start, end) === bytes.readUInt32LE(sumAt);
}

/** Encodes values in the format that `LevelReader` decodes. */
export class LevelWriter {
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
 * Compares LevelDB internal keys: by user key, then newest first. The last eight bytes hold the
 * sequence number and value type.
 */
export function compareInternalKeys(a: Buffer, b: Buffer): number {
  const order = a.subarray(0, -internalKeyTagBytes).compare(b.subarray(0, -internalKeyTagBytes));
  if (order !== 0) return order;
  const tagA = a.readBigUInt64LE(a.length - internalKeyTagBytes);
  const tagB = b.readBigUInt64LE(b.length - internalKeyTagBytes);
  return tagA === tagB ? 0 : tagA > tagB ? -1 : 1;
}

export const internalKeyTagBytes = 8;
