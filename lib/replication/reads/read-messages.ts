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
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { pooledCopy } from '../../base/bytes.ts';
import { addRecord } from '../../model/causal/message-codec.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord, encodeCausalState, recordBytes } from '../../model/causal/record-codec.ts';
import { type RecordKey, readBorrowedRecordKey } from '../../storage/records/record-key.ts';
import {
  decodeKeyHeader,
  type KeyMessageHeader,
  startKeyMessage,
} from '../messaging/message-header.ts';

/**
 * Selects what a replica returns for a read.
 *
 *   record   the record, unless it is large
 *   version  only the version
 *   compare  the record, but only if its version differs from the given one
 *   whole    the record, regardless of its size
 *   intact   like `whole`, but only from an owner that has lost no records
 */
const readModes = { record: 0, version: 1, compare: 2, whole: 3, intact: 4 } as const;
export type ReadMode = keyof typeof readModes;
/** Read modes indexed by wire code. */
const modes = Object.keys(readModes) as readonly ReadMode[];
/** Added to the mode. */
const skipsProposalsFlag = 0x80;

export interface ReadRequest extends KeyMessageHeader {
  readonly mode: ReadMode;
  /** True if the read does not wait for open proposals. Version 0.3.0 does not know this flag. */
  readonly skipsProposals: boolean;
  /** Copied out of the message, so it may be retained. */
  readonly version: Buffer;
}

export function encodeReadRequest(
  header: KeyMessageHeader,
  mode: ReadMode,
  version: Buffer,
  skipsProposals = false,
): Buffer {
  const code = readModes[mode] | (skipsProposals ? skipsProposalsFlag : 0);
  return startKeyMessage(header, version.length).byte(code).bytes(version).finish();
}

export function decodeReadRequest(body: Buffer): ReadRequest {
  const reader = new ByteReader('a read request', body);
  const { layout, flushTimestamp, recordKey } = decodeKeyHeader(reader);
  const code = reader.byte();
  const mode = modes[code & ~skipsProposalsFlag];
  const skipsProposals = (code & skipsProposalsFlag) !== 0;
  if (mode === undefined) throw reader.error(`has the unknown mode ${code}`);
  return {
    layout,
    flushTimestamp,
    recordKey,
    mode,
    skipsProposals,
    version: pooledCopy(reader.rest()),
  };
}

/**
 * `nothing` comes from a non-owner that has no hint for the key, or that is not intact.
 * `large` means that the record
 * would take long to send, so it must be requested again with a longer deadline.
 */
export type ReadResponse =
  | { readonly kind: 'nothing' }
  | { readonly kind: 'same' }
  | { readonly kind: 'version'; readonly version: Buffer }
  | { readonly kind: 'large'; readonly version: Buffer; readonly recordBytes: number }
  | { readonly kind: 'record'; readonly record: Record };

const nothing: Buffer = Buffer.of(0);
const same: Buffer = Buffer.of(1);
const sameResponse: ReadResponse = { kind: 'same' };

export function encodeReadResponse(response: ReadResponse): Buffer {
  switch (response.kind) {
    case 'nothing':
      return nothing;
    case 'same':
      return same;
    case 'version':
      return new ByteWriter(1 + response.version.length).byte(2).bytes(response.version).finish();
    case 'record':
      return addRecord(
        new ByteWriter(1 + recordBytes(response.record)).byte(3),
        response.record,
      ).finish();
    case 'large':
      return new ByteWriter(16 + response.version.length)
        .byte(4)
        .varint(response.recordBytes)
        .bytes(response.version)
        .finish();
  }
}

/** The result does not reference `body`. */
export function decodeReadResponse(body: Buffer): ReadResponse {
  if (body.length === 1 && body[0] === same[0]) return sameResponse;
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
export const compareStatus = {
  /** The member cannot answer immediately, so a full read is needed. */
  unknown: 0,
  same: 1,
  /** The versions differ, and the member's record follows. */
  different: 2,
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
export function writeDifferingRecord(body: ByteWriter, record: Record): void {
  addRecord(body.varint(recordBytes(record)), record);
}

/** One entry of a `compare` request. The key and the version are views into the message. */
export interface DigestComparison {
  readonly layout: number;
  readonly recordKey: RecordKey;
  readonly version: Buffer;
}

export function decodeComparisons(body: Buffer): readonly DigestComparison[] {
  const reader = new ByteReader('a compare request', body);
  const comparisons: DigestComparison[] = [];
  while (!reader.isAtEnd) {
    const layout = reader.varint();
    const recordKey = readBorrowedRecordKey(reader);
    comparisons.push({ layout, recordKey, version: reader.bytes(reader.varint()) });
  }
  return comparisons;
}

/** Record states up to this size serve as their own digest. Longer ones are hashed. */
const maxPlainVersionBytes = 64;

/** Returns a digest that is equal for two replicas exactly when they hold the same state. */
export function recordDigest(record: Record, hash: (bytes: Buffer) => Buffer): Buffer {
  return stateDigest(encodeCausalState(record), hash);
}

/** Like `recordDigest`, for a `state` already computed by `encodeCausalState`. */
export function stateDigest(state: Buffer, hash: (bytes: Buffer) => Buffer): Buffer {
  return state.length <= maxPlainVersionBytes ? state : hash(state);
}
