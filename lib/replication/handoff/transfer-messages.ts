/**
 * Wire format of a slot range transfer to a new owner (transfer-service.ts).
 *
 *   transfer  varint version | varint slot from | varint slot to (exclusive)
 *             | varint length | storage key to resume after (empty for the first page)
 *             | varint n | n slot hashes (8), starting at that key's slot; n may be 0
 *   page      varint n | n flush timestamps (7)
 *             | varint length | storage key to resume after (empty on the last page)
 *             | varint count | count times (varint length | storage key | varint length | record)
 *
 * Flush timestamps precede the records, so that flushed data is never resurrected.
 */

import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { Record } from '../../model/causal/record.ts';
import { decodeRecord, recordBytes, writeRecord } from '../../model/causal/record-codec.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { parseRecordKey, type RecordKey, readRecordKey } from '../../storage/records/record-key.ts';
import type { SlotInterval } from '../../storage/replica/record-pages.ts';
import { hashBytes, readHash64, writeHash64 } from '../antientropy/sync-messages.ts';

export interface TransferRequest {
  /** The version of the layout being bootstrapped. */
  readonly version: number;
  readonly slots: SlotInterval;
  /** The storage key after which to continue. */
  readonly resumeAfter: Buffer | undefined;
  /** The requester's hashes of the remaining slots. Empty if its Merkle trees are incomplete. */
  readonly hashes: readonly Hash64[];
}

export interface TransferredRecord {
  readonly recordKey: RecordKey;
  readonly record: Record;
}

export interface TransferPage {
  /** The sender's flush timestamp for each database. */
  readonly flushTimestamps: readonly Timestamp[];
  readonly next: Buffer | undefined;
  readonly records: readonly TransferredRecord[];
}

/** Returns the slot at which a transfer starts or resumes. */
export function transferStartSlot({ from }: SlotInterval, resumeAfter: Buffer | undefined): number {
  return resumeAfter === undefined ? from : Math.max(from, parseRecordKey(resumeAfter).slot);
}

export function encodeTransferRequest({
  version,
  slots,
  resumeAfter,
  hashes,
}: TransferRequest): Buffer {
  const writer = new ByteWriter(32 + (resumeAfter?.length ?? 0) + hashes.length * hashBytes)
    .varint(version)
    .varint(slots.from)
    .varint(slots.to)
    .lengthPrefixed(resumeAfter ?? emptyBytes)
    .varint(hashes.length);
  for (const hash of hashes) writeHash64(writer, hash);
  return writer.finish();
}

export function decodeTransferRequest(body: Buffer): TransferRequest {
  const reader = new ByteReader('a transfer request', body);
  const version = reader.varint();
  const slots = { from: reader.varint(), to: reader.varint() };
  if (slots.from >= slots.to || slots.to > slotCount)
    throw reader.error('has an invalid slot range');
  const resumeAfter = optionalKey(ownedCopy(reader.bytes(reader.varint())));
  const count = reader.varint();
  if (count !== 0 && count !== slots.to - transferStartSlot(slots, resumeAfter)) {
    throw reader.error('has a hash count that does not match its slot range');
  }
  reader.ensureAvailable(count * hashBytes);
  const hashes = Array.from({ length: count }, () => readHash64(reader));
  reader.expectEnd();
  return { version, slots, resumeAfter, hashes };
}

export function encodeTransferPage({ flushTimestamps, next, records }: TransferPage): Buffer {
  const bytes = records.reduce(
    (sum, { recordKey, record }) => sum + recordKey.storageKey.length + recordBytes(record) + 8,
    64 + flushTimestamps.length * 7,
  );
  const writer = new ByteWriter(bytes).varint(flushTimestamps.length);
  for (const timestamp of flushTimestamps) writer.timestamp(timestamp);
  writer.lengthPrefixed(next ?? emptyBytes).varint(records.length);
  for (const { recordKey, record } of records) {
    const length = recordBytes(record);
    writer.lengthPrefixed(recordKey.storageKey).varint(length);
    writer.fill(length, (target, at) => writeRecord(target, at, record));
  }
  return writer.finish();
}

/** Values are views of `body`. */
export function decodeTransferPage(body: Buffer): TransferPage {
  const reader = new ByteReader('a transfer page', body);
  const flushTimestamps: Timestamp[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) flushTimestamps.push(reader.timestamp());
  const next = optionalKey(reader.bytes(reader.varint()));
  const records: TransferredRecord[] = [];
  for (let left = reader.varint(); left > 0; left -= 1) {
    const recordKey = readRecordKey(reader);
    const bytes = reader.bytes(reader.varint());
    records.push({ recordKey, record: decodeRecord(bytes) });
  }
  reader.expectEnd();
  return { flushTimestamps, next, records };
}

function optionalKey(bytes: Buffer): Buffer | undefined {
  return bytes.length === 0 ? undefined : bytes;
}
