/**
 * Buffer utilities. Keys and values are always bytes, never text. Parsers return borrowed buffers:
 * views of a socket read buffer that are valid only during the current tick. Copy them with
 * `ownedCopy` before storing or queueing them.
 *
 * Integers wider than 32 bits take six bytes (actors, wall-clock times) or seven (timestamps, which
 * are below 2^53). They are big-endian, so byte order matches numeric order.
 */
import { RedisError } from './errors.ts';

export const emptyBytes: Buffer = Buffer.alloc(0);

/** The superclass of `Buffer`. Test environments such as jsdom replace the global `Uint8Array`. */
const NodeBytes: typeof Uint8Array = Object.getPrototypeOf(Buffer);

export function isBytes(value: unknown): value is Buffer {
  return value instanceof NodeBytes;
}

/**
 * Buffers longer than this are never borrowed, because socket reads (64 KB) and rows in cache slabs
 * are shorter. They have their own memory, so large values need not be copied repeatedly.
 */
export const maxBorrowedBytes: number = 256 * 1024;

type ViewConstructor = new (memory: ArrayBufferLike, offset: number, length: number) => Buffer;

/**
 * The class with which Node.js itself creates buffers. It skips the checks of `Buffer.from`. A subclass
 * of our own would give buffers a second shape, for which V8 would recompile every function on bytes.
 */
const View = (Buffer as unknown as { [Symbol.species]: ViewConstructor })[Symbol.species];

/**
 * Equivalent to `bytes.subarray(start, end)` at less than half the cost, which matters because an
 * operation creates 5 to 30 views. Both bounds must lie within `bytes`.
 */
export function view(bytes: Buffer, start: number, end: number): Buffer {
  return new View(bytes.buffer, bytes.byteOffset + start, end - start);
}

/**
 * Like `view`, for creating many views of one `Buffer`. The caller caches `.buffer`, since reading
 * that property is more than half the cost of a view.
 */
export function arrayBufferView(memory: ArrayBufferLike, offset: number, length: number): Buffer {
  return new View(memory, offset, length);
}

const pageBytes = 32 * 1024;
let page: ArrayBufferLike = Buffer.allocUnsafeSlow(pageBytes).buffer;
let pageUsed = 0;

/**
 * Allocates uninitialized memory at half the cost of `Buffer.allocUnsafe`. Keep it only for the
 * duration of an operation: small buffers share a page, so retaining one pins the whole page.
 */
export function allocPooled(length: number): Buffer {
  if (length > pageBytes / 8) return Buffer.allocUnsafeSlow(length);
  if (pageUsed + length > pageBytes) {
    page = Buffer.allocUnsafeSlow(pageBytes).buffer;
    pageUsed = 0;
  }
  const buffer = new View(page, pageUsed, length);
  pageUsed += length;
  return buffer;
}

/** Returns a copy with its own memory, which is safe to keep indefinitely. */
export function ownedCopy(bytes: Uint8Array): Buffer {
  const copy = Buffer.allocUnsafeSlow(bytes.length);
  copy.set(bytes);
  return copy;
}

/** Up to this length a loop is faster than a method of Buffer. */
const maxLoopBytes = 32;

/** Returns a short-lived copy, allocated with `allocPooled`. */
export function pooledCopy(bytes: Buffer, start = 0, end: number = bytes.length): Buffer {
  const copy = allocPooled(end - start);
  if (copy.length === bytes.length) copyInto(copy, 0, bytes);
  else if (copy.length > maxLoopBytes) copyInto(copy, 0, view(bytes, start, end));
  else for (let at = start; at < end; at += 1) copy[at - start] = bytes[at] as number;
  return copy;
}

/**
 * Returns a buffer that stays valid for the whole operation. Copies the input unless it is too
 * large to be borrowed.
 */
export function copyUnlessLarge(bytes: Buffer): Buffer {
  return bytes.length > maxBorrowedBytes ? bytes : pooledCopy(bytes);
}

/** Cached because the method lookup accounts for a third of the cost of a call. */
const { set } = Uint8Array.prototype;
/** Up to this length a loop is faster than `set`. */
const maxLoopCopyBytes = 12;

/** Equivalent to `target.set(source, offset)`, but faster for short buffers. */
export function copyInto(target: Buffer, offset: number, source: Buffer): void {
  const { length } = source;
  if (length > maxLoopCopyBytes) set.call(target, source, offset);
  else
    for (let index = 0; index < length; index += 1)
      target[offset + index] = source[index] as number;
}

/** Equivalent to `a.equals(b)`, but faster for short buffers. */
export function sameBytes(a: Buffer, b: Buffer): boolean {
  if (a === b) return true;
  const { length } = a;
  if (length !== b.length) return false;
  if (length > maxLoopBytes) return a.equals(b);
  for (let at = 0; at < length; at += 1) if (a[at] !== b[at]) return false;
  return true;
}

