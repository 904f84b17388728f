/**
 * Encodes the replies to commands that were forwarded to a peer. RESP is unsuitable because it
 * loses internal distinctions (number or bigint, status or string) and differs between RESP2 and
 * RESP3. This format preserves the type of every reply.
 *
 *   u8 code, then by code
 *   null, null array, none             nothing
 *   number, double, decimal            8 bytes, IEEE 754
 *   bigint                             8 bytes, signed
 *   boolean                            u8, 1 for true
 *   bytes, text, status, error, verbatim   varint length | bytes
 *   array, set                         varint count | replies
 *   map, pairs, grouped                varint count | alternating keys and values
 *   indexed                            like bytes; numbered from 0 in order of appearance
 *   repeated                           varint index of an earlier indexed value
 *   oversized                          nothing
 *
 * Nesting is limited to `maxReplyDepth`, so that no input can overflow the stack.
 */

import { AssertionFailure } from '../../base/assert.ts';
import { ByteReader, CodecError } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { fromMapKeyPooled } from '../../base/bytes.ts';
import { decodeErrorCode } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import { heartbeatMinItems } from '../../base/heartbeat-thresholds.ts';
import { noop } from '../../base/maybe-promise.ts';
import { minRepeatedBytes, RepeatedValues } from './repeated-values.ts';
import {
  DecimalReply,
  DoubleReply,
  ErrorReply,
  GroupedReply,
  MapReply,
  noReply,
  nullArray,
  oversizedReply,
  PairsReply,
  type Reply,
  SetReply,
  SimpleString,
  Verbatim,
} from './reply.ts';
import { replyBytes } from './reply-size.ts';

/** Maximum nesting of a forwarded reply. Only script replies are more than a few levels deep. */
export const maxReplyDepth = 128;

const tooDeep = `ERR a forwarded reply cannot be nested more than ${maxReplyDepth} levels deep`;

/** These codes are part of the wire format: only append new ones. */
const codes = {
  null: 0,
  nullArray: 1,
  none: 2,
  number: 3,
  double: 4,
  bigint: 5,
  bytes: 6,
  text: 7,
  simple: 8,
  error: 9,
  verbatim: 10,
  array: 11,
  set: 12,
  map: 13,
  boolean: 14,
  pairs: 15,
  decimal: 16,
  grouped: 17,
  oversized: 18,
  indexed: 19,
  repeated: 20,
} as const;

type TaggedReply = Extract<Reply, { readonly kind: string }>;
type Decoder = (reader: ByteReader, level: Level) => Reply;

/** Codec state for one nesting level. `heartbeat` is called for each item of a large aggregate. */
interface Level {
  readonly depth: number;
  readonly heartbeat: () => void;
  /** When writing: set if repeated values are replaced by references. */
  readonly repeats: RepeatedValues | undefined;
  /** When reading: the indexed values so far. */
  readonly indexed: Buffer[];
}

function nextLevel({ depth, heartbeat, repeats, indexed }: Level): Level {
  return { depth: depth + 1, heartbeat, repeats, indexed };
}

/** Decoders, indexed by reply code. */
const decoders: readonly Decoder[] = [
  () => null,
  () => nullArray,
  () => noReply,
  readDouble,
  (reader) => new DoubleReply(readDouble(reader)),
  (reader) => reader.int64(),
  (reader) => readBytes(reader),
  (reader) => readText(reader),
  (reader) => new SimpleString(readText(reader)),
  (reader) => {
    const text = readText(reader);
    return new ErrorReply(text, false, decodeErrorCode(text));
  },
  (reader) => new Verbatim(readText(reader)),
  readReplies,
  (reader, level) => new SetReply(readReplies(reader, level)),
  (reader, level) => new MapReply(readEntries(reader, level)),
  (reader) => reader.byte() === 1,
  (reader, level) => new PairsReply(readEntries(reader, level)),
  (reader) => new DecimalReply(readDouble(reader)),
  (reader, level) => new GroupedReply(readEntries(reader, level)),
  () => oversizedReply,
  readIndexed,
  readRepeated,
];

const initialBytes = 256;
/** Smaller replies are not searched for repeated values. */
const minSearchedBytes = 1024 * 1024;
/** Reserved memory costs nothing until it is written, but a Buffer has a maximum length. */
const maxReservedBytes = 1024 ** 3;

/** With `sharesValues`, repeated values in a large reply are encoded once. */
export function encodeReply(
  reply: Reply,
  heartbeat: () => void = noop,
  sharesValues = false,
): Buffer {
  const bytes = replyBytes(reply);
  const writer = new ByteWriter(initialBytes + Math.min(bytes, maxReservedBytes));
  const repeats = sharesValues && bytes >= minSearchedBytes ? new RepeatedValues() : undefined;
  write(writer, reply, { depth: 0, heartbeat, repeats, indexed: [] });
  return writer.finish();
}

/** Buffers in the decoded reply are views into `source`. Throws a CodecError on malformed input. */
export function decodeReply(source: Buffer): Reply {
  const reader = new ByteReader('a reply', source);
  const reply = readReply(reader);
  reader.expectEnd();
  return reply;
}

/** Like `decodeReply`, but allows more data after the reply. */
export function readReply(reader: ByteReader, heartbeat: () => void = noop): Reply {
  return read(reader, { depth: 0, heartbeat, repeats: undefined, indexed: [] });
}

