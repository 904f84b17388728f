/**
 * Captures the arguments of in-flight requests for SLOWLOG, truncated as in Redis. Request buffers
 * are valid for only one tick and any request may turn out to be slow, so all are captured. Nearly
 * all captures are discarded unread, so they are packed into shared pages instead of allocated as
 * objects. Once all captures in a page are released, the page is reused from its start, which is
 * likely to be in the CPU cache.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { copyInto, varintBytes, view, writeVarint } from '../../base/bytes.ts';

export interface NoteLimits {
  readonly argumentsMax: number;
  readonly argumentBytesMax: number;
}

const defaultLimits: NoteLimits = { argumentsMax: 32, argumentBytesMax: 128 };

const pageBytes = 64 * 1024;
const lengthBytesMax = varintBytes(2 ** 32 - 1);
/** Each capture starts with its total length as a 32-bit integer. */
const headBytes = 4;
/**
 * Space reserved in a page for the next capture. A page only needs to grow if the limits exceed
 * their defaults.
 */
const reservedBytes = noteBytesMax(defaultLimits);

function noteBytesMax({ argumentsMax, argumentBytesMax }: NoteLimits): number {
  return headBytes + lengthBytesMax + argumentsMax * (lengthBytesMax + argumentBytesMax);
}

export class NotePage {
  readonly #limits: NoteLimits;
  readonly #mayGrow: boolean;
  #bytes = Buffer.allocUnsafeSlow(pageBytes);
  #end = 0;
  #notes = 0;

  constructor(limits: NoteLimits) {
    this.#limits = limits;
    this.#mayGrow = noteBytesMax(limits) > reservedBytes;
  }

  /** A page that has grown is never reused, so that its memory is released. */
  get isFull(): boolean {
    if (this.#end + reservedBytes <= pageBytes) return false;
    return this.#notes > 0 || this.#bytes.length > pageBytes;
  }

  /** Copies the arguments into the page and returns the offset to pass to `read`. */
  add(args: readonly Buffer[]): number {
    const { argumentsMax, argumentBytesMax } = this.#limits;
    const start = this.#notes === 0 ? 0 : this.#end;
    const count = shownCount(args.length, argumentsMax);
    if (this.#mayGrow) this.#growFor(args.slice(0, count), start);
    const bytes = this.#bytes;
    let end = writeVarint(bytes, args.length, start + headBytes);
    for (let index = 0; index < count; index += 1) {
      const argument = args[index] as Buffer;
      const { length } = argument;
      const isLong = length > argumentBytesMax;
      end = writeVarint(bytes, length, end);
      copyInto(bytes, end, isLong ? view(argument, 0, argumentBytesMax) : argument);
      end += isLong ? argumentBytesMax : length;
    }
    bytes.writeUInt32BE(end - start, start);
    this.#end = end;
    this.#notes += 1;
    return start;
  }

  #growFor(args: readonly Buffer[], start: number): void {
    let end = start + headBytes + lengthBytesMax;
    for (const { length } of args) {
      end += varintBytes(length) + Math.min(length, this.#limits.argumentBytesMax);
    }
    if (end > this.#bytes.length) this.#bytes = Buffer.concat([this.#bytes], end);
  }

  /** Returns a copy of the captured arguments, formatted for SLOWLOG. */
  read(at: number): readonly Buffer[] {
    const end = at + this.#bytes.readUInt32BE(at);
    // Use the buffer pool: when every request is slow, a dedicated allocation for each would
    // dominate the cost.
    const note = Buffer.allocUnsafe(end - at - headBytes);
    copyInto(note, 0, view(this.#bytes, at + headBytes, end));
    const reader = new ByteReader('a captured request', note);
    const length = reader.varint();
    const count = shownCount(length, this.#limits.argumentsMax);
    const shown: Buffer[] = [];
    for (let index = 0; index < count; index += 1) {
      shown.push(readArgument(reader, this.#limits.argumentBytesMax));
    }
    if (count < length) shown.push(Buffer.from(`... (${length - count} more arguments)`));
    return shown;
  }

  /** Releases one capture. The page can be reused once all are released. */
  drop(): void {
    this.#notes -= 1;
  }
}

export class RequestNotes {
  readonly #limits: NoteLimits;
  #page: NotePage;

  constructor(limits = defaultLimits) {
    this.#limits = limits;
    this.#page = new NotePage(limits);
  }

  /** Returns a page that can hold any request. */
  get page(): NotePage {
    if (this.#page.isFull) this.#page = new NotePage(this.#limits);
    return this.#page;
  }

  /** Returns a copy of the arguments, truncated for SLOWLOG. */
  shown(args: readonly Buffer[]): readonly Buffer[] {
    const { page } = this;
    const shown = page.read(page.add(args));
    page.drop();
    return shown;
  }
}

function shownCount(length: number, argumentsMax: number): number {
  return length > argumentsMax ? argumentsMax - 1 : length;
}

function readArgument(reader: ByteReader, argumentBytesMax: number): Buffer {
  const length = reader.varint();
  const more = length - argumentBytesMax;
  if (more <= 0) return reader.bytes(length);
  return Buffer.concat([reader.bytes(argumentBytesMax), Buffer.from(`... (${more} more bytes)`)]);
}
