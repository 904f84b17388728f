/**
 * Parses requests: RESP arrays of bulk strings and inline commands, pipelined, mixed, and split
 * anywhere. It does no I/O: `push` takes a chunk from the socket, `next` returns one request at a
 * time, so the caller decides how much of a pipeline runs in one turn.
 *
 * All unread input lies in one buffer. A chunk that comes when nothing is left over is that buffer,
 * borrowed until `keep`: most requests begin and end in one chunk, and are never copied. What is
 * left over then goes to a buffer that doubles, and what comes later is appended. So every byte is
 * copied a bounded number of times however small the chunks are, an argument is always a view of
 * one buffer, and a claim (`$536870912`, `*2147483647`) costs nothing until its bytes arrive.
 * Bytes that were handed out are never moved or overwritten, but for those of a borrowed chunk.
 * Within a request a buffer is filled to its end, because the arguments that lie in it keep all of
 * it.
 *
 * Rules and error texts are those of Redis 7.0 (processMultibulkBuffer, processInlineBuffer): a
 * header ends at CR and one byte more, a bulk is followed by two bytes of any value.
 */
import { byteAt, emptyBytes, own, viewOf } from '../../base/bytes.ts';
import { splitInline } from './inline.ts';

/** The first word is the command. Views of what was pushed, borrowed until `keep`. Never empty. */
export type Request = Buffer[];

/** The input makes no sense from here on: answer `-ERR ` + text, then close. */
export class ProtocolError {
  readonly text: string;
  constructor(reason: string) {
    this.text = `Protocol error: ${reason}`;
  }
}

/** The longest header or inline command (Redis: PROTO_INLINE_MAX_SIZE). */
const lineBytesMax = 64 * 1024;
const argumentsMax = 2 ** 31 - 1;
const unauthenticatedArgumentsMax = 10;
const unauthenticatedBulkBytesMax = 16384;

/**
 * Memory that an argument takes beside its bytes, so that `*2147483647` of empty ones is counted.
 */
const argumentOverheadBytes = 96;
const growthBytesMin = 512;

/** Requests behind a longer one are not read ahead, because that would save little. */
const aheadBytesMax = 16 * 1024;

/** Up to this number the array of arguments is made with its final length. */
const exactArgumentsMax = 16;
const nameBytesMax = 24;
/** The names of commands that were read last, by a hash of their ends and their length. */
const lastNames = new Array<Buffer>(256).fill(emptyBytes);

const carriageReturn = 0x0d;
const lineFeed = 0x0a;
const star = 0x2a;
const dollar = 0x24;
const minus = 0x2d;
const zero = 0x30;

/** Results of reading a header that contains no length. */
const incomplete = -1;
const malformed = -2;
const negative = -3;

/** Digits that the quick path reads; longer lengths, signs and leading zeros go the careful way. */
const quickDigits = 9;
const int64Digits = 19;

const noMemory: ArrayBufferLike = emptyBytes.buffer;
const skipped: Request = [];
const nothingAhead: readonly Request[] = [];

export class RequestReader {
  /** `proto-max-bulk-len`. */
  bulkBytesMax: number;
  /** Clients that have not authenticated may send at most 10 arguments of 16 KB. */
  authenticated = true;

  #buffer = emptyBytes;
  /** The memory of #buffer, and where that begins in it: arguments are views of it. */
  #memory = noMemory;
  #memoryAt = 0;
  #at = 0;
  #end = 0;
  #isBorrowed = false;
  /** Where the unfinished request begins, if its buffer is borrowed. */
  #requestAt = 0;
  /** How many bytes of the unfinished line at #at have been searched for its end. */
  #searchedBytes = 0;
  #arguments: Request = [];
  #argumentBytes = 0;
  #argumentsFound = 0;
  #argumentsMissing = 0;
  /** The name of the last command: a copy, handed out again as long as the same one comes. */
  /** Length of the bulk whose header has been read, else -1. */
  #bulkBytes = -1;
  #failure: ProtocolError | undefined;
  /** Requests read ahead; `next` hands them out from #aheadAt on. */
  #ahead: readonly Request[] = nothingAhead;
  #aheadAt = 0;
  #aheadBytes = 0;

  constructor(bulkBytesMax: number) {
    this.bulkBytesMax = bulkBytesMax;
  }

  /** Memory held for input that has not become a request yet. */
  get heldBytes(): number {
    return this.#end - this.#at + this.#argumentBytes + this.#aheadBytes;
  }

  /** Whether `next` will return a request that was read ahead. */
  get isAhead(): boolean {
    return this.#aheadAt < this.#ahead.length;
  }