function write(writer: ByteWriter, reply: Reply, level: Level): void {
  if (level.depth > maxReplyDepth) throw new RedisError(tooDeep);
  if (reply === null) writer.byte(codes.null);
  else if (typeof reply === 'number') writeDouble(writer.byte(codes.number), reply);
  else if (typeof reply === 'boolean') writer.byte(codes.boolean).byte(Number(reply));
  else if (typeof reply === 'bigint') {
    writer.byte(codes.bigint).fill(8, (target, at) => target.writeBigInt64BE(reply, at));
  } else if (typeof reply === 'string') writeText(writer.byte(codes.text), reply);
  else if (Buffer.isBuffer(reply)) writeBulk(writer, reply, level);
  else if ('kind' in reply) writeKind(writer, reply, level);
  else writeReplies(writer.byte(codes.array), reply, level);
}

function writeKind(writer: ByteWriter, reply: TaggedReply, level: Level): void {
  switch (reply.kind) {
    case 'null-array':
      writer.byte(codes.nullArray);
      break;
    case 'none':
    case 'oversized':
      writer.byte(codes[reply.kind]);
      break;
    case 'double':
    case 'decimal':
      writeDouble(writer.byte(codes[reply.kind]), reply.value);
      break;
    case 'bulk':
      writeBulk(writer, reply.text, level);
      break;
    case 'simple':
    case 'error':
    case 'verbatim':
      writeText(writer.byte(codes[reply.kind]), reply.text);
      break;
    case 'set':
      writeReplies(writer.byte(codes.set), reply.items, level);
      break;
    case 'map':
    case 'pairs':
    case 'grouped':
      writeEntries(writer.byte(codes[reply.kind]), reply.entries, level);
      break;
    case 'prepared':
      write(writer, reply.reply, level);
      break;
    case 'packed':
      writer.bytes(reply.encoded);
      break;
    case 'header':
    case 'raw':
    case 'streamed':
      throw new AssertionFailure('a streamed reply is never forwarded');
    case 'push':
    case 'replies':
      throw new AssertionFailure('subscription replies must not be forwarded');
    default:
      reply satisfies never;
  }
}

function writeBulk(writer: ByteWriter, value: Buffer | string, { repeats }: Level): void {
  const isIndexed = repeats !== undefined && value.length >= minRepeatedBytes;
  const index = isIndexed ? repeats.indexOrAdd(value) : undefined;
  if (index !== undefined) writer.byte(codes.repeated).varint(index);
  else {
    writer.byte(isIndexed ? codes.indexed : codes.bytes);
    writer.lengthPrefixed(typeof value === 'string' ? fromMapKeyPooled(value) : value);
  }
}

function writeDouble(writer: ByteWriter, value: number): void {
  writer.fill(8, (target, at) => target.writeDoubleBE(value, at));
}

function writeText(writer: ByteWriter, text: string): void {
  writer.lengthPrefixed(Buffer.from(text));
}

function writeReplies(writer: ByteWriter, replies: readonly Reply[], level: Level): void {
  writer.varint(replies.length);
  const inner = nextLevel(level);
  for (const reply of replies) {
    if (replies.length >= heartbeatMinItems) level.heartbeat();
    write(writer, reply, inner);
  }
}

function writeEntries(writer: ByteWriter, entries: MapReply['entries'], level: Level): void {
  writer.varint(entries.length);
  const inner = nextLevel(level);
  for (const [key, value] of entries) {
    if (entries.length >= heartbeatMinItems) level.heartbeat();
    write(writer, key, inner);
    write(writer, value, inner);
  }
}

function read(reader: ByteReader, level: Level): Reply {
  if (level.depth > maxReplyDepth) throw reader.error('is nested too deeply');
  const code = reader.byte();
  const readRest = decoders[code];
  if (readRest === undefined) throw new CodecError(`unknown reply code ${code}`);
  return readRest(reader, level);
}

function readDouble(reader: ByteReader): number {
  return reader.bytes(8).readDoubleBE(0);
}

function readBytes(reader: ByteReader): Buffer {
  return reader.bytes(reader.varint());
}

function readIndexed(reader: ByteReader, { indexed }: Level): Buffer {
  const value = readBytes(reader);
  indexed.push(value);
  return value;
}

function readRepeated(reader: ByteReader, { indexed }: Level): Buffer {
  const value = indexed[reader.varint()];
  if (value === undefined) throw reader.error('refers to a value that it does not contain');
  return value;
}

function readText(reader: ByteReader): string {
  return readBytes(reader).toString();
}

function readReplies(reader: ByteReader, level: Level): Reply[] {
  const count = reader.varint();
  reader.ensureAvailable(count);
  const replies: Reply[] = [];
  const inner = nextLevel(level);
  for (let index = 0; index < count; index += 1) {
    if (count >= heartbeatMinItems) level.heartbeat();
    replies.push(read(reader, inner));
  }
  return replies;
}

function readEntries(reader: ByteReader, level: Level): [Reply, Reply][] {
  const count = reader.varint();
  reader.ensureAvailable(count * 2);
  const entries: [Reply, Reply][] = [];
  const inner = nextLevel(level);
  for (let index = 0; index < count; index += 1) {
    if (count >= heartbeatMinItems) level.heartbeat();
    entries.push([read(reader, inner), read(reader, inner)]);
  }
  return entries;
}
