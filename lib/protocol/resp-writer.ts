/**
 * Encodes replies in RESP2 or RESP3. `write` copies the bytes of a reply, so a reply may hold views
 * that are valid only in this turn. Bytes returned by `take` never change and may wait in a socket
 * for any time.
 *
 * All writers of a server fill the same pages, one behind the other. Replies that one connection
 * gets in one turn lie side by side, so they leave as one chunk, in one socket write; ten thousand
 * idle connections hold nothing; and nothing is allocated per reply.
 */
import {
  borrowedBytesMax,
  copyInto,
  copyText,
  emptyBytes,
  fromMapKey,
  isBytes,
  own,
  view,
} from '../base/bytes.ts';
import { decimalText, doubleText } from '../base/double-text.ts';
import { nothing } from '../base/later.ts';
import { longMin } from '../base/long-turns.ts';
import { Bulk, type MapReply, ok, queued, type Reply } from './reply.ts';

export type Protocol = 2 | 3;

type KindOfReply = Extract<Reply, { readonly kind: string }>;

const pageBytes = 64 * 1024;
/** Longer bulks get a chunk of their own, so that they do not cut pages into pieces. */
const pagedBulkBytesMax = 16 * 1024;
/** Shorter chunks leave as one: each costs a socket as much as copying so many bytes. */
const joinedBytesMax = 4 * 1024;
/** Mark, 20 characters of a 64-bit integer, CRLF, and some. */
const headerBytesMax = 32;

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

const crlf = '\r\n';
const okBytes = Buffer.from('+OK\r\n');
const queuedBytes = Buffer.from('+QUEUED\r\n');
const booleanBytes = { true: Buffer.from('#t\r\n'), false: Buffer.from('#f\r\n') } as const;
const nullBytes = { 2: Buffer.from('$-1\r\n'), 3: Buffer.from('_\r\n') } as const;
const nullArrayBytes = { 2: Buffer.from('*-1\r\n'), 3: Buffer.from('_\r\n') } as const;
const verbatimFormat = 'txt:';

/** The pages that all writers of a server fill. */
export class OutputPages {
  page: Buffer = Buffer.allocUnsafeSlow(pageBytes);
  /** First free byte. */
  at = 0;
  readonly goesOn: () => void;

  /** `goesOn`: called with each item of a long reply. */
  constructor(goesOn: () => void = nothing) {
    this.goesOn = goesOn;
  }

  turn(bytesMin: number): void {
    this.page = Buffer.allocUnsafeSlow(Math.max(pageBytes, bytesMin));
    this.at = 0;
  }
}

export class ReplyWriter {
  readonly #pages: OutputPages;
  /** Whole chunks before the open piece, which is #page from #start to #end. */
  #chunks: Buffer[] = [];
  #chunkBytes = 0;
  #page: Buffer = emptyBytes;
  #start = 0;
  #end = 0;

  constructor(pages: OutputPages) {
    this.#pages = pages;
  }

  /** Bytes written and not yet taken. */
  get bytes(): number {
    return this.#chunkBytes + this.#end - this.#start;
  }

  write(reply: Reply, protocol: Protocol): void {
    this.#open();
    this.#encode(reply, protocol);
    this.#end = this.#pages.at;
  }

  /** Adds bytes that another writer of the same pages has encoded, without a copy. */
  append(chunks: readonly Buffer[]): void {
    this.#close();
    for (const chunk of chunks) this.#pushChunk(chunk);
  }

  /** Returns everything written, in order, and empties the writer. */
  take(): Buffer[] {
    this.#close();
    if (this.#chunks.length > 1) this.#join();
    const chunks = this.#chunks;
    this.#chunks = [];
    this.#chunkBytes = 0;
    this.#page = emptyBytes;
    this.#start = 0;
    this.#end = 0;
    return chunks;
  }

  /** Replies of several connections lie among each other where a message goes to all of them. */
  #join(): void {
    const chunks = this.#chunks;
    this.#chunks = [];
    this.#chunkBytes = 0;
    this.#open();
    for (const chunk of chunks) {
      if (chunk.length < joinedBytesMax) this.#bytes(chunk);
      else this.#addWhole(chunk);
    }
    this.#leavePage();
  }

  #open(): void {
    const pages = this.#pages;
    if (this.#page === pages.page && this.#end === pages.at) return;
    this.#close();
    this.#page = pages.page;
    this.#start = pages.at;
    this.#end = pages.at;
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
    else this.#items(arrayMark, reply, protocol);
  }

