/**
 * Wire format of replica reads.
 *
 *   read      header | u8 mode | version    -> u8 status | version, size or record
 *   compare   for each record: varint layout | storage key | version (both length-prefixed)
 *                                           -> for each: u8 `compareStatus`; then for each
 *                                              `different`: varint length | record
 *
 * Records use the storage encoding (model/causal/record-codec.ts). Versions are computed by
 * `recordDigest`.
 */
import { ByteReader } from '../../../base/byte-reader.ts';
import { ByteWriter } from '../../../base/byte-writer.ts';
import { pooledCopy } from '../../../base/bytes.ts';
import { addRecord } from '../../../model/causal/message-codec.ts';
import type { Record } from '../../../model/causal/record.ts';
import {
  decodeRecord,
  encodeCausalState,
  recordBytes,
} from '../../../model/causal/record-codec.ts';
import { type RecordKey, readBorrowedRecordKey } from '../../../storage/records/place.ts';
import { decodeHead, type Head, messageWith } from '../common/heads.ts';

/**
 * Selects what a replica returns for a read.
 *
 *   record   the record, unless it is large
 *   version  only the version
 *   compare  the record, but only if its version differs from the given one
 *   whole    the record, regardless of its size
 */
const readModes = { record: 0, version: 1, compare: 2, whole: 3 } as const;
export type ReadMode = keyof typeof readModes;
/** Read modes indexed by wire code. */
const modes = Object.keys(readModes) as readonly ReadMode[];

export interface ReadRequest extends Head {
  readonly mode: ReadMode;
  /** Copied out of the message, so it may be retained. */
  readonly version: Buffer;
}

export function encodeRead(head: Head, mode: ReadMode, version: Buffer): Buffer {
  return messageWith(head, version.length).byte(readModes[mode]).bytes(version).finish();
}

export function decodeRead(body: Buffer): ReadRequest {
  const reader = new ByteReader('a read request', body);
  const { layout, flushStamp, place } = decodeHead(reader);
  const code = reader.byte();
  const mode = modes[code];
  if (mode === undefined) throw reader.error(`has the unknown mode ${code}`);
  return { layout, flushStamp, place, mode, version: pooledCopy(reader.rest()) };
}

/**
 * `nothing` comes from a non-owner that has no hint for the key. `large` means that the record
 * would take long to send, so it must be requested again with a longer deadline.
 */
export type ReadAnswer =
  | { readonly kind: 'nothing' }
  | { readonly kind: 'same' }
  | { readonly kind: 'version'; readonly version: Buffer }
  | { readonly kind: 'large'; readonly version: Buffer; readonly recordBytes: number }
  | { readonly kind: 'record'; readonly record: Record };

const nothing: Buffer = Buffer.of(0);
const same: Buffer = Buffer.of(1);
const theSame: ReadAnswer = { kind: 'same' };

export function encodeReadAnswer(answer: ReadAnswer): Buffer {
  switch (answer.kind) {
    case 'nothing':
      return nothing;
    case 'same':
      return same;
    case 'version':
      return new ByteWriter(1 + answer.version.length).byte(2).bytes(answer.version).finish();
    case 'record':
      return addRecord(
        new ByteWriter(1 + recordBytes(answer.record)).byte(3),
        answer.record,
      ).finish();
    case 'large':
      return new ByteWriter(16 + answer.version.length)
        .byte(4)
        .varint(answer.recordBytes)
        .bytes(answer.version)
        .finish();
  }
}

/** The result does not reference `body`. */
export function decodeReadAnswer(body: Buffer): ReadAnswer {
  if (body.length === 1 && body[0] === same[0]) return theSame;
  const reader = new ByteReader('a read response', pooledCopy(body));
  const code = reader.byte();
  if (code === 0) return { kind: 'nothing' };
  if (code === 2) return { kind: 'version', version: reader.rest() };
  if (code === 3) return { kind: 'record', record: decodeRecord(reader.rest()) };
  if (code === 4) {
    return { kind: 'large', recordBytes: reader.varint(), version: reader.rest() };
  }
  throw reader.error(`has the unknown status ${code}`);
}

/** The status of each record in a `compare` response. */
export const compared = {
  /** The member cannot answer immediately, so a full read is needed. */
  unknown: 0,
  same: 1,
  /** The versions differ, and the member's record follows. */
  other: 2,
} as const;

export function writeComparison(
  body: ByteWriter,
  layout: number,
  { storageKey }: RecordKey,
  version: Buffer,
): void {
  body.varint(layout).lengthPrefixed(storageKey).lengthPrefixed(version);
}

/** Appends the local record to a `compare` response after a version mismatch. */
export function addOther(body: ByteWriter, record: Record): void {
  addRecord(body.varint(recordBytes(record)), record);
}

/** One entry of a `compare` request. The key and the version are views into the message. */
export interface Comparison {
  readonly layout: number;
  readonly place: RecordKey;
  readonly version: Buffer;
}

export function decodeComparisons(body: Buffer): readonly Comparison[] {
  const reader = new ByteReader('a compare request', body);
  const comparisons: Comparison[] = [];
  while (!reader.isAtEnd) {
    const layout = reader.varint();
    const place = readBorrowedRecordKey(reader);
    comparisons.push({ layout, place, version: reader.bytes(reader.varint()) });
  }
  return comparisons;
}

/** Record states up to this size serve as their own digest. Longer ones are hashed. */
const plainVersionBytesMax = 64;

/** Returns a digest that is equal for two replicas exactly when they hold the same state. */
export function versionOf(record: Record, hash: (bytes: Buffer) => Buffer): Buffer {
  return versionOfState(encodeCausalState(record), hash);
}

/** Like `recordDigest`, for a `state` already computed by `encodeCausalState`. */
export function versionOfState(state: Buffer, hash: (bytes: Buffer) => Buffer): Buffer {
  return state.length <= plainVersionBytesMax ? state : hash(state);
}