  /** `chunk` is borrowed until `keep`, which comes before the next one. */
  push(chunk: Buffer): void {
    if (this.#at === this.#end && this.#argumentsMissing === 0) {
      this.#use(chunk);
      this.#at = 0;
      this.#end = chunk.length;
      this.#isBorrowed = true;
      return;
    }
    if (this.#end + chunk.length > this.#buffer.length) this.#grow(chunk.length);
    this.#buffer.set(chunk, this.#end);
    this.#end += chunk.length;
  }

  /** Copies the input that is not a request yet, because the owner of the chunk will reuse it. */
  keep(): void {
    if (!this.#isBorrowed) return;
    this.#isBorrowed = false;
    if (this.isAhead) {
      this.#ahead = this.#ahead.slice(this.#aheadAt).map((request) => request.map(own));
      this.#aheadAt = 0;
    }
    if (this.#argumentsMissing > 0) this.#restart();
    if (this.#at < this.#end) this.#grow(0);
    else this.#release();
  }

  /** Reads the unfinished request once more, so that its arguments lie in one buffer. */
  #restart(): void {
    this.#at = this.#requestAt;
    this.#searchedBytes = 0;
    this.#arguments = [];
    this.#argumentBytes = 0;
    this.#argumentsMissing = 0;
    this.#bulkBytes = -1;
  }

  /**
   * Parses up to `max` of the next requests and returns them; `next` will return them again. Stops
   * behind a long one. Call it only if `isAhead` is false.
   */
  readAhead(max: number): readonly Request[] {
    const before = this.heldBytes;
    const ahead: Request[] = [];
    while (ahead.length < max && before - this.heldBytes < aheadBytesMax) {
      const request = this.#read();
      if (!Array.isArray(request)) break;
      ahead.push(request);
    }
    if (ahead.length > 0) this.#aheadBytes = before - this.heldBytes;
    this.#ahead = ahead;
    this.#aheadAt = 0;
    return ahead;
  }

  /**
   * The next whole request; undefined if more bytes are needed. After an error it returns that
   * error for ever.
   */
  next(): Request | ProtocolError | undefined {
    const request = this.#ahead[this.#aheadAt];
    if (request === undefined) return this.#read();
    this.#aheadAt += 1;
    if (!this.isAhead) {
      this.#ahead = nothingAhead;
      this.#aheadAt = 0;
      this.#aheadBytes = 0;
    }
    return request;
  }

  #read(): Request | ProtocolError | undefined {
    for (;;) {
      if (this.#failure !== undefined) return this.#failure;
      if (this.#argumentsMissing > 0) return this.#takeArguments();
      if (this.#at === this.#end) {
        this.#release();
        this.#at = 0;
        this.#end = 0;
        return undefined;
      }
      const multibulk = this.#buffer[this.#at] === star;
      const request = multibulk ? this.#takeMultibulk() : this.#takeInline();
      if (request !== skipped) return request;
    }
  }

  #takeMultibulk(): Request | ProtocolError | undefined {
    this.#requestAt = this.#at;
    const count = this.#takeLength('too big mbulk count string');
    if (count === incomplete) return this.#failure;
    if (count === malformed || count > argumentsMax) return this.#fail('invalid multibulk length');
    if (count > unauthenticatedArgumentsMax && !this.authenticated) {
      return this.#fail('unauthenticated multibulk length');
    }
    if (count <= 0) return skipped;
    this.#arguments = count <= exactArgumentsMax ? new Array<Buffer>(count) : [];
    this.#argumentsFound = 0;
    this.#argumentsMissing = count;
    return this.#takeArguments();
  }

  #takeArguments(): Request | ProtocolError | undefined {
    const request = this.#arguments;
    while (this.#argumentsMissing > 0) {
      if (this.#bulkBytes < 0 && !this.#takeBulkHeader()) return this.#failure;
      const stop = this.#at + this.#bulkBytes;
      if (stop + 2 > this.#end) return undefined;
      const isName = this.#argumentsFound === 0;
      request[this.#argumentsFound] = isName ? this.#takeName(stop) : this.#view(stop);
      this.#argumentsFound += 1;
      this.#argumentBytes += this.#bulkBytes + argumentOverheadBytes;
      this.#at = stop + 2;
      this.#bulkBytes = -1;
      this.#argumentsMissing -= 1;
    }
    this.#arguments = [];
    this.#argumentBytes = 0;
    return request;
  }

  #view(stop: number): Buffer {
    const start = this.#at;
    return stop > start ? viewOf(this.#memory, this.#memoryAt + start, stop - start) : emptyBytes;
  }

  /**
   * Clients repeat the same few command names, so those are reused. A new view for each would be
   * half of all garbage.
   */
  #takeName(stop: number): Buffer {
    const buffer = this.#buffer;
    const start = this.#at;
    const length = stop - start;
    if (length > nameBytesMax) return this.#view(stop);
    const hash = byteAt(buffer, start) * 31 + byteAt(buffer, stop - 1) * 7 + length;
    const place = hash % lastNames.length;
    const name = lastNames[place] as Buffer;
    let same = length === name.length;
    for (let at = 0; same && at < length; at += 1) same = buffer[start + at] === name[at];
    if (!same) lastNames[place] = own(this.#view(stop));
    return lastNames[place] as Buffer;
  }

  /** False if the header is incomplete or wrong. */
  #takeBulkHeader(): boolean {
    const mark = this.#buffer[this.#at] ?? dollar;
    const length = this.#takeLength('too big bulk count string');
    if (length === incomplete) return false;
    if (mark !== dollar) {
      this.#fail(`expected '$', got '${String.fromCharCode(mark)}'`);
    } else if (length < 0 || length > this.bulkBytesMax) {
      this.#fail('invalid bulk length');
    } else if (length > unauthenticatedBulkBytesMax && !this.authenticated) {
      this.#fail('unauthenticated bulk length');
    } else {
      this.#bulkBytes = length;
      return true;
    }
    return false;
  }

  /** Reads `?123\r\n` with any mark. Returns the length, or one of the three negative results. */
  #takeLength(tooBig: string): number {
    const buffer = this.#buffer;
    const start = this.#at + 1;
    const stop = Math.min(this.#end, start + quickDigits);
    let at = start;
    let value = 0;
    while (at < stop) {
      const digit = (buffer[at] ?? 0) - zero;
      if (digit < 0 || digit > 9) break;
      value = value * 10 + digit;
      at += 1;
    }
    const plain = at > start && (buffer[start] !== zero || at === start + 1);
    if (plain && at + 1 < this.#end && buffer[at] === carriageReturn) {
      this.#at = at + 2;
      this.#searchedBytes = 0;
      return value;
    }
    return this.#takeLengthCarefully(tooBig);
  }

  #takeLengthCarefully(tooBig: string): number {
    const end = this.#findLineEnd(carriageReturn, tooBig);
    if (end < 0 || end + 1 >= this.#end) return incomplete;
    const start = this.#at + 1;
    this.#at = end + 2;
    this.#searchedBytes = 0;
    return strictLength(this.#buffer, start, end);
  }

  #takeInline(): Request | ProtocolError | undefined {
    const end = this.#findLineEnd(lineFeed, 'too big inline request');
    if (end < 0) return this.#failure;
    const line = this.#buffer.subarray(this.#at, end);
    this.#at = end + 1;
    this.#searchedBytes = 0;
    const words = splitInline(line);
    if (words === undefined) return this.#fail('unbalanced quotes in request');
    return words.length > 0 ? words : skipped;
  }

  /** Where the line at #at ends; -1: not yet, or not within its limit. Looks at no byte twice. */
  #findLineEnd(terminator: number, tooBig: string): number {
    const buffer = this.#buffer;
    const stop = Math.min(this.#end, this.#at + lineBytesMax + 1);
    let at = this.#at + this.#searchedBytes;
    while (at < stop && buffer[at] !== terminator) at += 1;
    this.#searchedBytes = at - this.#at;
    if (at < stop) return at;
    if (this.#searchedBytes > lineBytesMax) this.#fail(tooBig);
    return -1;
  }

  #use(buffer: Buffer): void {
    this.#buffer = buffer;
    this.#memory = buffer.buffer;
    this.#memoryAt = buffer.byteOffset;
  }

  #release(): void {
    this.#buffer = emptyBytes;
    this.#memory = noMemory;
  }

  /** Moves the unread input to a new buffer, with room for as much again or for the whole bulk. */
  #grow(arrivingBytes: number): void {
    const needed = Math.max(this.#end - this.#at + arrivingBytes, growthBytesMin);
    const bulkBytes = this.#bulkBytes + 2;
    const buffer = Buffer.allocUnsafeSlow(
      bulkBytes > needed ? Math.min(2 * needed, bulkBytes) : 2 * needed,
    );
    this.#buffer.copy(buffer, 0, this.#at, this.#end);
    this.#end -= this.#at;
    this.#at = 0;
    this.#use(buffer);
  }

  #fail(reason: string): ProtocolError {
    this.#failure = new ProtocolError(reason);
    this.#release();
    this.#arguments = [];
    this.#argumentBytes = 0;
    this.#bulkBytes = -1;
    this.#at = 0;
    this.#end = 0;
    return this.#failure;
  }
}

/** A decimal integer of 64 bits as Redis reads it: no `+`, no leading zero, no `-0`, no space. */
function strictLength(buffer: Buffer, start: number, end: number): number {
  const signed = buffer[start] === minus;
  const first = signed ? start + 1 : start;
  const digits = end - first;
  if (digits < 1 || digits > int64Digits) return malformed;
  if (buffer[first] === zero) return digits === 1 && !signed ? 0 : malformed;
  let value = 0;
  for (let at = first; at < end; at += 1) {
    const digit = (buffer[at] ?? 0) - zero;
    if (digit < 0 || digit > 9) return malformed;
    value = value * 10 + digit;
  }
  if (value > 2 ** 63) return malformed;
  return signed ? negative : value;
}
