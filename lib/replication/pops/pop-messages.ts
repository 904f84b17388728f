/**
 * Wire format of the messages about unacknowledged pops (unacked-pops.ts).
 *
 *   receipt         pop id u48 | storage key of one of the popped keys | varint delay in ms
 *   ackPops         pop id u48, repeated
 *   relayPopAcks    node id of the owner (20) | ackPops
 *   pop             pop id u48 | length-prefixed popped
 *   popped          for each key: storage key | u8 kind | varint count | (name, value) pairs
 *
 * Storage keys, names and values are length-prefixed. Version 0.3.0 neither writes nor reads the delay.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { noop } from '../../base/maybe-promise.ts';
import { nodeIdBytes } from '../../cluster/membership/identity.ts';
import { elementKindOf, elementKinds } from '../../storage/engine/element-keys.ts';
import { type RecordKey, readRecordKey } from '../../storage/records/record-key.ts';
import type { PoppedElements } from '../transactions/key-elements.ts';

const initialBufferBytes = 256;
const receiptBytes = 64;
const numberBytes = 6;

export interface PopReceipt {
  readonly number: number;
  readonly recordKey: RecordKey;
  /** The time between the arrival of the request and the pop. */
  readonly delayMs: number;
}

export function encodePopReceipt({ number, recordKey, delayMs }: PopReceipt): Buffer {
  const writer = new ByteWriter(receiptBytes).u48(number).lengthPrefixed(recordKey.storageKey);
  return writer.varint(delayMs).finish();
}

export function decodePopReceipt(receipt: Buffer): PopReceipt {
  const reader = new ByteReader('a pop receipt', receipt);
  const number = reader.u48();
  const recordKey = readRecordKey(reader);
  return { number, recordKey, delayMs: reader.isAtEnd ? 0 : reader.varint() };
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

export interface RelayedPopAcks {
  readonly owner: Buffer;
  readonly numbers: readonly number[];
}

export function encodeRelayedPopAcks({ owner, numbers }: RelayedPopAcks): Buffer {
  return Buffer.concat([owner, encodePopAcks(numbers)]);
}

export function decodeRelayedPopAcks(body: Buffer): RelayedPopAcks {
  const owner = new ByteReader('a relayed pop acknowledgement', body).bytes(nodeIdBytes);
  return { owner, numbers: decodePopAcks(body.subarray(nodeIdBytes)) };
}

/** The elements that one transaction popped, and the id of that pop. */
export interface PopEntry {
  readonly number: number;
  readonly popped: readonly PoppedElements[];
}

export function encodePoppedElements(
  popped: readonly PoppedElements[],
  heartbeat: () => void,
): Buffer {
  const writer = new ByteWriter(initialBufferBytes);
  for (const { recordKey, kind, elements } of popped) {
    writer.lengthPrefixed(recordKey.storageKey).byte(elementKinds[kind]).varint(elements.length);
    for (const { name, value } of elements) {
      heartbeat();
      writer.latin1(name).latin1(value);
    }
  }
  return writer.finish();
}

export function decodePoppedElements(
  bytes: Buffer,
  heartbeat: () => void,
): readonly PoppedElements[] {
  const reader = new ByteReader('a list of popped elements', bytes);
  const all: PoppedElements[] = [];
  while (!reader.isAtEnd) {
    const recordKey = readRecordKey(reader);
    const kind = elementKindOf(reader.byte());
    if (kind === undefined) throw reader.error('has an unknown element type');
    const count = reader.varint();
    reader.ensureAvailable(count);
    const elements = Array.from({ length: count }, () => {
      heartbeat();
      return { name: reader.latin1(), value: reader.latin1() };
    });
    all.push({ recordKey, kind, elements });
  }
  return all;
}

export function encodePop({ number, popped }: PopEntry, heartbeat: () => void = noop): Buffer {
  const elements = encodePoppedElements(popped, heartbeat);
  return new ByteWriter(2 * numberBytes + elements.length)
    .u48(number)
    .lengthPrefixed(elements)
    .finish();
}

export function readPop(reader: ByteReader, heartbeat: () => void = noop): PopEntry {
  return {
    number: reader.u48(),
    popped: decodePoppedElements(reader.bytes(reader.varint()), heartbeat),
  };
}
