/**
 * Nested values that one node passes to a function on another.
 *
 *   value    u8 tag | contents
 *   number   IEEE 754 double, big-endian
 *   string   length-prefixed, one byte per character
 *   bytes    length-prefixed
 *   list     varint count | value*
 */

import { ByteReader } from './byte-reader.ts';
import { ByteWriter } from './byte-writer.ts';
import { isBytes } from './bytes.ts';
import { noop } from './maybe-promise.ts';

/** Strings are binary strings (see `mapKey`). */
export type PlainValue = null | boolean | number | string | Buffer | readonly PlainValue[];

const tags = { null: 0, false: 1, true: 2, number: 3, string: 4, bytes: 5, list: 6 } as const;
const maxDepth = 8;
const maxItemsWithoutHeartbeat = 8;

/** `heartbeat` is called for each item of a long list. */
export function encodePlainValue(value: PlainValue, heartbeat: () => void = noop): Buffer {
  const writer = new ByteWriter(64);
  write(writer, value, heartbeat);
  return writer.finish();
}

function write(writer: ByteWriter, item: PlainValue, heartbeat: () => void): void {
  if (item === null) writer.byte(tags.null);
  else if (typeof item === 'boolean') writer.byte(item ? tags.true : tags.false);
  else if (typeof item === 'number')
    writer.byte(tags.number).fill(8, (target, at) => target.writeDoubleBE(item, at));
  else if (typeof item === 'string') writer.byte(tags.string).latin1(item);
  else if (isBytes(item)) writer.byte(tags.bytes).lengthPrefixed(item);
  else {
    writer.byte(tags.list).varint(item.length);
    for (let at = 0; at < item.length; at += 1) {
      if (item.length > maxItemsWithoutHeartbeat) heartbeat();
      write(writer, item[at] as PlainValue, heartbeat);
    }
  }
}

/** Buffers are views of `bytes`. */
export function decodePlainValue(bytes: Buffer, heartbeat: () => void = noop): PlainValue {
  const reader = new ByteReader('a value', bytes);
  const value = read(reader, 0, heartbeat);
  reader.expectEnd();
  return value;
}

function read(reader: ByteReader, depth: number, heartbeat: () => void): PlainValue {
  const tag = reader.byte();
  if (tag === tags.bytes) return reader.bytes(reader.varint());
  if (tag === tags.null) return null;
  if (tag === tags.false || tag === tags.true) return tag === tags.true;
  if (tag === tags.number) return reader.bytes(8).readDoubleBE(0);
  if (tag === tags.string) return reader.latin1();
  if (tag !== tags.list) throw reader.error('has an unknown tag');
  if (depth === maxDepth) throw reader.error('is nested too deeply');
  const length = reader.varint();
  const items: PlainValue[] = [];
  while (items.length < length) {
    if (length > maxItemsWithoutHeartbeat) heartbeat();
    items.push(read(reader, depth + 1, heartbeat));
  }
  return items;
}
