/**
 * The reply types that command handlers return: plain JavaScript values where possible, and small
 * classes for the other RESP types. `resp-writer.ts` encodes them as RESP2 or RESP3.
 *
 *   number, bigint   integer              :1
 *   Buffer, string   bulk string          $3 (a string is sent as UTF-8)
 *   Bulk             bulk string          $3 (sent as latin1)
 *   null             null                 $-1 / _
 *   boolean          boolean              :1 / #t
 *   array            array                *n
 *
 * The classes are distinguished by `kind`, a prototype getter that uses no memory per instance.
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
  | ReplySequence
  | PreparedReply
  | AggregateHeader
  | RawBytes
  | PackedReply
  | OversizedReply
  | StreamedReply
  | readonly Reply[];

/** A bulk string held as latin1 text, the representation used for collection elements. */
export class Bulk {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
  get kind(): 'bulk' {
    return 'bulk';
  }
}

/** A status reply, such as `+OK`. */
export class SimpleString {
  readonly text: string;
  constructor(text: string) {
    this.text = text;
  }
  get kind(): 'simple' {
    return 'simple';
  }
}

/**
 * An error reply, such as `-ERR ...`. The text starts with the error prefix. CR and LF are sent as
 * spaces.
 */
export class ErrorReply {
  readonly text: string;
  /** True if a script is passing on a command's error, which INFO has already counted. */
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

/** `*-1` in RESP2 and `_` in RESP3, for example the reply to an aborted EXEC. */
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

/** An array of pairs in RESP3 and a flat array in RESP2. Used for members with their scores. */
export class PairsReply {
  readonly entries: readonly (readonly [Reply, Reply])[];
  constructor(entries: readonly (readonly [Reply, Reply])[]) {
    this.entries = entries;
  }
  get kind(): 'pairs' {
    return 'pairs';
  }
}

/** A map in RESP3 and an array of pairs in RESP2. Used for streams with their entries. */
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

/** An out-of-band message to the client: a push (`>`) in RESP3 and an array in RESP2. */
export class PushReply {
  readonly items: readonly Reply[];
  constructor(items: readonly Reply[]) {
    this.items = items;
  }
  get kind(): 'push' {
    return 'push';
  }
}

/** Several consecutive replies to one command. For example, SUBSCRIBE replies once per channel. */
export class ReplySequence {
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

/** A double formatted in full without an exponent. Used for geo coordinates. */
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

/** A frequently sent constant reply whose encoding is cached for each protocol. */
export class PreparedReply {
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

/** Sends nothing to the client. Used for CLIENT REPLY OFF and SKIP. */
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

/** Part of a streamed reply that is sent without any framing. The bytes must not be borrowed. */
export class RawBytes {
  readonly bytes: Buffer;
  constructor(bytes: Buffer) {
    this.bytes = bytes;
  }
  get kind(): 'raw' {
    return 'raw';
  }
}

/** A reply whose parts are produced as the client reads them. Only a connection can send it. */
export class StreamedReply {
  readonly parts: AsyncIterable<Reply>;
  constructor(parts: AsyncIterable<Reply>) {
    this.parts = parts;
  }
  get kind(): 'streamed' {
    return 'streamed';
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
