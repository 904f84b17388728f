/**
 * Keys and values are bytes, never text. Bytes that a parser hands out are borrowed: they are
 * views of a read chunk. Whatever is stored, queued or kept passes `own` first.
 *
 * Integers wider than 32 bits lie in six bytes (actors, instants) or seven (stamps: safe integers
 * below 2^53), always big-endian, so that their order is the order of their bytes.
 */
import { RedisError } from './errors.ts';

export const emptyBytes: Buffer = Buffer.alloc(0);

/** The class above Buffer. Test environments like jsdom have another one in the place of it. */
const NodeBytes: typeof Uint8Array = Object.getPrototypeOf(Buffer);

export function isBytes(value: unknown): value is Buffer {
  return value instanceof NodeBytes;
}

/**
 * Longer pieces are never borrowed: they have memory of their own, because chunks that sockets read
 * have 64 KB and the rows in slabs are shorter. So large values are not copied again and again.
 */
export const borrowedBytesMax: number = 256 * 1024;

/**
 * A typed array that V8 makes without running a constructor of Buffer; its prototype makes it one.
 */
class View extends Uint8Array<ArrayBufferLike> {}
Object.setPrototypeOf(View.prototype, Buffer.prototype);

/**
 * `bytes.subarray(start, end)` at less than half the price, which shows where an operation takes
 * five of them or thirty. Both bounds lie within `bytes`.
 */
export function view(bytes: Buffer, start: number, end: number): Buffer {
  return viewOf(bytes.buffer, bytes.byteOffset + start, end - start);
}

/**
 * As `view`, for many views of one Buffer: getting its `buffer` is more than half of the price of
 * one.
 */
export function viewOf(memory: ArrayBufferLike, offset: number, length: number): Buffer {
  return new View(memory, offset, length) as Buffer;
}

const pageBytes = 32 * 1024;
let page: ArrayBufferLike = Buffer.allocUnsafeSlow(pageBytes).buffer;
let pageUsed = 0;

/**
 * Memory for as long as an operation takes, with anything in it: `Buffer.allocUnsafe` at half the
 * price. Short pieces lie in one page, so one that stayed would keep all of it.
 */
export function room(length: number): Buffer {
  if (length > pageBytes / 8) return Buffer.allocUnsafeSlow(length);
  if (pageUsed + length > pageBytes) {
    page = Buffer.allocUnsafeSlow(pageBytes).buffer;
    pageUsed = 0;
  }
  const piece = viewOf(page, pageUsed, length);
  pageUsed += length;
  return piece;
}

/** An exact copy that shares memory with nothing else. */
export function own(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}

/** Up to this length a loop is faster than a method of Buffer. */
const loopBytesMax = 32;

/** A copy in memory from `room`. */
export function copied(bytes: Buffer, start = 0, end: number = bytes.length): Buffer {
  const copy = room(end - start);
  if (copy.length > loopBytesMax) copyInto(copy, 0, view(bytes, start, end));
  else for (let at = start; at < end; at += 1) copy[at - start] = bytes[at] as number;
  return copy;
}

/** Bytes that may be kept as long as an operation takes: a copy, unless they are never borrowed. */
export function unborrowed(bytes: Buffer): Buffer {
  return bytes.length > borrowedBytesMax ? bytes : copied(bytes);
}

/** Looked up once, because the lookup takes a third of the time of a call. */
const { set } = Uint8Array.prototype;
/** Up to this length a loop is faster than `set`. */
const loopCopyBytesMax = 12;

/** As `target.set(source, at)`, and faster for a few bytes. */
export function copyInto(target: Buffer, at: number, source: Buffer): void {
  const { length } = source;
  if (length > loopCopyBytesMax) set.call(target, source, at);
  else for (let index = 0; index < length; index += 1) target[at + index] = source[index] as number;
}

/** As `a.equals(b)`, and faster for a few bytes. */
export function sameBytes(a: Buffer, b: Buffer): boolean {
  if (a === b) return true;
  const { length } = a;
  if (length !== b.length) return false;
  if (length > loopBytesMax) return a.equals(b);
  for (let at = 0; at < length; at += 1) if (a[at] !== b[at]) return false;
  return true;
}

/** The longest text of V8. */
const textBytesMax = 2 ** 29 - 24;

