/**
 * What nodes tell each other about units of work.
 *
 *   lend       loan u48 | one storage key with its length before it, for each key
 *   (answer)   milliseconds that the keys had to be waited for, varint
 *   giveBack   loan u48
 *   renew      loan u48
 *   commit     loan u48 (0: none) | records as in `replicateAll` (replicate-messages.ts)
 */
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { type Place, readPlace } from '../../storage/records/place.ts';
import type { Head } from '../coordinator/common/heads.ts';
import {
  addReplicate,
  type ReplicateRequest,
  readReplicateAll,
} from '../coordinator/common/replicate-messages.ts';

const usualBytes = 256;
const loanBytes = 6;

export function encodeLend(loan: number, places: readonly Place[]): Buffer {
  const writer = new ByteWriter(usualBytes).u48(loan);
  for (const { storageKey } of places) writer.text(storageKey);
  return writer.done();
}

export function decodeLend(body: Buffer): { readonly loan: number; readonly places: Place[] } {
  const reader = new ByteReader('a request to lend keys', body);
  const loan = reader.u48();
  const places: Place[] = [];
  while (!reader.isAtEnd) places.push(readPlace(reader));
  return { loan, places };
}

export function encodeWaited(waitedMs: number): Buffer {
  return new ByteWriter(usualBytes).varint(Math.ceil(waitedMs)).done();
}

export function decodeWaited(body: Buffer): number {
  return new ByteReader('an answer about lent keys', body).varint();
}

export function encodeLoan(loan: number): Buffer {
  return new ByteWriter(loanBytes).u48(loan).done();
}

export function decodeLoan(body: Buffer): number {
  return new ByteReader('a loan', body).u48();
}

/** A record of a unit in its stored form, under the head that a single write would have. */
export interface UnitRecord {
  readonly head: Head;
  readonly record: Buffer;
}

export function encodeCommit(loan: number, records: Iterable<UnitRecord>): Buffer {
  const writer = new ByteWriter(usualBytes).u48(loan);
  for (const { head, record } of records) addReplicate(writer, head, 0, record);
  return writer.done();
}

/** The records are views of `body`. `goesOn`: called with each. */
export function decodeCommit(
  body: Buffer,
  goesOn?: () => void,
): {
  readonly loan: number;
  readonly records: readonly ReplicateRequest[];
} {
  const reader = new ByteReader('a commit', body);
  return { loan: reader.u48(), records: readReplicateAll(reader, goesOn) };
}
