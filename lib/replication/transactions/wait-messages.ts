/**
 * Wire format of the messages about blocked clients. `number` identifies the wait on the client's
 * node.
 *
 *   join    number varint | milliseconds waited so far, varint | key | queue name, if any
 *   wake    number varint | key
 *   leave   number varint | u8 1 if the client popped an element of the key | key
 *
 * The key is a storage key. Keys and queue names are length-prefixed.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { type RecordKey, readRecordKey } from '../../storage/records/place.ts';

const usualBytes = 64;

export interface Join {
  readonly number: number;
  /** The name of the wait queue; see `WaitTicket`. */
  readonly line: string | undefined;
  readonly ageMs: number;
  readonly place: RecordKey;
}

export function encodeJoin({ number, line, ageMs, place }: Join): Buffer {
  const writer = new ByteWriter(usualBytes).varint(number).varint(Math.floor(ageMs));
  writer.lengthPrefixed(place.storageKey);
  return (line === undefined ? writer : writer.lengthPrefixed(fromMapKey(line))).finish();
}

export function decodeJoin(body: Buffer): Join {
  const reader = new ByteReader('a blocked client registration', body);
  const number = reader.varint();
  const ageMs = reader.varint();
  const place = readRecordKey(reader);
  const line = reader.isAtEnd ? undefined : mapKey(reader.bytes(reader.varint()));
  return { number, line, ageMs, place };
}

export function encodeCall(number: number, { storageKey }: RecordKey): Buffer {
  return new ByteWriter(usualBytes).varint(number).lengthPrefixed(storageKey).finish();
}

export function decodeCall(body: Buffer): { readonly number: number; readonly place: RecordKey } {
  const reader = new ByteReader('a blocked client wakeup', body);
  return { number: reader.varint(), place: readRecordKey(reader) };
}

export function encodeLeave(number: number, { storageKey }: RecordKey, hasTaken: boolean): Buffer {
  const writer = new ByteWriter(usualBytes).varint(number).byte(hasTaken ? 1 : 0);
  return writer.lengthPrefixed(storageKey).finish();
}

export function decodeLeave(body: Buffer): {
  readonly number: number;
  readonly hasTaken: boolean;
  readonly place: RecordKey;
} {
  const reader = new ByteReader('a blocked client cancellation', body);
  const number = reader.varint();
  const hasTaken = reader.byte() === 1;
  return { number, hasTaken, place: readRecordKey(reader) };
}
