/**
 * An incremental parser for client requests. It accepts pipelined RESP arrays and inline commands,
 * split at any byte, and does no I/O: `push` takes a chunk from the socket and `next` returns one
 * request at a time, so the caller controls how much of a pipeline runs per tick.
 *
 * All unread input is in one buffer. If nothing is left over, an incoming chunk becomes that buffer
 * and is borrowed until `retain` is called, so most requests are never copied. Leftover input then
 * moves to a buffer that grows by doubling, and later chunks are appended. As a result, each byte
 * is copied a bounded number of times however small the chunks are, each argument is a view into a
 * single buffer, and a declared length (`$536870912`, `*2147483647`) allocates nothing until the
 * data arrives.
 *
 * Returned bytes are never moved or overwritten, except in a borrowed chunk. Within a request, each
 * buffer is filled completely, because its arguments keep the whole buffer alive.
 *
 * Parsing rules and error texts follow Redis 7.0 (processMultibulkBuffer, processInlineBuffer): a
 * header ends with CR plus any one byte, and a bulk string is followed by any two bytes.
 */
import { arrayBufferView, byteAt, emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { splitInline } from './inline.ts';

/**
 * A command name and its arguments; never empty. The buffers are views into the pushed input and
 * are borrowed until `retain`.
 */
export type Request = Buffer[];

/**
 * Unrecoverable malformed input. The server replies with `-ERR ` and the text, then closes the
 * connection.
 */
export class ProtocolError {
  readonly text: string;
  constructor(reason: string) {
    this.text = `Protocol error: ${reason}`;
  }
}

/** Maximum length of a header or inline command (PROTO_INLINE_MAX_SIZE in Redis). */
const maxLineBytes = 64 * 1024;
const maxArguments = 2 ** 31 - 1;
const maxUnauthenticatedArguments = 10;
const maxUnauthenticatedBulkBytes = 16384;

/**
 * Memory overhead per argument, so that a huge number of empty arguments still counts toward the
 * input limit.
 */
const argumentOverheadBytes = 96;
const minGrowthBytes = 512;

/** Read-ahead stops after this many bytes, because it gains little for large requests. */
const maxReadAheadBytes = 16 * 1024;

/** The argument array is preallocated if the declared count is at most this. */
const maxPreallocatedArguments = 16;
const maxNameBytes = 24;
/** Cache of recent command names, indexed by a hash of their first byte, last byte and length. */
const nameCache = new Array<Buffer>(256).fill(emptyBytes);

const carriageReturn = 0x0d;
const lineFeed = 0x0a;
const star = 0x2a;
const dollar = 0x24;
const minus = 0x2d;
const zero = 0x30;

/** Sentinel results for a header that does not yield a usable length. */
const incomplete = -1;
const malformed = -2;
const negative = -3;

/** Maximum digits on the fast path. Longer numbers, signs and leading zeros take the slow path. */
const maxFastDigits = 9;
const int64Digits = 19;

const noMemory: ArrayBufferLike = emptyBytes.buffer;
const skipped: Request = [];
const nothingAhead: readonly Request[] = [];

export class RequestReader {
  /** Maximum size of one argument (`proto-max-bulk-len`). */
  maxBulkBytes: number;
  /** Clients that have not authenticated may send at most 10 arguments of 16 KB. */
  authenticated = true;

  #buffer = emptyBytes;
  /** The ArrayBuffer behind #buffer and its offset, cached for creating argument views. */
  #memory = noMemory;
  #memoryAt = 0;
  #at = 0;
  #end = 0;
  #isBorrowed = false;
  /** Start offset of the incomplete request, valid while the buffer is borrowed. */
  #requestAt = 0;
  /** Number of bytes after #at that were already searched for the line terminator. */
  #searchedBytes = 0;
  #arguments: Request = [];
  #argumentBytes = 0;
  #argumentsFound = 0;
  #argumentsMissing = 0;
  /** Length of the bulk string whose header has been read, or -1 if a header is expected. */
  #bulkBytes = -1;
  #failure: ProtocolError | undefined;
  /** Requests parsed in advance. `next` returns them starting at #aheadAt. */
  #ahead: readonly Request[] = nothingAhead;
  #aheadAt = 0;
  #aheadBytes = 0;

  constructor(maxBulkBytes: number) {
    this.maxBulkBytes = maxBulkBytes;
  }

  /** Memory used by input that has not been returned as a request yet. */
  get bufferedBytes(): number {
    return this.#end - this.#at + this.#argumentBytes + this.#aheadBytes;
  }

  /** True if `next` will return a request that was parsed in advance. */
  get hasReadAhead(): boolean {
    return this.#aheadAt < this.#ahead.length;
  }

  /**
   * Adds input. `chunk` is borrowed until `retain`, which must be called before the next `push`.
   */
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

  /** Copies any unconsumed input out of the borrowed chunk, which its owner is about to reuse. */
  retain(): void {
    if (!this.#isBorrowed) return;
    this.#isBorrowed = false;
    if (this.hasReadAhead) {
      this.#ahead = this.#ahead.slice(this.#aheadAt).map((request) => request.map(ownedCopy));
      this.#aheadAt = 0;
    }
    if (this.#argumentsMissing > 0) this.#restart();
    if (this.#at < this.#end) this.#grow(0);
    else this.#release();
  }

  /**
   * Rewinds to the start of the incomplete request, so that its arguments are reparsed from a
   * single buffer.
   */
  #restart(): void {
    this.#at = this.#requestAt;
    this.#searchedBytes = 0;
    this.#arguments = [];
    this.#argumentBytes = 0;
    this.#argumentsMissing = 0;
    this.#bulkBytes = -1;
  }

  /**
   * Peeks at up to `max` upcoming requests, which `next` will still return. Stops after a large
   * request. Call this only if `hasReadAhead` is false.
   */
  readAhead(max: number): readonly Request[] {
    const before = this.bufferedBytes;
    const ahead: Request[] = [];
    while (ahead.length < max && before - this.bufferedBytes < maxReadAheadBytes) {
      const request = this.#read();
      if (!Array.isArray(request)) break;
      ahead.push(request);
    }
    if (ahead.length > 0) this.#aheadBytes = before - this.bufferedBytes;
    this.#ahead = ahead;
    this.#aheadAt = 0;
    return ahead;
  }

  /**
   * Returns the next complete request, or undefined if more input is needed. After a protocol
   * error, every call returns that error.
   */
  next(): Request | ProtocolError | undefined {
    const request = this.#ahead[this.#aheadAt];
    if (request === undefined) return this.#read();
    this.#aheadAt += 1;
    if (!this.hasReadAhead) {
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
    if (count === malformed || count > maxArguments) return this.#fail('invalid multibulk length');
    if (count > maxUnauthenticatedArguments && !this.authenticated) {
      return this.#fail('unauthenticated multibulk length');
    }
    if (count <= 0) return skipped;
    this.#arguments = count <= maxPreallocatedArguments ? new Array<Buffer>(count) : [];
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
    return stop > start
      ? arrayBufferView(this.#memory, this.#memoryAt + start, stop - start)
      : emptyBytes;
  }

  /**
   * Reuses cached buffers for command names. Allocating a view for every name would account for
   * half of all garbage.
   */
  #takeName(stop: number): Buffer {
    const buffer = this.#buffer;
    const start = this.#at;
    const length = stop - start;
    if (length > maxNameBytes) return this.#view(stop);
    const hash = byteAt(buffer, start) * 31 + byteAt(buffer, stop - 1) * 7 + length;
    const bucket = hash % nameCache.length;
    const name = nameCache[bucket] as Buffer;
    let same = length === name.length;
    for (let at = 0; same && at < length; at += 1) same = buffer[start + at] === name[at];
    if (!same) nameCache[bucket] = ownedCopy(this.#view(stop));
    return nameCache[bucket] as Buffer;
  }

  /** Parses a bulk string header. Returns false if it is incomplete or invalid. */
  #takeBulkHeader(): boolean {
    const typeByte = this.#buffer[this.#at] ?? dollar;
    const length = this.#takeLength('too big bulk count string');
    if (length === incomplete) return false;
    if (typeByte !== dollar) {
      this.#fail(`expected '$', got '${String.fromCharCode(typeByte)}'`);
    } else if (length < 0 || length > this.maxBulkBytes) {
      this.#fail('invalid bulk length');
    } else if (length > maxUnauthenticatedBulkBytes && !this.authenticated) {
      this.#fail('unauthenticated bulk length');
    } else {
      this.#bulkBytes = length;
      return true;
    }
    return false;
  }

  /**
   * Parses a header such as `$123\r\n` without checking its type byte. Returns the length or a
   * negative sentinel.
   */
  #takeLength(tooBig: string): number {
    const buffer = this.#buffer;
    const start = this.#at + 1;
    const stop = Math.min(this.#end, start + maxFastDigits);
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
    return this.#takeLengthSlow(tooBig);
  }

  #takeLengthSlow(tooBig: string): number {
    const end = this.#findLineEnd(carriageReturn, tooBig);
    if (end < 0 || end + 1 >= this.#end) return incomplete;
    const start = this.#at + 1;
    this.#at = end + 2;
    this.#searchedBytes = 0;
    return parseStrictLength(this.#buffer, start, end);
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

  /**
   * Returns the end of the line at #at, or -1 if it is incomplete or too long. No byte is scanned
   * twice.
   */
  #findLineEnd(terminator: number, tooBig: string): number {
    const buffer = this.#buffer;
    const stop = Math.min(this.#end, this.#at + maxLineBytes + 1);
    let at = this.#at + this.#searchedBytes;
    while (at < stop && buffer[at] !== terminator) at += 1;
    this.#searchedBytes = at - this.#at;
    if (at < stop) return at;
    if (this.#searchedBytes > maxLineBytes) this.#fail(tooBig);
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

  /**
   * Moves unread input to a new buffer of twice the needed size, or just large enough for the
   * current bulk string.
   */
  #grow(arrivingBytes: number): void {
    const needed = Math.max(this.#end - this.#at + arrivingBytes, minGrowthBytes);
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

/** Parses a 64-bit decimal integer as strictly as Redis: no `+`, leading zeros, `-0` or spaces. */
function parseStrictLength(buffer: Buffer, start: number, end: number): number {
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
