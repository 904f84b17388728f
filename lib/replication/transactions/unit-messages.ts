/**
 * Wire format of the lease and commit messages.
 *
 *   acquireLease   lease id u48 | a length-prefixed storage key for each key
 *                  -> varint milliseconds spent waiting for the keys
 *   releaseLease   lease id u48
 *   renewLease     lease id u48
 *   commit         lease id u48 (0: none) | records as in `replicateAll` (replicate-messages.ts)
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { type RecordKey, readRecordKey } from '../../storage/records/place.ts';
import type { Head } from '../coordinator/common/heads.ts';
import {
  addReplicate,
  type ReplicateRequest,
  readReplicateAll,
} from '../coordinator/common/replicate-messages.ts';

const usualBytes = 256;
const loanBytes = 6;

export function encodeLend(loan: number, places: readonly RecordKey[]): Buffer {
  const writer = new ByteWriter(usualBytes).u48(loan);
  for (const { storageKey } of places) writer.lengthPrefixed(storageKey);
  return writer.finish();
}

export function decodeLend(body: Buffer): { readonly loan: number; readonly places: RecordKey[] } {
  const reader = new ByteReader('a lease request', body);
  const loan = reader.u48();
  const places: RecordKey[] = [];
  while (!reader.isAtEnd) places.push(readRecordKey(reader));
  return { loan, places };
}

export function encodeWaited(waitedMs: number): Buffer {
  return new ByteWriter(usualBytes).varint(Math.ceil(waitedMs)).finish();
}

export function decodeWaited(body: Buffer): number {
  return new ByteReader('a lease response', body).varint();
}

export function encodeLoan(loan: number): Buffer {
  return new ByteWriter(loanBytes).u48(loan).finish();
}

export function decodeLoan(body: Buffer): number {
  return new ByteReader('a lease id', body).u48();
}

/** An encoded record of a transaction, with the same message header as a single write. */
export interface UnitRecord {
  readonly head: Head;
  readonly record: Buffer;
}

export function encodeCommit(loan: number, records: Iterable<UnitRecord>): Buffer {
  const writer = new ByteWriter(usualBytes).u48(loan);
  for (const { head, record } of records) addReplicate(writer, head, 0, record);
  return writer.finish();
}

/** The records are views into `body`. Calls `heartbeat` for each. */
export function decodeCommit(
  body: Buffer,
  goesOn?: () => void,
): {
  readonly loan: number;
  readonly records: readonly ReplicateRequest[];
} {
  const reader = new ByteReader('a commit request', body);
  return { loan: reader.u48(), records: readReplicateAll(reader, goesOn) };
}
