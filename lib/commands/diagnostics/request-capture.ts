/**
 * Captures the arguments of in-flight requests for SLOWLOG, truncated as in Redis. Request buffers
 * are valid for only one tick and any request may turn out to be slow, so all are captured. Nearly
 * all captures are discarded unread, so they are packed into shared pages instead of allocated as
 * objects. Once all captures in a page are released, the page is reused from its start, which is
 * likely to be in the CPU cache.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { copyInto, varintBytes, view, writeVarint } from '../../base/bytes.ts';

export interface CaptureLimits {
  readonly maxArguments: number;
  readonly maxArgumentBytes: number;
}

const defaultLimits: CaptureLimits = { maxArguments: 32, maxArgumentBytes: 128 };

const pageBytes = 64 * 1024;
const maxLengthBytes = varintBytes(2 ** 32 - 1);
/** Each capture starts with its total length as a 32-bit integer. */
const headerBytes = 4;
/**
 * Space reserved in a page for the next capture. A page only needs to grow if the limits exceed
 * their defaults.
 */
const reservedBytes = maxCaptureBytes(defaultLimits);

function maxCaptureBytes({ maxArguments, maxArgumentBytes }: CaptureLimits): number {
  return headerBytes + maxLengthBytes + maxArguments * (maxLengthBytes + maxArgumentBytes);
}

export class CapturePage {
  readonly #limits: CaptureLimits;
  readonly #mayGrow: boolean;
  #bytes = Buffer.allocUnsafeSlow(pageBytes);
  #end = 0;
  #liveCaptures = 0;

  constructor(limits: CaptureLimits) {
    this.#limits = limits;
    this.#mayGrow = maxCaptureBytes(limits) > reservedBytes;
  }

  /** A page that has grown is never reused, so that its memory is released. */
  get isFull(): boolean {
    if (this.#end + reservedBytes <= pageBytes) return false;
    return this.#liveCaptures > 0 || this.#bytes.length > pageBytes;
  }

  /** Copies the arguments into the page and returns the offset to pass to `read`. */
  add(args: readonly Buffer[]): number {
    const { maxArguments, maxArgumentBytes } = this.#limits;
    const start = this.#liveCaptures === 0 ? 0 : this.#end;
    const count = capturedCount(args.length, maxArguments);
    if (this.#mayGrow) this.#growFor(args.slice(0, count), start);
    const bytes = this.#bytes;
    let end = writeVarint(bytes, args.length, start + headerBytes);
    for (let index = 0; index < count; index += 1) {
      const argument = args[index] as Buffer;
      const { length } = argument;
      const isLong = length > maxArgumentBytes;
      end = writeVarint(bytes, length, end);
      copyInto(bytes, end, isLong ? view(argument, 0, maxArgumentBytes) : argument);
      end += isLong ? maxArgumentBytes : length;
    }
    bytes.writeUInt32BE(end - start, start);
    this.#end = end;
    this.#liveCaptures += 1;
    return start;
  }

  #growFor(args: readonly Buffer[], start: number): void {
    let end = start + headerBytes + maxLengthBytes;
    for (const { length } of args) {
      end += varintBytes(length) + Math.min(length, this.#limits.maxArgumentBytes);
    }
    if (end > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], end);
  }

  /** Returns a copy of the captured arguments, formatted for SLOWLOG. */
  read(at: number): readonly Buffer[] {
    const end = at + this.#bytes.readUInt32BE(at);
    // Use the buffer pool: when every request is slow, a dedicated allocation for each would
    // dominate the cost.
    const capture = Buffer.allocUnsafe(end - at - headerBytes);
    copyInto(capture, 0, view(this.#bytes, at + headerBytes, end));
    const reader = new ByteReader('a captured request', capture);
    const length = reader.varint();
    const count = capturedCount(length, this.#limits.maxArguments);
    const truncated: Buffer[] = [];
    for (let index = 0; index < count; index += 1) {
      truncated.push(readArgument(reader, this.#limits.maxArgumentBytes));
    }
    if (count < length) truncated.push(Buffer.from(`... (${length - count} more arguments)`));
    return truncated;
  }

  /** Releases one capture. The page can be reused once all are released. */
  release(): void {
    this.#liveCaptures -= 1;
  }
}

export class RequestCapture {
  readonly #limits: CaptureLimits;
  #page: CapturePage;

  constructor(limits = defaultLimits) {
    this.#limits = limits;
    this.#page = new CapturePage(limits);
  }

  /** Returns a page that can hold any request. */
  get page(): CapturePage {
    if (this.#page.isFull) this.#page = new CapturePage(this.#limits);
    return this.#page;
  }

  /** Returns a copy of the arguments, truncated for SLOWLOG. */
  truncated(args: readonly Buffer[]): readonly Buffer[] {
    const { page } = this;
    const truncated = page.read(page.add(args));
    page.release();
    return truncated;
  }
}

function capturedCount(length: number, maxArguments: number): number {
  return length > maxArguments ? maxArguments - 1 : length;
}

function readArgument(reader: ByteReader, maxArgumentBytes: number): Buffer {
  const length = reader.varint();
  const omitted = length - maxArgumentBytes;
  if (omitted <= 0) return reader.bytes(length);
  return Buffer.concat([
    reader.bytes(maxArgumentBytes),
    Buffer.from(`... (${omitted} more bytes)`),
  ]);
}
