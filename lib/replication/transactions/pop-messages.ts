/**
 * Wire format of the messages about unacknowledged pops (unacked-pops.ts).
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
import { type RecordKey, readRecordKey } from '../../storage/records/record-key.ts';
import type { PoppedElements } from './key-elements.ts';
import { transactionKinds } from './peer-kinds.ts';

const initialBufferBytes = 256;
const receiptBytes = 64;
const numberBytes = 6;

export function encodePopReceipt(number: number, { storageKey }: RecordKey): Buffer {
  return new ByteWriter(receiptBytes).u48(number).lengthPrefixed(storageKey).finish();
}

export function decodePopReceipt(receipt: Buffer): {
  readonly number: number;
  readonly recordKey: RecordKey;
} {
  const reader = new ByteReader('a pop receipt', receipt);
  return { number: reader.u48(), recordKey: readRecordKey(reader) };
}

export function encodePopAcks(numbers: readonly number[]): Buffer {
  const writer = new ByteWriter(numberBytes * numbers.length);
  for (const number of numbers) writer.u48(number);
  return writer.finish();
}

export function decodePopAcks(body: Buffer): readonly number[] {
  const reader = new ByteReader('a pop acknowledgement', body);
  const numbers: number[] = [];
  while (!reader.isAtEnd) numbers.push(reader.u48());
  return numbers;
}

/** The elements that one transaction popped, and the id of that pop. */
export interface PopEntry {
  readonly number: number;
  readonly popped: readonly PoppedElements[];
}

/** Attaches pops to an encoded commit, and returns the message type and body. */
export function encodeCommitWithPops(
  pops: readonly PopEntry[],
  commit: Buffer,
): { readonly kind: number; readonly body: Buffer } {
  if (pops.length === 0) return { kind: transactionKinds.commit, body: commit };
  const areSeveral = pops.length > 1;
  const writer = new ByteWriter(initialBufferBytes);
  if (areSeveral) writer.varint(pops.length);
  for (const { number, popped } of pops)
    writer.u48(number).lengthPrefixed(encodePoppedElements(popped));
  const kind = areSeveral ? transactionKinds.commitWithPops : transactionKinds.commitWithPop;
  return { kind, body: writer.bytes(commit).finish() };
}

export function encodePoppedElements(popped: readonly PoppedElements[]): Buffer {
  const writer = new ByteWriter(initialBufferBytes);
  for (const { recordKey, kind, elements } of popped) {
    writer.lengthPrefixed(recordKey.storageKey).byte(elementKinds[kind]).varint(elements.length);
    for (const { name, value } of elements)
      writer.lengthPrefixed(fromMapKey(name)).lengthPrefixed(fromMapKey(value));
  }
  return writer.finish();
}

/** `commit` is a view of `body`. */
export function decodeCommitWithPops(
  kind: number,
  body: Buffer,
): { readonly pops: readonly PopEntry[]; readonly commit: Buffer } {
  const reader = new ByteReader('a commit with popped elements', body);
  const count = kind === transactionKinds.commitWithPops ? reader.varint() : 1;
  reader.ensureAvailable(count);
  const pops = Array.from({ length: count }, () => ({
    number: reader.u48(),
    popped: decodePoppedElements(reader.bytes(reader.varint())),
  }));
  return { pops, commit: reader.rest() };
}

export function decodePoppedElements(bytes: Buffer): readonly PoppedElements[] {
  const reader = new ByteReader('a list of popped elements', bytes);
  const text = (): string => mapKey(reader.bytes(reader.varint()));
  const all: PoppedElements[] = [];
  while (!reader.isAtEnd) {
    const recordKey = readRecordKey(reader);
    const kind = elementKindOf(reader.byte());
    if (kind === undefined) throw reader.error('has an unknown element type');
    const count = reader.varint();
    reader.ensureAvailable(count);
    const elements = Array.from({ length: count }, () => ({ name: text(), value: text() }));
    all.push({ recordKey, kind, elements });
  }
  return all;
}
