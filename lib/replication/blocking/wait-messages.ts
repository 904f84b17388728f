/**
 * Wire format of the messages about blocked clients. A node registers once for all its clients that
 * wait in one queue of a key. `number` identifies the registration on that node.
 *
 *   join    number varint | 0 | key | unused name | u8 version 1 | sender's clock, varint
 *           | lifetime in milliseconds, varint | queue name, if any
 *   wake    number varint | key | u8 1 (offer) | count varint
 *             reply: the milliseconds that each offered client has waited, as varints
 *           number varint | key | u8 2 (wake) | count varint
 *             reply: the number of unused wakeups, varint
 *           number varint | key | u8 3 (end) | count varint | receiver's clock at the change, varint
 *   leave   number varint | 0 | key
 *
 * The key is a storage key. Keys and queue names are length-prefixed.
 */
import { ByteReader, CodecError } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { type RecordKey, readRecordKey } from '../../storage/records/record-key.ts';

const initialBufferBytes = 64;
const joinVersion = 1;

interface Addressed {
  readonly number: number;
  readonly recordKey: RecordKey;
}

export interface WaitJoin extends Addressed {
  /** The name of the wait queue; see `WaitRegistration`. */
  readonly queue: string | undefined;
  /** The sender's monotonic clock. */
  readonly clockMs: number;
  readonly lifetimeMs: number;
}

export function encodeWaitJoin(join: WaitJoin): Buffer {
  const { number, recordKey, queue, clockMs, lifetimeMs } = join;
  const writer = new ByteWriter(initialBufferBytes).varint(number).varint(0);
  writer.lengthPrefixed(recordKey.storageKey).varint(0);
  writer.byte(joinVersion).varint(Math.floor(clockMs)).varint(Math.floor(lifetimeMs));
  return (queue === undefined ? writer : writer.latin1(queue)).finish();
}

export function decodeWaitJoin(body: Buffer): WaitJoin {
  const reader = new ByteReader('a blocked client registration', body);
  const readName = (): string | undefined => (reader.isAtEnd ? undefined : reader.latin1());
  const number = reader.varint();
  reader.varint();
  const recordKey = readRecordKey(reader);
  readName();
  const version = reader.byte();
  if (version !== joinVersion)
    throw new CodecError(`a blocked client registration has the unknown version ${version}`);
  const clockMs = reader.varint();
  const lifetimeMs = reader.varint();
  const queue = readName();
  reader.expectEnd();
  return { number, recordKey, queue, clockMs, lifetimeMs };
}

/** The steps correspond to the methods of `WaitRegistration`. */
export type WakeupStep =
  | { readonly kind: 'offer' | 'wake'; readonly count: number }
  | { readonly kind: 'end'; readonly count: number; readonly changedAtMs: number };

export interface Wakeup extends Addressed {
  readonly step: WakeupStep;
}

const stepCodes = { offer: 1, wake: 2, end: 3 } as const;

export function encodeWakeup({ number, recordKey, step }: Wakeup): Buffer {
  const writer = new ByteWriter(initialBufferBytes).varint(number);
  writer.lengthPrefixed(recordKey.storageKey);
  writer.byte(stepCodes[step.kind]).varint(step.count);
  if (step.kind === 'end') writer.varint(Math.max(0, Math.floor(step.changedAtMs)));
  return writer.finish();
}

export function decodeWakeup(body: Buffer): Wakeup {
  const reader = new ByteReader('a blocked client wakeup', body);
  const wakeup = {
    number: reader.varint(),
    recordKey: readRecordKey(reader),
    step: readStep(reader),
  };
  reader.expectEnd();
  return wakeup;
}

function readStep(reader: ByteReader): WakeupStep {
  const code = reader.byte();
  const count = reader.varint();
  if (code === stepCodes.offer) return { kind: 'offer', count };
  if (code === stepCodes.wake) return { kind: 'wake', count };
  if (code === stepCodes.end) return { kind: 'end', count, changedAtMs: reader.varint() };
  throw new CodecError(`a blocked client wakeup has the unknown step ${code}`);
}

export function encodeWakeupReply(numbers: readonly number[]): Buffer {
  const writer = new ByteWriter(initialBufferBytes);
  for (const number of numbers) writer.varint(Math.floor(number));
  return writer.finish();
}

export function decodeWakeupReply(body: Buffer): readonly number[] {
  const reader = new ByteReader('the reply to a blocked client wakeup', body);
  const numbers: number[] = [];
  while (!reader.isAtEnd) numbers.push(reader.varint());
  return numbers;
}

export function encodeWaitLeave(number: number, { storageKey }: RecordKey): Buffer {
  const writer = new ByteWriter(initialBufferBytes).varint(number).byte(0);
  return writer.lengthPrefixed(storageKey).finish();
}

export function decodeWaitLeave(body: Buffer): Addressed {
  const reader = new ByteReader('a blocked client cancellation', body);
  const number = reader.varint();
  reader.byte();
  return { number, recordKey: readRecordKey(reader) };
}
