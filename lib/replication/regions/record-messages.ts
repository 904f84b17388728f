/**
 * The messages that carry and compare records between regions. A gateway splits each by slot, and passes
 * the parts on to their coordinators in the same format.
 *
 *   records       length-prefixed metadata | transaction -> empty
 *   offer         transaction, whose records have no values -> u8 per record: 1 if it is needed
 *   compareSlots  (varint slot | hash)* -> (varint slot | 16 leaf hashes)*, for those that differ
 *   compareRange  length-prefixed first key | length-prefixed end | hash -> u8: 1 if it is the same
 *
 * A transaction is in the format of commit-messages.ts. `metadata` is another one, or empty.
 */

import { ByteReader, CodecError } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { emptyBytes } from '../../base/bytes.ts';
import type { Hash64 } from '../../base/keyed-hash.ts';
import { noop } from '../../base/maybe-promise.ts';
import { readWhole } from '../../cluster/regions/region-codec.ts';
import { slotCount } from '../../model/ring/slots.ts';
import type { KeyRange } from '../../storage/engine/storage.ts';
import type { FlushTimestamps } from '../../storage/records/flush-timestamps.ts';
import { readRecordKey } from '../../storage/records/record-key.ts';
import { readHash64, writeHash64 } from '../antientropy/sync-messages.ts';
import {
  type CommittedRecord,
  decodeCommits,
  encodeCommit,
  type OutgoingRecord,
} from '../replicator/commit-messages.ts';

export interface RecordBatch<T = OutgoingRecord> {
  /** The metadata of the collections whose elements are among `records` (rule: elements with metadata). */
  readonly metadata: readonly T[];
  readonly records: readonly T[];
}

/** The hash of a slot, or those of its leaves. */
export interface SlotSummary {
  readonly slot: number;
  readonly hashes: readonly Hash64[];
}

export interface RangeHash extends KeyRange {
  readonly slot: number;
  readonly hash: Hash64;
}

type Flushed = Pick<FlushTimestamps, 'of'>;

export const plainHeader = { layout: 0, leaseId: 0, pop: undefined, reportsUnseen: false } as const;

export function encodeRecords(records: readonly OutgoingRecord[], flushed: Flushed): Buffer {
  return records.length === 0 ? emptyBytes : encodeCommit(plainHeader, records, flushed);
}

/** The records are views of `body`. */
export function decodeRecords(body: Buffer, heartbeat = noop): readonly CommittedRecord[] {
  const [only, ...others] = decodeCommits(body, heartbeat);
  if (others.length > 0) throw new CodecError('a batch of records has several transactions');
  return only?.records ?? [];
}

export function encodeBatch({ metadata, records }: RecordBatch, flushed: Flushed): Buffer {
  const [first, second] = [encodeRecords(metadata, flushed), encodeRecords(records, flushed)];
  const writer = new ByteWriter(8 + first.length + second.length);
  return writer.lengthPrefixed(first).bytes(second).finish();
}

export function decodeBatch(body: Buffer): RecordBatch<CommittedRecord> {
  const reader = new ByteReader('a batch of records', body);
  const metadata = decodeRecords(reader.bytes(reader.varint()));
  return { metadata, records: decodeRecords(reader.rest()) };
}

export function encodeSlotSummaries(summaries: readonly SlotSummary[]): Buffer {
  const writer = new ByteWriter(64 + 10 * summaries.length);
  for (const { slot, hashes } of summaries) {
    writer.varint(slot);
    for (const hash of hashes) writeHash64(writer, hash);
  }
  return writer.finish();
}

export function decodeSlotSummaries(body: Buffer, hashesPerSlot: number): readonly SlotSummary[] {
  const reader = new ByteReader('a list of slot hashes', body);
  const summaries: SlotSummary[] = [];
  while (!reader.isAtEnd) {
    const slot = reader.varint();
    if (slot >= slotCount) throw reader.error('has an invalid slot number');
    summaries.push({
      slot,
      hashes: Array.from({ length: hashesPerSlot }, () => readHash64(reader)),
    });
  }
  return summaries;
}

export function encodeRangeHash({ from, to, hash }: Omit<RangeHash, 'slot'>): Buffer {
  const writer = new ByteWriter(32 + from.length + to.length).lengthPrefixed(from);
  return writeHash64(writer.lengthPrefixed(to), hash).finish();
}

export function decodeRangeHash(body: Buffer): RangeHash {
  return readWhole('a range hash', body, (reader) => {
    const { slot, storageKey: from } = readRecordKey(reader);
    return { slot, from, to: reader.copy(reader.varint()), hash: readHash64(reader) };
  });
}