/** The lossless text form of bytes (latin1), for keys of a Map. Throws if they are too many. */
export function mapKey(bytes: Buffer): string {
  if (bytes.length > textBytesMax) {
    throw new RedisError('ERR a key and the name or value of an element have 512 MB at most');
  }
  return textIn(bytes, 0, bytes.length);
}

/** A part of some bytes as text, one character for each. */
export function textIn(bytes: Uint8Array, start: number, end: number): string {
  return latin1Slice.call(bytes, start, end);
}

/** `toString('latin1')` looks for it at every call. */
const { latin1Slice } = Buffer.prototype as unknown as {
  latin1Slice(this: Uint8Array, start: number, end: number): string;
};

export function fromMapKey(text: string): Buffer {
  return Buffer.from(text, 'latin1');
}

/** As `fromMapKey`, in memory from `room`. */
export function brieflyFrom(text: string): Buffer {
  const bytes = room(text.length);
  copyText(bytes, 0, text);
  return bytes;
}

/** Writes what `mapKey` has made of bytes; returns the offset behind them. */
export function copyText(target: Buffer, at: number, text: string): number {
  const { length } = text;
  if (length > loopBytesMax) return at + latin1Write.call(target, text, at, length);
  for (let index = 0; index < length; index += 1) target[at + index] = text.charCodeAt(index);
  return at + length;
}

/** Looked up once, as `set`. */
const { latin1Write } = Buffer.prototype as unknown as {
  latin1Write(this: Buffer, text: string, offset: number, length: number): number;
};

export const u48Max = 2 ** 48 - 1;
export const stampBytes = 7;

/**
 * Byte by byte: Buffer's own readers and writers check and branch at every call, and finding them
 * costs as much again, which shows where a row has a dozen numbers. The caller knows that the bytes
 * are there.
 */
export function writeU32(target: Buffer, value: number, offset: number): number {
  target[offset] = value >>> 24;
  target[offset + 1] = value >>> 16;
  target[offset + 2] = value >>> 8;
  target[offset + 3] = value;
  return offset + 4;
}

/** Writes an integer (0..2^48-1) into 6 bytes; returns the offset behind them. */
export function writeU48(target: Buffer, value: number, offset: number): number {
  const high = Math.floor(value / 2 ** 32);
  target[offset] = high >>> 8;
  target[offset + 1] = high;
  return writeU32(target, value, offset + 2);
}

export function readU48(source: Buffer, offset: number): number {
  return (
    byteAt(source, offset) * 2 ** 40 +
    byteAt(source, offset + 1) * 2 ** 32 +
    readU32(source, offset + 2)
  );
}

/** Writes a safe integer (0..2^53-1) into 7 bytes; returns the offset behind them. */
export function writeStamp(target: Buffer, stamp: number, offset: number): number {
  const high = Math.floor(stamp / 2 ** 32);
  target[offset] = high >>> 16;
  target[offset + 1] = high >>> 8;
  target[offset + 2] = high;
  return writeU32(target, stamp, offset + 3);
}

export function readStamp(source: Buffer, offset: number): number {
  const high =
    (byteAt(source, offset) << 16) | (byteAt(source, offset + 1) << 8) | byteAt(source, offset + 2);
  return high * 2 ** 32 + readU32(source, offset + 3);
}

export function readU32(source: Buffer, offset: number): number {
  const bits =
    (byteAt(source, offset) << 24) |
    (byteAt(source, offset + 1) << 16) |
    (byteAt(source, offset + 2) << 8) |
    byteAt(source, offset + 3);
  return bits >>> 0;
}

export function byteAt(source: Uint8Array, offset: number): number {
  return source[offset] as number;
}

/** How many bytes `writeVarint` will write. */
export function varintBytes(value: number): number {
  let count = 1;
  for (let rest = value; rest >= 128; rest = Math.floor(rest / 128)) count += 1;
  return count;
}

/** LEB128, unsigned, for lengths below 2^32; returns the offset behind it. */
export function writeVarint(target: Buffer, value: number, offset: number): number {
  let rest = value;
  let at = offset;
  while (rest >= 128) {
    target[at] = (rest % 128) | 128;
    rest = Math.floor(rest / 128);
    at += 1;
  }
  target[at] = rest;
  return at + 1;
}
