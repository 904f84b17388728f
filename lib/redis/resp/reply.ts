/**
 * What a handler returns: plain values where JavaScript has one, small classes where RESP has more
 * to say. `resp-writer.ts` knows how each looks in RESP2 and RESP3.
 *
 *   number, bigint   integer              :1
 *   Buffer, string   bulk string          $3 (a string is sent as UTF-8)
 *   Bulk             the same
 *   null             null                 $-1 / _
 *   boolean          boolean              :1 / #t
 *   array            array                *n
 *
 * The classes are told apart by `kind`, which lies in the prototype and costs an object nothing.
 */
import { defaultErrorCode, type ErrorCode } from '../../base/error-codes.ts';
export type Reply =
  | number
  | bigint
  | Buffer
  | string
  | Bulk
  | null
  | boolean
  | SimpleString
  | ErrorReply
  | NullArray
  | MapReply
  | PairsReply
  | GroupedReply
  | SetReply
  | Verbatim
  | DoubleReply
  | DecimalReply
  | NoReply
  | PushReply
  | Replies
  | Prepared
  | AggregateHeader
  | PackedReply
  | OversizedReply
  | readonly Reply[];

/** Bytes as text with one character for each, which is how elements have their names and values. */
export class Bulk {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
  get kind(): 'bulk' {
    return 'bulk';
  }
}

/** `+OK` */
export class SimpleString {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
  get kind(): 'simple' {
    return 'simple';
  }
}

/** `-ERR ...`; the text starts with its code. CR and LF are sent as spaces. */
export class ErrorReply {
  readonly text: string;
  /** A script passes on what one of its commands has answered: INFO has it already. */
  readonly isCounted?: boolean;
  readonly code?: ErrorCode;
  constructor(text: string, isCounted = false, code: ErrorCode = defaultErrorCode(text)) {
    this.text = text;
    this.isCounted = isCounted;
    this.code = code;
  }
  get kind(): 'error' {
    return 'error';
  }
}

/** `*-1` / `_`: an aborted EXEC. */
export class NullArray {
  get kind(): 'null-array' {
    return 'null-array';
  }
}

/** A map in RESP3, a flat array of keys and values in RESP2. */
export class MapReply {
  readonly entries: readonly (readonly [Reply, Reply])[];
  constructor(entries: readonly (readonly [Reply, Reply])[]) {
    this.entries = entries;
  }
  get kind(): 'map' {
    return 'map';
  }
}

/** An array of pairs in RESP3, a flat array in RESP2: members with their scores. */
export class PairsReply {
  readonly entries: readonly (readonly [Reply, Reply])[];
  constructor(entries: readonly (readonly [Reply, Reply])[]) {
    this.entries = entries;
  }
  get kind(): 'pairs' {
    return 'pairs';
  }
}

/** A map in RESP3, an array of pairs in RESP2: streams with their entries. */
export class GroupedReply {
  readonly entries: readonly (readonly [Reply, Reply])[];
  constructor(entries: readonly (readonly [Reply, Reply])[]) {
    this.entries = entries;
  }
  get kind(): 'grouped' {
    return 'grouped';
  }
}

/** A set in RESP3, an array in RESP2. */
export class SetReply {
  readonly items: readonly Reply[];
  constructor(items: readonly Reply[]) {
    this.items = items;
  }
  get kind(): 'set' {
    return 'set';
  }
}

/** `=txt:` in RESP3, a bulk string in RESP2. */
export class Verbatim {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
  get kind(): 'verbatim' {
    return 'verbatim';
  }
}

/** `>3` in RESP3, an array in RESP2: what a client is sent without a request for it. */
export class PushReply {
  readonly items: readonly Reply[];
  constructor(items: readonly Reply[]) {
    this.items = items;
  }
  get kind(): 'push' {
    return 'push';
  }
}

/** One after another: SUBSCRIBE answers once for each of its channels. */
export class Replies {
  readonly replies: readonly Reply[];
  constructor(replies: readonly Reply[]) {
    this.replies = replies;
  }
  get kind(): 'replies' {
    return 'replies';
  }
}

/** `,1.5` in RESP3, a bulk string in RESP2. */
export class DoubleReply {
  readonly value: number;
  constructor(value: number) {
    this.value = value;
  }
  get kind(): 'double' {
    return 'double';
  }
}

/** A double with all its decimals and never an exponent: a coordinate. */
export class DecimalReply {
  readonly value: number;
  constructor(value: number) {
    this.value = value;
  }
  get kind(): 'decimal' {
    return 'decimal';
  }
}

export const ok = new SimpleString('OK');
export const pong = new SimpleString('PONG');
export const queued = new SimpleString('QUEUED');
export const nullArray = new NullArray();

/** A reply that is sent often and stays the same: it is encoded once for each protocol. */
export class Prepared {
  readonly reply: Reply;
  readonly #encoded: { 2?: Buffer; 3?: Buffer } = {};

  constructor(reply: Reply) {
    this.reply = reply;
  }

  get kind(): 'prepared' {
    return 'prepared';
  }

  /** The encoded reply. The caller must not change it. */
  bytes(protocol: 2 | 3, encode: (reply: Reply) => Buffer): Buffer {
    this.#encoded[protocol] ??= encode(this.reply);
    return this.#encoded[protocol];
  }
}

/** Nothing is sent: CLIENT REPLY OFF and SKIP. */
export class NoReply {
  get kind(): 'none' {
    return 'none';
  }
}
export const noReply = new NoReply();

/** The start of an aggregate whose items are written separately. A map counts its entries. */
export class AggregateHeader {
  readonly type: 'array' | 'set' | 'push' | 'map';
  readonly count: number;
  constructor(type: AggregateHeader['type'], count: number) {
    this.type = type;
    this.count = count;
  }
  get kind(): 'header' {
    return 'header';
  }
}

/** A reply in the format of `reply-codec.ts`, which needs no object per item. */
export class PackedReply {
  readonly encoded: Buffer;
  /** The size of the original reply, as `reply-size.ts` measures it. */
  readonly replyBytes: number;
  constructor(encoded: Buffer, replyBytes: number) {
    this.encoded = encoded;
    this.replyBytes = replyBytes;
  }
  get kind(): 'packed' {
    return 'packed';
  }
}

/**
 * Replaces a reply that exceeded the hard output limit while it was being built. The command has
 * run. As in Redis, the client is disconnected instead of receiving a reply.
 */
export class OversizedReply {
  get kind(): 'oversized' {
    return 'oversized';
  }
}
export const oversizedReply = new OversizedReply();
