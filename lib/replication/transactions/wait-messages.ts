/**
 * What nodes tell each other of clients that wait for keys. `number` names a client's wait at its
 * node.
 *
 *   join    number varint | waits for so many ms, varint | key | its line, if it stands in one
 *   call    number varint | key
 *   leave   number varint | u8 1 if it has taken an element of the key | key
 *
 * The key is its storage key. It and the line have their lengths before them.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { type Place, readPlace } from '../../storage/records/place.ts';

const usualBytes = 64;

export interface Join {
  readonly number: number;
  /** See `Ticket`. */
  readonly line: string | undefined;
  readonly ageMs: number;
  readonly place: Place;
}

export function encodeJoin({ number, line, ageMs, place }: Join): Buffer {
  const writer = new ByteWriter(usualBytes).varint(number).varint(Math.floor(ageMs));
  writer.text(place.storageKey);
  return (line === undefined ? writer : writer.text(fromMapKey(line))).done();
}

export function decodeJoin(body: Buffer): Join {
  const reader = new ByteReader('a client that waits', body);
  const number = reader.varint();
  const ageMs = reader.varint();
  const place = readPlace(reader);
  const line = reader.isAtEnd ? undefined : mapKey(reader.bytes(reader.varint()));
  return { number, line, ageMs, place };
}

export function encodeCall(number: number, { storageKey }: Place): Buffer {
  return new ByteWriter(usualBytes).varint(number).text(storageKey).done();
}

export function decodeCall(body: Buffer): { readonly number: number; readonly place: Place } {
  const reader = new ByteReader('a call of a client that waits', body);
  return { number: reader.varint(), place: readPlace(reader) };
}

export function encodeLeave(number: number, { storageKey }: Place, hasTaken: boolean): Buffer {
  const writer = new ByteWriter(usualBytes).varint(number).byte(hasTaken ? 1 : 0);
  return writer.text(storageKey).done();
}

export function decodeLeave(body: Buffer): {
  readonly number: number;
  readonly hasTaken: boolean;
  readonly place: Place;
} {
  const reader = new ByteReader('a client that waits no more', body);
  const number = reader.varint();
  const hasTaken = reader.byte() === 1;
  return { number, hasTaken, place: readPlace(reader) };
}
