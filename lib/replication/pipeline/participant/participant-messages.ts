/**
 * Wire format of the logs that a cross-group transaction sends to the coordinators of its keys.
 *
 *   request    u8 version (1) | lease id u48 | transaction id u48 | time (7) | varint r (0 means the
 *              default) | u8 isStrict | log*
 *   log        storage key | varint count | operation*
 *   response   for each log: u8 isExpired | varint count | (u8 flags | result | change)*
 *              | popped elements (pop-messages.ts) | varint count | (storage key | record)*
 *   flags      1 isError | 2 isWrite | 4 the key existed | 8 it exists
 *   change     expiry time (7) for each of the flags 4 and 8
 *
 * Storage keys, operations, results, popped elements and records are length-prefixed. An operation
 * is a list of its name and arguments (base/plain-value.ts).
 */

import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { noop } from '../../../base/maybe-promise.ts';
import { decodeRecord } from '../../../model/causal/record-codec.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { readRecordKey } from '../../../storage/records/record-key.ts';
import { liveRecordStatus } from '../../../storage/records/record-state.ts';
import {
  encodedRecordInRow,
  rowFromEncodedRecord,
} from '../../../storage/records/stored-record.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import { decodePoppedElements, encodePoppedElements } from '../../pops/pop-messages.ts';
import type { LogOutcome, OperationResult } from '../../transactions/remote-logs.ts';

export interface ShippedLog {
  readonly recordKey: RecordKey;
  readonly operations: readonly Buffer[];
}

export interface ShippedLogs {
  readonly leaseId: number;
  readonly transactionId: number;
  /** The time that the whole transaction uses for expiry. */
  readonly nowMs: number;
  readonly r: number | undefined;
  readonly isStrict: boolean;
  readonly logs: readonly ShippedLog[];
}

const version = 1;
const resultFlags = { isError: 1, isWrite: 2, existed: 4, exists: 8 } as const;
const initialBufferBytes = 512;
const noCrc = (): number => 0;

export function encodeShippedLogs(request: ShippedLogs): Buffer {
  const { leaseId, transactionId, nowMs, r = 0, isStrict, logs } = request;
  const writer = new ByteWriter(initialBufferBytes).byte(version).u48(leaseId).u48(transactionId);
  writer.timestamp(nowMs).varint(r).byte(Number(isStrict));
  for (const { recordKey, operations } of logs) {
    writer.lengthPrefixed(recordKey.storageKey).varint(operations.length);
    for (const operation of operations) writer.lengthPrefixed(operation);
  }
  return writer.finish();
}

/** Operations are views of `body`. */
export function decodeShippedLogs(body: Buffer): ShippedLogs {
  const reader = new ByteReader('an operation log', body);
  const found = reader.byte();
  if (found !== version) throw reader.error(`has the unknown version ${found}`);
  const header = {
    leaseId: reader.u48(),
    transactionId: reader.u48(),
    nowMs: reader.timeMs(),
    r: reader.varint() || undefined,
    isStrict: reader.byte() === 1,
  };
  const logs: ShippedLog[] = [];
  while (!reader.isAtEnd) {
    const recordKey = readRecordKey(reader);
    if (recordKey.isElement) throw reader.error('names an element instead of a key');
    logs.push({ recordKey, operations: readList(reader, readBytes) });
  }
  return { ...header, logs };
}

export function encodeLogOutcomes(
  outcomes: readonly LogOutcome[],
  heartbeat: () => void = noop,
): Buffer {
  const writer = new ByteWriter(initialBufferBytes);
  for (const { isExpired, results, popped, rows } of outcomes) {
    writer.byte(Number(isExpired)).varint(results.length);
    for (const result of results) writeResult(writer, result);
    writer.lengthPrefixed(encodePoppedElements(popped, heartbeat)).varint(rows.length);
    for (const { recordKey, row } of rows) {
      heartbeat();
      writer.lengthPrefixed(recordKey.storageKey).lengthPrefixed(encodedRecordInRow(row));
    }
  }
  return writer.finish();
}

/** Results are views of `body`. */
export function decodeLogOutcomes(
  body: Buffer,
  heartbeat: () => void = noop,
): readonly LogOutcome[] {
  const reader = new ByteReader('the outcome of an operation log', body);
  const outcomes: LogOutcome[] = [];
  while (!reader.isAtEnd) {
    outcomes.push({
      isExpired: reader.byte() === 1,
      results: readList(reader, readResult),
      popped: decodePoppedElements(readBytes(reader), heartbeat),
      rows: readList(reader, () => {
        heartbeat();
        return readRow(reader);
      }),
    });
  }
  return outcomes;
}

function writeResult(
  writer: ByteWriter,
  { bytes, change, isError, isWrite }: OperationResult,
): void {
  const [before, after] = change;
  const flags =
    (isError ? resultFlags.isError : 0) |
    (isWrite ? resultFlags.isWrite : 0) |
    (before === null ? 0 : resultFlags.existed) |
    (after === null ? 0 : resultFlags.exists);
  writer.byte(flags).lengthPrefixed(bytes);
  for (const expireAtMs of change) if (expireAtMs !== null) writer.timestamp(expireAtMs);
}

function readResult(reader: ByteReader): OperationResult {
  const flags = reader.byte();
  const readExpiry = (flag: number): number | null =>
    (flags & flag) === 0 ? null : reader.timeMs();
  return {
    bytes: readBytes(reader),
    change: [readExpiry(resultFlags.existed), readExpiry(resultFlags.exists)],
    isError: (flags & resultFlags.isError) !== 0,
    isWrite: (flags & resultFlags.isWrite) !== 0,
  };
}

/** The row only carries the record to its owners, so it needs no checksum or local metadata. */
function readRow(reader: ByteReader): StagedRow {
  const recordKey = readRecordKey(reader);
  const record = readBytes(reader);
  // This throws if the record is invalid.
  decodeRecord(record);
  const row = rowFromEncodedRecord(
    recordKey.storageKey,
    record,
    liveRecordStatus(0),
    undefined,
    noCrc,
  );
  return { recordKey, previous: undefined, row, status: undefined, isRemote: true };
}

function readBytes(reader: ByteReader): Buffer {
  return reader.bytes(reader.varint());
}

function readList<T>(reader: ByteReader, read: (reader: ByteReader) => T): T[] {
  const items: T[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) items.push(read(reader));
  return items;
}
