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
import { type RecordKey, readRecordKey } from '../../storage/records/record-key.ts';

const initialBufferBytes = 64;

export interface WaitRegistration {
  readonly number: number;
  /** The name of the wait queue; see `WaitTicket`. */
  readonly queue: string | undefined;
  readonly ageMs: number;
  readonly recordKey: RecordKey;
}

export function encodeWaitJoin({ number, queue, ageMs, recordKey }: WaitRegistration): Buffer {
  const writer = new ByteWriter(initialBufferBytes).varint(number).varint(Math.floor(ageMs));
  writer.lengthPrefixed(recordKey.storageKey);
  return (queue === undefined ? writer : writer.lengthPrefixed(fromMapKey(queue))).finish();
}

export function decodeWaitJoin(body: Buffer): WaitRegistration {
  const reader = new ByteReader('a blocked client registration', body);
  const number = reader.varint();
  const ageMs = reader.varint();
  const recordKey = readRecordKey(reader);
  const queue = reader.isAtEnd ? undefined : mapKey(reader.bytes(reader.varint()));
  return { number, queue, ageMs, recordKey };
}

export function encodeWakeup(number: number, { storageKey }: RecordKey): Buffer {
  return new ByteWriter(initialBufferBytes).varint(number).lengthPrefixed(storageKey).finish();
}

export function decodeWakeup(body: Buffer): {
  readonly number: number;
  readonly recordKey: RecordKey;
} {
  const reader = new ByteReader('a blocked client wakeup', body);
  return { number: reader.varint(), recordKey: readRecordKey(reader) };
}

export function encodeWaitLeave(
  number: number,
  { storageKey }: RecordKey,
  hasPopped: boolean,
): Buffer {
  const writer = new ByteWriter(initialBufferBytes).varint(number).byte(hasPopped ? 1 : 0);
  return writer.lengthPrefixed(storageKey).finish();
}

export function decodeWaitLeave(body: Buffer): {
  readonly number: number;
  readonly hasPopped: boolean;
  readonly recordKey: RecordKey;
} {
  const reader = new ByteReader('a blocked client cancellation', body);
  const number = reader.varint();
  const hasPopped = reader.byte() === 1;
  return { number, hasPopped, recordKey: readRecordKey(reader) };
}
