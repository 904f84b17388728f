/**
 * Wire format of the messages about unacknowledged pops (parcels.ts).
 *
 *   receipt         pop id u48 | storage key of one of the popped keys
 *   ackPops         pop id u48, repeated
 *   commitWithPop   pop | `commit` request
 *   commitWithPops  varint count | count times pop | `commit` request
 *     pop           pop id u48 | varint length | popped
 *     popped        for each key: storage key | u8 kind | varint count | (name, value) pairs
 *
 * Storage keys, names and values are length-prefixed.
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { elementKindOf, elementKinds } from '../../storage/engine/element-keys.ts';
import { type RecordKey, readRecordKey } from '../../storage/records/place.ts';
import type { Taken } from './key-elements.ts';
import { unitKinds } from './peer-kinds.ts';

const usualBytes = 256;
const labelBytes = 64;
const numberBytes = 6;

export function encodeLabel(number: number, { storageKey }: RecordKey): Buffer {
  return new ByteWriter(labelBytes).u48(number).lengthPrefixed(storageKey).finish();
}

export function decodeLabel(label: Buffer): { readonly number: number; readonly place: RecordKey } {
  const reader = new ByteReader('a pop receipt', label);
  return { number: reader.u48(), place: readRecordKey(reader) };
}

export function encodeDelivered(numbers: readonly number[]): Buffer {
  const writer = new ByteWriter(numberBytes * numbers.length);
  for (const number of numbers) writer.u48(number);
  return writer.finish();
}

export function decodeDelivered(body: Buffer): readonly number[] {
  const reader = new ByteReader('a pop acknowledgement', body);
  const numbers: number[] = [];
  while (!reader.isAtEnd) numbers.push(reader.u48());
  return numbers;
}

/** The elements that one transaction popped, and the id of that pop. */
export interface NumberedTaken {
  readonly number: number;
  readonly taken: readonly Taken[];
}

/** Attaches pops to an encoded commit, and returns the message type and body. */
export function commitWith(
  parcels: readonly NumberedTaken[],
  commit: Buffer,
): { readonly kind: number; readonly body: Buffer } {
  if (parcels.length === 0) return { kind: unitKinds.commit, body: commit };
  const areSeveral = parcels.length > 1;
  const writer = new ByteWriter(usualBytes);
  if (areSeveral) writer.varint(parcels.length);
  for (const { number, taken } of parcels) writer.u48(number).lengthPrefixed(encodeTaken(taken));
  const kind = areSeveral ? unitKinds.commitParcels : unitKinds.commitTaken;
  return { kind, body: writer.bytes(commit).finish() };
}

export function encodeTaken(taken: readonly Taken[]): Buffer {
  const writer = new ByteWriter(usualBytes);
  for (const { place, kind, elements } of taken) {
    writer.lengthPrefixed(place.storageKey).byte(elementKinds[kind]).varint(elements.length);
    for (const { name, value } of elements)
      writer.lengthPrefixed(fromMapKey(name)).lengthPrefixed(fromMapKey(value));
  }
  return writer.finish();
}

/** `commit` is a view of `body`. */
export function decodeCommitWith(
  kind: number,
  body: Buffer,
): { readonly parcels: readonly NumberedTaken[]; readonly commit: Buffer } {
  const reader = new ByteReader('a commit with popped elements', body);
  const count = kind === unitKinds.commitParcels ? reader.varint() : 1;
  reader.ensureAvailable(count);
  const parcels = Array.from({ length: count }, () => ({
    number: reader.u48(),
    taken: decodeTaken(reader.bytes(reader.varint())),
  }));
  return { parcels, commit: reader.rest() };
}

export function decodeTaken(bytes: Buffer): readonly Taken[] {
  const reader = new ByteReader('a list of popped elements', bytes);
  const text = (): string => mapKey(reader.bytes(reader.varint()));
  const all: Taken[] = [];
  while (!reader.isAtEnd) {
    const place = readRecordKey(reader);
    const kind = elementKindOf(reader.byte());
    if (kind === undefined) throw reader.error('has an unknown element type');
    const count = reader.varint();
    reader.ensureAvailable(count);
    const elements = Array.from({ length: count }, () => ({ name: text(), value: text() }));
    all.push({ place, kind, elements });
  }
  return all;
}
