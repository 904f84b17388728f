/**
 * A bounds-checked reader for decoding untrusted bytes from disk or the network. It returns views
 * of its input, so a bogus length field cannot cause a large allocation. Malformed input throws a
 * `CodecError` that names the structure being decoded.
 */

import { assert } from './assert.ts';
import {
  arrayBufferView,
  mapKeyAt,
  maxU48,
  pooledCopy,
  readTimestamp,
  readU32,
  readU48,
  timestampBytes,
} from './bytes.ts';

const u48Bytes = 6;

/** Thrown when input is malformed, is in an unknown format or is not canonically encoded. */
export class CodecError extends Error {
  constructor(text: string) {
    super(text);
    this.name = 'CodecError';
  }
}

export class ByteReader {
  readonly #subject: string;
  readonly #source: Buffer;
  /** The source's underlying `ArrayBuffer`, cached when the first view is created. */
  #memory: ArrayBufferLike | undefined;
  readonly #end: number;
  at: number;

  /** `subject` describes the input in error messages, for example "a record". */
  constructor(subject: string, source: Buffer, start = 0, end: number = source.length) {
    assert(
      start >= 0 && start <= end && end <= source.length,
      'the range to read must lie within its buffer',
    );
    this.#subject = subject;
    this.#source = source;
    this.#end = end;
    this.at = start;
  }

  get isAtEnd(): boolean {
    return this.at === this.#end;
  }

  /** Number of unread bytes. */
  get remaining(): number {
    return this.#end - this.at;
  }

  ensureAvailable(count: number): void {
    if (count > this.#end - this.at) throw this.error('is truncated');
  }

  byte(): number {
    if (this.at >= this.#end) this.ensureAvailable(1);
    return this.#source[this.at++] as number;
  }

  /** Reads a LEB128 integer below 2^35. Only the shortest encoding is accepted. */
  varint(): number {
    const first = this.byte();
    return first < 128 ? first : this.#continueVarint(first & 127);
  }

  #continueVarint(lowBits: number): number {
    let value = lowBits;
    for (let scale = 128; scale < 2 ** 35; scale *= 128) {
      const byte = this.byte();
      value += (byte & 127) * scale;
      if (byte === 0) throw this.notCanonical();
      if (byte < 128) return value;
    }
    throw this.error('has an out-of-range length');
  }

  int32(): number {
    return readU32(this.#source, this.skip(4)) | 0;
  }

  u48(): number {
    this.ensureAvailable(u48Bytes);
    this.at += u48Bytes;
    return readU48(this.#source, this.at - u48Bytes);
  }

  /** Reads a timestamp: a safe integer stored in seven bytes. */
  timestamp(): number {
    this.ensureAvailable(timestampBytes);
    const value = readTimestamp(this.#source, this.at);
    if (!Number.isSafeInteger(value)) throw this.error('has an out-of-range timestamp');
    this.at += timestampBytes;
    return value;
  }

  /**
   * Reads a seven-byte wall-clock time in ms. Values above 2^48-1 are rejected because the cleanup
   * index cannot store them.
   */
  timeMs(): number {
    const atMs = this.timestamp();
    if (atMs > maxU48) throw this.error('has an out-of-range time');
    return atMs;
  }

  int64(): bigint {
    this.ensureAvailable(8);
    this.at += 8;
    return this.#source.readBigInt64BE(this.at - 8);
  }

  /** Returns a view of the next `length` bytes. */
  bytes(length: number): Buffer {
    this.ensureAvailable(length);
    this.#memory ??= this.#source.buffer;
    const offset = this.#source.byteOffset + this.at;
    this.at += length;
    return arrayBufferView(this.#memory, offset, length);
  }

  /** Reads a length and that many bytes, and returns them as `mapKey` does. */
  latin1(): string {
    const length = this.varint();
    const at = this.skip(length);
    return mapKeyAt(this.#source, at, at + length);
  }

  /** Skips `length` bytes and returns the offset at which they start. */
  skip(length: number): number {
    this.ensureAvailable(length);
    this.at += length;
    return this.at - length;
  }

  /** Returns a short-lived copy of the next `length` bytes (see `pooledCopy`). */
  copy(length: number): Buffer {
    this.ensureAvailable(length);
    this.at += length;
    return pooledCopy(this.#source, this.at - length, this.at);
  }

  /** Returns a view of the bytes from `start` to the current offset. */
  since(start: number): Buffer {
    return this.#source.subarray(start, this.at);
  }

  /** Reads up to offset `end` and returns a view. Throws if the reader is already past `end`. */
  upTo(end: number): Buffer {
    if (end < this.at) throw this.error('has a field that exceeds its declared length');
    return this.bytes(end - this.at);
  }

  /** Reads all remaining bytes and returns a view of them. */
  rest(): Buffer {
    return this.bytes(this.#end - this.at);
  }

  expectEnd(): void {
    if (this.at !== this.#end) throw this.error('has trailing bytes');
  }

  notCanonical(): CodecError {
    return this.error('is not canonically encoded');
  }

  error(text: string): CodecError {
    return new CodecError(`${this.#subject} ${text}`);
  }
}