/** V8's maximum string length. */
const maxStringLength = 2 ** 29 - 24;

/**
 * Converts bytes losslessly to a latin1 string for use as a `Map` key. Throws if they exceed the
 * maximum string length.
 */
export function mapKey(bytes: Buffer): string {
  return mapKeyAt(bytes, 0, bytes.length);
}

/** Like `mapKey`, for a range of bytes. */
export function mapKeyAt(bytes: Buffer, start: number, end: number): string {
  if (end - start > maxStringLength) {
    throw new RedisError('ERR a key, element name or element value may be 512 MB at most');
  }
  return latin1Slice.call(bytes, start, end);
}

/** Decodes a range of bytes as one character per byte. */
export function readLatin1(bytes: Uint8Array, start: number, end: number): string {
  return latin1Slice.call(bytes, start, end);
}

/** Cached because `toString('latin1')` looks this method up on every call. */
const { latin1Slice } = Buffer.prototype as unknown as {
  latin1Slice(this: Uint8Array, start: number, end: number): string;
};

export function fromMapKey(text: string): Buffer {
  return Buffer.from(text, 'latin1');
}

/** Like `fromMapKey`, but returns a short-lived buffer from `allocPooled`. */
export function fromMapKeyPooled(text: string): Buffer {
  const bytes = allocPooled(text.length);
  writeLatin1(bytes, 0, text);
  return bytes;
}

/** Writes a string produced by `mapKey` as bytes. Returns the end offset. */
export function writeLatin1(target: Buffer, offset: number, text: string): number {
  const { length } = text;
  if (length > maxLoopBytes) return offset + latin1Write.call(target, text, offset, length);
  for (let index = 0; index < length; index += 1) target[offset + index] = text.charCodeAt(index);
  return offset + length;
}

/** Cached to avoid a method lookup on every call. */
const { latin1Write } = Buffer.prototype as unknown as {
  latin1Write(this: Buffer, text: string, offset: number, length: number): number;
};

export const maxU48 = 2 ** 48 - 1;
export const timestampBytes = 7;

/**
 * Writes byte by byte, without bounds checks. The methods of `Buffer` validate their arguments on
 * every call, and looking them up costs as much again, which adds up for a row with a dozen
 * integers. The caller must ensure that the range exists.
 */
export function writeU32(target: Buffer, value: number, offset: number): number {
  target[offset] = value >>> 24;
  target[offset + 1] = value >>> 16;
  target[offset + 2] = value >>> 8;
  target[offset + 3] = value;
  return offset + 4;
}

export function writeU16(target: Buffer, value: number, offset: number): number {
  target[offset] = value >>> 8;
  target[offset + 1] = value;
  return offset + 2;
}

/** Writes a 48-bit integer, in two's complement if it is negative. Returns the end offset. */
export function writeU48(target: Buffer, value: number, offset: number): number {
  const high = Math.floor(value / 2 ** 32);
  target[offset] = high >>> 8;
  target[offset + 1] = high;
  return writeU32(target, value, offset + 2);
}

export function readU48(source: Buffer, offset: number): number {
  const high = ((source[offset] as number) << 8) | (source[offset + 1] as number);
  return high * 2 ** 32 + readU32(source, offset + 2);
}

/** Writes a safe integer (0..2^53-1) as 7 bytes. Returns the end offset. */
export function writeTimestamp(target: Buffer, timestamp: number, offset: number): number {
  const high = Math.floor(timestamp / 2 ** 32);
  target[offset] = high >>> 16;
  target[offset + 1] = high >>> 8;
  target[offset + 2] = high;
  return writeU32(target, timestamp, offset + 3);
}

export function readTimestamp(source: Buffer, offset: number): number {
  const high =
    ((source[offset] as number) << 16) |
    ((source[offset + 1] as number) << 8) |
    (source[offset + 2] as number);
  return high * 2 ** 32 + readU32(source, offset + 3);
}

export function readU32(source: Buffer, offset: number): number {
  const bits =
    ((source[offset] as number) << 24) |
    ((source[offset + 1] as number) << 16) |
    ((source[offset + 2] as number) << 8) |
    (source[offset + 3] as number);
  return bits >>> 0;
}

/** Code that runs for every record indexes directly, because a call is costly until V8 inlines it. */
export function byteAt(source: Uint8Array, offset: number): number {
  return source[offset] as number;
}

/** Returns the number of bytes that `writeVarint` writes for `value`. */
export function varintBytes(value: number): number {
  if (value < 128) return 1;
  let count = 1;
  for (let rest = value; rest >= 128; rest = Math.floor(rest / 128)) count += 1;
  return count;
}

/** Writes an integer below 2^32 as unsigned LEB128. Returns the end offset. */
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
