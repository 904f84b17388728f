/**
 * Encodes replies in RESP2 or RESP3. `write` copies the bytes of a reply, so a reply may contain
 * borrowed views, which are valid only during the current tick. Buffers returned by `take` are
 * never modified and can stay queued on a socket indefinitely.
 *
 * All writers of a server append to the same pages. The replies to one connection within a tick are
 * contiguous, so they are sent as one chunk in one socket write. Idle connections hold no buffers,
 * and nothing is allocated per reply.
 *
 * `write` does not encode a large aggregate. It adds it to a backlog, which `take` encodes one
 * portion at a time. Borrowed views in it are copied, but Buffers that own their memory must not be
 * modified.
 */

import { AssertionFailure } from '../../base/assert.ts';
import {
  copyInto,
  emptyBytes,
  fromMapKey,
  isBytes,
  maxBorrowedBytes,
  ownedCopy,
  view,
  writeLatin1,
} from '../../base/bytes.ts';
import { formatDecimal } from '../../base/double-text.ts';
import { heartbeatMinItems } from '../../base/heartbeat-thresholds.ts';
import { noop } from '../../base/maybe-promise.ts';
import { type RedisVersion, redis70 } from '../version.ts';
import { type AggregateHeader, Bulk, type MapReply, ok, queued, type Reply } from './reply.ts';
import { Backlog, BackloggedReply } from './reply-backlog.ts';
import { decodeReply } from './reply-codec.ts';
import { itemCount, replyBytes } from './reply-size.ts';

export type Protocol = 2 | 3;

type TaggedReply = Extract<Reply, { readonly kind: string }>;

const pageBytes = 64 * 1024;
/** Longer bulk strings get their own chunk so that they do not fragment the shared pages. */
const maxPagedBulkBytes = 16 * 1024;
/**
 * Shorter chunks are coalesced: each extra chunk costs the socket as much as copying this many
 * bytes.
 */
const maxCoalescedBytes = 4 * 1024;
/** Space for a type byte, the 20 characters of a 64-bit integer and CRLF, rounded up. */
const maxHeaderBytes = 32;
/** Larger aggregates are added to the backlog and encoded incrementally. */
const maxEagerBytes = 4 * 1024 * 1024;
/** Number of backlog bytes that one call to `take` encodes. */
const portionBytes = 1024 * 1024;
/** Below this average item size, the encoded reply is smaller than the objects it is made of. */
const minBackloggedItemBytes = 64;

const carriageReturn = 0x0d;
const lineFeed = 0x0a;
const zero = 0x30;
const simpleMark = 0x2b;
const errorMark = 0x2d;
const integerMark = 0x3a;
const bulkMark = 0x24;
const arrayMark = 0x2a;
const setMark = 0x7e;
const pushMark = 0x3e;
const mapMark = 0x25;
const verbatimMark = 0x3d;
const doubleMark = 0x2c;
const aggregateMarks = { array: arrayMark, set: setMark, push: pushMark, map: mapMark } as const;

const crlf = '\r\n';
const okBytes = Buffer.from('+OK\r\n');
const queuedBytes = Buffer.from('+QUEUED\r\n');
const booleanBytes = { true: Buffer.from('#t\r\n'), false: Buffer.from('#f\r\n') } as const;
const nullBytes = { 2: Buffer.from('$-1\r\n'), 3: Buffer.from('_\r\n') } as const;
const nullArrayBytes = { 2: Buffer.from('*-1\r\n'), 3: Buffer.from('_\r\n') } as const;
const verbatimFormat = 'txt:';

/** The output buffer shared by all reply writers of a server. */
export class OutputPages {
  page: Buffer = Buffer.allocUnsafeSlow(pageBytes);
  /** Offset of the first free byte in `page`. */
  offset = 0;
  readonly heartbeat: () => void;
  readonly version: () => RedisVersion;

  /** `heartbeat` is called for each item of a long reply. */
  constructor(heartbeat: () => void = noop, version: () => RedisVersion = () => redis70) {
    this.heartbeat = heartbeat;
    this.version = version;
  }

  nextPage(minBytes: number): void {
    this.page = Buffer.allocUnsafeSlow(Math.max(pageBytes, minBytes));
    this.offset = 0;
  }
}