  #encodeKind(reply: KindOfReply, protocol: Protocol): void {
    const modern = protocol === 3;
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
        if (modern) this.#items(arrayMark, reply.entries, protocol);
        else this.#map(reply, protocol);
        break;
      case 'grouped':
        if (modern) this.#map(reply, protocol);
        else this.#items(arrayMark, reply.entries, protocol);
        break;
      case 'set':
        this.#items(modern ? setMark : arrayMark, reply.items, protocol);
        break;
      case 'push':
        this.#items(modern ? pushMark : arrayMark, reply.items, protocol);
        break;
      case 'replies':
        for (const one of reply.replies) this.#encode(one, protocol);
        break;
      case 'verbatim':
        if (modern) this.#bulk(Buffer.from(verbatimFormat + reply.text), verbatimMark);
        else this.#bulk(Buffer.from(reply.text));
        break;
      case 'double':
        this.#double(Number.isNaN(reply.value) ? 'nan' : doubleText(reply.value), protocol);
        break;
      case 'decimal':
        this.#double(decimalText(reply.value), protocol);
        break;
      case 'none':
        break;
      case 'prepared':
        this.#addWhole(reply.bytes(protocol, (whole) => encodeWhole(whole, protocol)));
        break;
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

  #items(mark: number, items: readonly Reply[], protocol: Protocol): void {
    this.#header(mark, items.length);
    const isLong = items.length >= longMin;
    for (const item of items) {
      if (isLong) this.#pages.goesOn();
      this.#encode(item, protocol);
    }
  }

  #map({ entries }: Pick<MapReply, 'entries'>, protocol: Protocol): void {
    const count = entries.length;
    if (protocol === 3) this.#header(mapMark, count);
    else this.#header(arrayMark, 2 * count);
    for (const [key, value] of entries) {
      if (count >= longMin) this.#pages.goesOn();
      this.#encode(key, protocol);
      this.#encode(value, protocol);
    }
  }

  #bulk(bytes: Buffer, mark: number = bulkMark): void {
    const length = bytes.length;
    this.#header(mark, length);
    if (length > pagedBulkBytesMax) {
      this.#leavePage();
      this.#pushChunk(length > borrowedBytesMax ? bytes : own(bytes));
      this.#room(crlf.length);
    } else {
      this.#room(length + crlf.length);
      this.#copy(bytes);
    }
    this.#endLine();
  }

  /** As `#bulk`, of bytes as text. */
  #text(text: string): void {
    const { length } = text;
    if (length > pagedBulkBytesMax) {
      this.#bulk(fromMapKey(text));
      return;
    }
    this.#room(headerBytesMax + length + crlf.length);
    this.#header(bulkMark, length);
    this.#pages.at = copyText(this.#pages.page, this.#pages.at, text);
    this.#endLine();
  }

  /** Adds bytes that never change, without a copy. */
  #addWhole(bytes: Buffer): void {
    this.#leavePage();
    this.#pushChunk(bytes);
  }

  /** One line of text; CR and LF would end it early and are sent as spaces. */
  #line(mark: number, text: string): void {
    const flat = text.includes('\r') || text.includes('\n') ? text.replace(/[\r\n]/g, ' ') : text;
    const bytes = Buffer.from(flat);
    this.#room(headerBytesMax);
    this.#byte(mark);
    this.#room(bytes.length + crlf.length);
    this.#copy(bytes);
    this.#endLine();
  }

  /** Mark, decimal integer, CRLF. */
  #header(mark: number, value: number): void {
    this.#room(headerBytesMax);
    this.#byte(mark);
    if (value >= 0 && value < 10) this.#byte(zero + value);
    else if (value >= 0 && value <= 0x7fffffff) this.#digits(value);
    else this.#copy(Buffer.from(String(value)));
    this.#endLine();
  }

  #digits(value: number): void {
    const { page } = this.#pages;
    let stop = this.#pages.at;
    for (let rest = value; rest > 0; rest = (rest / 10) | 0) stop += 1;
    this.#pages.at = stop;
    for (let rest = value; rest > 0; rest = (rest / 10) | 0) {
      stop -= 1;
      page[stop] = zero + (rest % 10);
    }
  }

  #byte(byte: number): void {
    this.#pages.page[this.#pages.at] = byte;
    this.#pages.at += 1;
  }

  #endLine(): void {
    this.#byte(carriageReturn);
    this.#byte(lineFeed);
  }

  #bytes(constant: Buffer): void {
    this.#room(constant.length);
    this.#copy(constant);
  }

  /** The caller has made room with #room. */
  #copy(bytes: Buffer): void {
    const { page, at } = this.#pages;
    copyInto(page, at, bytes);
    this.#pages.at = at + bytes.length;
  }

  /** Makes sure that `bytes` can be written in one piece. */
  #room(bytes: number): void {
    const pages = this.#pages;
    if (pages.at + bytes <= pages.page.length) return;
    this.#leavePage();
    pages.turn(bytes);
    this.#page = pages.page;
    this.#start = 0;
    this.#end = 0;
  }

  /** Ends the open piece: it becomes a chunk. */
  #leavePage(): void {
    this.#end = this.#pages.at;
    this.#close();
  }
}

/** For replies that are encoded apart from those of connections. */
const apart = new OutputPages();

function encodeWhole(reply: Reply, protocol: Protocol): Buffer {
  const writer = new ReplyWriter(apart);
  writer.write(reply, protocol);
  const [only = emptyBytes, ...more] = writer.take();
  return more.length === 0 ? only : Buffer.concat([only, ...more]);
}
