/** Builds a binary message field by field in a buffer that grows as needed. */

import {
  allocPooled,
  copyInto,
  timestampBytes,
  varintBytes,
  view,
  writeLatin1,
  writeTimestamp,
  writeU32,
  writeU48,
  writeVarint,
} from './bytes.ts';

const u48Bytes = 6;

export class ByteWriter {
  #target: Buffer;
  #length = 0;

  /** `initialCapacity` is an estimate of the message size in bytes. */
  constructor(initialCapacity: number) {
    this.#target = allocPooled(initialCapacity);
  }

  /** Bytes written so far. */
  get length(): number {
    return this.#length;
  }

  byte(value: number): this {
    const at = this.#reserve(1);
    this.#target[at] = value;
    return this;
  }

  varint(value: number): this {
    if (value < 128) return this.byte(value);
    const at = this.#reserve(varintBytes(value));
    writeVarint(this.#target, value, at);
    return this;
  }

  int32(value: number): this {
    const at = this.#reserve(4);
    writeU32(this.#target, value >>> 0, at);
    return this;
  }

  u48(value: number): this {
    const at = this.#reserve(u48Bytes);
    writeU48(this.#target, value, at);
    return this;
  }

  timestamp(value: number): this {
    const at = this.#reserve(timestampBytes);
    writeTimestamp(this.#target, value, at);
    return this;
  }

  bytes(value: Buffer): this {
    const at = this.#reserve(value.length);
    copyInto(this.#target, at, value);
    return this;
  }

  /** Writes the length of the value, then the value. */
  lengthPrefixed(value: Buffer): this {
    return this.varint(value.length).bytes(value);
  }

  /** Like `lengthPrefixed`, for a string produced by `mapKey`. */
  latin1(value: string): this {
    const at = this.varint(value.length).#reserve(value.length);
    writeLatin1(this.#target, at, value);
    return this;
  }

  /** Reserves `length` bytes and calls `write` to fill them in. */
  fill(length: number, write: (target: Buffer, offset: number) => void): this {
    const at = this.#reserve(length);
    write(this.#target, at);
    return this;
  }

  /** Returns the encoded message. The writer must not be used afterwards. */
  finish(): Buffer {
    return view(this.#target, 0, this.#length);
  }

  #reserve(count: number): number {
    const at = this.#length;
    this.#length += count;
    if (this.#length > this.#target.length) this.#grow(at);
    return at;
  }

  #grow(usedBytes: number): void {
    const grown = allocPooled(Math.max(this.#length, this.#target.length * 2));
    copyInto(grown, 0, view(this.#target, 0, usedBytes));
    this.#target = grown;
  }
}