export class ReplyWriter {
  readonly #pages: OutputPages;
  /** Completed chunks. They precede the open chunk, which is `#page` from `#start` to `#end`. */
  #chunks: Buffer[] = [];
  #chunkBytes = 0;
  #page: Buffer = emptyBytes;
  #start = 0;
  #end = 0;
  /** Output that precedes #chunks. Undefined unless a large reply is pending. */
  #backlog: Backlog | undefined;
  /** Set once an `oversizedReply` was written. The output has a gap and must not be sent. */
  hasOverflowed = false;

  constructor(pages: OutputPages) {
    this.#pages = pages;
  }

  /** Bytes written and not yet taken. */
  get bytes(): number {
    return (this.#backlog?.bytes ?? 0) + this.#chunkBytes + this.#end - this.#start;
  }

  /** True if `take` would return only the next portion of the output. */
  get hasBacklog(): boolean {
    return this.#backlog !== undefined;
  }

  write(reply: Reply, protocol: Protocol): void {
    if (reply !== ok && isLarge(reply)) {
      this.#defer(new BackloggedReply(reply, protocol, this.#pages.heartbeat));
    } else this.#writeNow(reply, protocol);
  }

  #writeNow(reply: Reply, protocol: Protocol): void {
    this.#open();
    this.#encode(reply, protocol);
    this.#end = this.#pages.offset;
  }

  #defer(part: Buffer | BackloggedReply): void {
    this.#backlog ??= new Backlog();
    for (const chunk of this.#takeChunks()) this.#backlog.push(chunk);
    this.#backlog.push(part);
  }

  /** Moves the output of another writer of the same pages to the end of this one. */
  append(other: ReplyWriter): void {
    this.hasOverflowed ||= other.hasOverflowed;
    const backlog = other.#backlog;
    other.#backlog = undefined;
    for (let part = backlog?.shift(); part; part = backlog?.shift()) this.#defer(part);
    const chunks = other.#takeChunks();
    this.#close();
    for (const chunk of chunks) this.#pushChunk(chunk);
  }

  /** Removes and returns the next portion of the backlog, or all output if there is no backlog. */
  take(): Buffer[] {
    const backlog = this.#backlog;
    if (backlog === undefined) return this.#takeChunks();
    const portion = new ReplyWriter(this.#pages);
    while (backlog.bytes > 0 && portion.bytes < portionBytes) {
      const part = backlog.shift();
      if (part instanceof BackloggedReply) {
        while (part.length > 0 && portion.bytes < portionBytes) {
          portion.#writeNow(part.next(), part.protocol);
        }
        if (part.length > 0) backlog.unshift(part);
      } else if (part !== undefined) {
        portion.#close();
        portion.#pushChunk(part);
      }
    }
    if (backlog.bytes === 0) this.#backlog = undefined;
    this.hasOverflowed ||= portion.hasOverflowed;
    return portion.#takeChunks();
  }

  #takeChunks(): Buffer[] {
    this.#close();
    if (this.#chunks.length > 1) this.#coalesce();
    const chunks = this.#chunks;
    this.#chunks = [];
    this.#chunkBytes = 0;
    this.#page = emptyBytes;
    this.#start = 0;
    this.#end = 0;
    return chunks;
  }

  /**
   * Coalesces small chunks. They arise when messages are broadcast, which interleaves the output of
   * several connections in the shared page.
   */
  #coalesce(): void {
    const chunks = this.#chunks;
    this.#chunks = [];
    this.#chunkBytes = 0;
    this.#open();
    for (const chunk of chunks) {
      if (chunk.length < maxCoalescedBytes) this.#bytes(chunk);
      else this.#appendChunk(chunk);
    }
    this.#finishChunk();
  }

  #open(): void {
    const pages = this.#pages;
    if (this.#page === pages.page && this.#end === pages.offset) return;
    this.#close();
    this.#page = pages.page;
    this.#start = pages.offset;
    this.#end = pages.offset;
  }

  #close(): void {
    if (this.#end === this.#start) return;
    this.#pushChunk(view(this.#page, this.#start, this.#end));
    this.#start = this.#end;
  }

