/**
 * What SLOWLOG would show of the requests that are not answered yet, cut as Redis cuts it. The
 * bytes of a request are borrowed for its turn, and which one is going to be slow is not known, so
 * each is noted. Nearly all notes are dropped unread: a note is therefore some bytes in a page and
 * no object, and a page begins again at its start, which the processor has at hand, as soon as none
 * of its notes is needed.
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
/** A note begins with its own length, in four bytes. */
const headBytes = 4;
/** The space that a page keeps for its next note. Only higher limits can make it grow. */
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

  /** Returns where the note begins, for `read`. `args` are borrowed. */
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

  /** The arguments as SLOWLOG shows them, in a copy. */
  read(at: number): readonly Buffer[] {
    const end = at + this.#bytes.readUInt32BE(at);
    // Where everything is slow all requests are read: a copy in memory of its own would cost most.
    const note = Buffer.allocUnsafe(end - at - headBytes);
    copyInto(note, 0, view(this.#bytes, at + headBytes, end));
    const reader = new ByteReader('a noted request', note);
    const length = reader.varint();
    const count = shownCount(length, this.#limits.argumentsMax);
    const shown: Buffer[] = [];
    for (let index = 0; index < count; index += 1) {
      shown.push(readArgument(reader, this.#limits.argumentBytesMax));
    }
    if (count < length) shown.push(Buffer.from(`... (${length - count} more arguments)`));
    return shown;
  }

  /** A note is not needed any more. */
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

  /** One that has room for any request. */
  get page(): NotePage {
    if (this.#page.isFull) this.#page = new NotePage(this.#limits);
    return this.#page;
  }

  /** The arguments as SLOWLOG shows them, in a copy. */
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