  #pushChunk(chunk: Buffer): void {
    this.#chunks.push(chunk);
    this.#chunkBytes += chunk.length;
  }

  #encode(reply: Reply, protocol: Protocol): void {
    if (reply === ok) this.#bytes(okBytes);
    else if (reply === queued) this.#bytes(queuedBytes);
    else if (reply === null) this.#bytes(nullBytes[protocol]);
    else if (isBytes(reply)) this.#bulk(reply);
    else if (reply instanceof Bulk) this.#text(reply.text);
    else if (typeof reply === 'number') this.#header(integerMark, reply);
    else if (typeof reply === 'string') this.#bulk(Buffer.from(reply));
    else if (typeof reply === 'bigint') this.#line(integerMark, String(reply));
    else if (typeof reply === 'boolean') this.#boolean(reply, protocol);
    else if ('kind' in reply) this.#encodeKind(reply, protocol);
    else this.#items('array', reply, protocol);
  }

  #encodeKind(reply: TaggedReply, protocol: Protocol): void {
    const isResp3 = protocol === 3;
    switch (reply.kind) {
      case 'bulk':
        this.#text(reply.text);
        break;
      case 'simple':
        this.#line(simpleMark, reply.text);
        break;
      case 'error':
        this.#line(errorMark, reply.text);
        break;
      case 'null-array':
        this.#bytes(nullArrayBytes[protocol]);
        break;
      case 'map':
        this.#map(reply, protocol);
        break;
      case 'pairs':
        if (isResp3) this.#items('array', reply.entries, protocol);
        else this.#map(reply, protocol);
        break;
      case 'grouped':
        if (isResp3) this.#map(reply, protocol);
        else this.#items('array', reply.entries, protocol);
        break;
      case 'set':
      case 'push':
        this.#items(reply.kind, reply.items, protocol);
        break;
      case 'replies':
        for (const item of reply.replies) this.#encode(item, protocol);
        break;
      case 'verbatim':
        if (isResp3) this.#bulk(Buffer.from(verbatimFormat + reply.text), verbatimMark);
        else this.#bulk(Buffer.from(reply.text));
        break;
      case 'double':
        this.#double(
          Number.isNaN(reply.value) ? 'nan' : this.#pages.version().formatDouble(reply.value),
          protocol,
        );
        break;
      case 'decimal':
        this.#double(formatDecimal(reply.value), protocol);
        break;
      case 'header':
        this.#aggregateHeader(reply.type, reply.count, protocol);
        break;
      case 'raw':
        this.#appendChunk(reply.bytes);
        break;
      case 'packed':
        this.#encode(decodeReply(reply.encoded), protocol);
        break;
      case 'oversized':
        this.hasOverflowed = true;
        break;
      case 'none':
        break;
      case 'prepared':
        this.#appendChunk(reply.bytes(protocol, (whole) => encodeToBuffer(whole, protocol)));
        break;
      case 'streamed':
        throw new AssertionFailure('a streamed reply must be written in parts');
      default:
        reply satisfies never;
    }
  }

  #double(text: string, protocol: Protocol): void {
    if (protocol === 3) this.#line(doubleMark, text);
    else this.#text(text);
  }

  #boolean(reply: boolean, protocol: Protocol): void {
    if (protocol === 3) this.#bytes(booleanBytes[reply ? 'true' : 'false']);
    else this.#header(integerMark, Number(reply));
  }

  #aggregateHeader(type: AggregateHeader['type'], count: number, protocol: Protocol): void {
    if (protocol === 3) this.#header(aggregateMarks[type], count);
    else this.#header(arrayMark, type === 'map' ? 2 * count : count);
  }

  #items(type: AggregateHeader['type'], items: readonly Reply[], protocol: Protocol): void {
    this.#aggregateHeader(type, items.length, protocol);
    const isLong = items.length >= heartbeatMinItems;
    for (const item of items) {
      if (isLong) this.#pages.heartbeat();
      this.#encode(item, protocol);
    }
  }

  #map({ entries }: Pick<MapReply, 'entries'>, protocol: Protocol): void {
    const count = entries.length;
    this.#aggregateHeader('map', count, protocol);
    for (const [key, value] of entries) {
      if (count >= heartbeatMinItems) this.#pages.heartbeat();
      this.#encode(key, protocol);
      this.#encode(value, protocol);
    }
  }

  #bulk(bytes: Buffer, mark: number = bulkMark): void {
    const length = bytes.length;
    this.#header(mark, length);
    if (length > maxPagedBulkBytes) {
      this.#finishChunk();
      this.#pushChunk(length > maxBorrowedBytes ? bytes : ownedCopy(bytes));
      this.#reserve(crlf.length);
    } else {
      this.#reserve(length + crlf.length);
      this.#copy(bytes);
    }
    this.#endLine();
  }

  /** Like `#bulk`, for a string that holds one byte per character. */
  #text(text: string): void {
    const { length } = text;
    if (length > maxPagedBulkBytes) {
      this.#bulk(fromMapKey(text));
      return;
    }
    this.#reserve(maxHeaderBytes + length + crlf.length);
    this.#header(bulkMark, length);
    this.#pages.offset = writeLatin1(this.#pages.page, this.#pages.offset, text);
    this.#endLine();
  }

  /** Appends an immutable buffer as its own chunk, without copying it. */
  #appendChunk(bytes: Buffer): void {
    this.#finishChunk();
    this.#pushChunk(bytes);
  }

  /** Writes a single line. CR and LF would terminate it early, so they are replaced with spaces. */
  #line(mark: number, text: string): void {
    const flat = text.includes('\r') || text.includes('\n') ? text.replace(/[\r\n]/g, ' ') : text;
    const bytes = Buffer.from(flat);
    this.#reserve(maxHeaderBytes);
    this.#byte(mark);
    this.#reserve(bytes.length + crlf.length);
    this.#copy(bytes);
    this.#endLine();
  }

  /** Writes a type byte, a decimal integer and CRLF. */
  #header(mark: number, value: number): void {
    this.#reserve(maxHeaderBytes);
    this.#byte(mark);
    if (value >= 0 && value < 10) this.#byte(zero + value);
    else if (value >= 0 && value <= 0x7fffffff) this.#digits(value);
    else this.#copy(Buffer.from(String(value)));
    this.#endLine();
  }

  #digits(value: number): void {
    const { page } = this.#pages;
    let stop = this.#pages.offset;
    for (let rest = value; rest > 0; rest = (rest / 10) | 0) stop += 1;
    this.#pages.offset = stop;
    for (let rest = value; rest > 0; rest = (rest / 10) | 0) {
      stop -= 1;
      page[stop] = zero + (rest % 10);
    }
  }

  #byte(byte: number): void {
    this.#pages.page[this.#pages.offset] = byte;
    this.#pages.offset += 1;
  }

  #endLine(): void {
    this.#byte(carriageReturn);
    this.#byte(lineFeed);
  }

  #bytes(constant: Buffer): void {
    this.#reserve(constant.length);
    this.#copy(constant);
  }

  /** The caller must have called `#reserve`. */
  #copy(bytes: Buffer): void {
    const { page, offset } = this.#pages;
    copyInto(page, offset, bytes);
    this.#pages.offset = offset + bytes.length;
  }

  /** Ensures that the page has `bytes` of contiguous space, starting a new page if necessary. */
  #reserve(bytes: number): void {
    const pages = this.#pages;
    if (pages.offset + bytes <= pages.page.length) return;
    this.#finishChunk();
    pages.nextPage(bytes);
    this.#page = pages.page;
    this.#start = 0;
    this.#end = 0;
  }

  /** Completes the open chunk at the current page offset. */
  #finishChunk(): void {
    this.#end = this.#pages.offset;
    this.#close();
  }
}

function isLarge(reply: Reply): boolean {
  const count = itemCount(reply);
  return count > 0 && replyBytes(reply) > Math.max(maxEagerBytes, count * minBackloggedItemBytes);
}

/** Pages for pre-encoded replies, which do not belong to any connection. */
const preparedPages = new OutputPages();

function encodeToBuffer(reply: Reply, protocol: Protocol): Buffer {
  const writer = new ReplyWriter(preparedPages);
  writer.write(reply, protocol);
  const chunks = writer.take();
  while (writer.bytes > 0) chunks.push(...writer.take());
  const [only = emptyBytes, ...more] = chunks;
  return more.length === 0 ? only : Buffer.concat([only, ...more]);
}
