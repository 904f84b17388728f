/**
 * Wire format of the transactions that one node replicates to another in a tick.
 *
 *   message      transaction*
 *   transaction  u8 flags | varint layout | lease id u48, if flagged | pop, if flagged
 *                | varint record count | record*
 *   pop          pop id u48 | length-prefixed elements (pop-messages.ts)
 *   record       flush timestamp (7) | length-prefixed storage key | length-prefixed record
 *   response     u8 `commitStatus` for each transaction
 */

import { appendItem } from '../../base/arrays.ts';
import { ByteReader } from '../../base/byte-reader.ts';
import { ByteWriter } from '../../base/byte-writer.ts';
import { pooledCopy, view } from '../../base/bytes.ts';
import { heartbeatMinItems } from '../../base/heartbeat-thresholds.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { slotOfKey } from '../../storage/engine/keys.ts';
import type { FlushTimestamps } from '../../storage/records/flush-timestamps.ts';
import {
  type RecordKey,
  shareParentKey,
  validateRecordKey,
} from '../../storage/records/record-key.ts';
import { encodedRecordInRow } from '../../storage/records/stored-record.ts';
import type { StagedRow } from '../../storage/replica/record-store.ts';
import type { PopEntry } from '../pops/pop-messages.ts';
import { encodePop, readPop } from '../pops/pop-messages.ts';

const commitFlags = { hasLease: 1, hasPop: 2, reportsUnseen: 4, isSynced: 8 } as const;

export const commitStatus = {
  stored: 0,
  /** Stored, but the receiver has a winning sibling that a record has not seen. */
  unseen: 1,
  refused: 2,
  /** Refused, because the receiver has a newer layout. */
  staleLayout: 3,
} as const;

export interface CommitHeader {
  readonly layout: number;
  /** 0 if the sender coordinates all the keys. */
  readonly leaseId: number;
  readonly pop: PopEntry | undefined;
  readonly reportsUnseen: boolean;
  /** Delays the response until the records are on disk. Version 0.3.0 ignores this. */
  readonly isSynced?: boolean;
}

/** A record to send: a row as it is stored, or an encoded record. */
export type OutgoingRecord =
  Pick<StagedRow, 'recordKey' | 'row'> | Pick<CommittedRecord, 'recordKey' | 'bytes'>;

export function bytesOf(record: OutgoingRecord): Buffer {
  return 'row' in record ? encodedRecordInRow(record.row) : record.bytes;
}

export class CommittedRecord {
  readonly flushTimestamp: Timestamp;
  readonly recordKey: RecordKey;
  readonly #message: Buffer;
  readonly #start: number;
  readonly #end: number;

  constructor(
    flushTimestamp: Timestamp,
    recordKey: RecordKey,
    message: Buffer,
    start: number,
    end: number,
  ) {
    this.flushTimestamp = flushTimestamp;
    this.recordKey = recordKey;
    this.#message = message;
    this.#start = start;
    this.#end = end;
  }

  /**
   * The encoded record, as a view of the message. It is created on demand, because the garbage
   * collector would have to copy the views of a large transaction.
   */
  get bytes(): Buffer {
    return view(this.#message, this.#start, this.#end);
  }
}

export interface CommittedTransaction extends CommitHeader {
  readonly records: readonly CommittedRecord[];
}

const headerBytes = 16;

/** Copies the encoded records out of their rows. */
export function encodeCommit(
  header: CommitHeader,
  rows: readonly OutgoingRecord[],
  flushed: Pick<FlushTimestamps, 'of'>,
  heartbeat: () => void = noop,
): Buffer {
  let capacity = headerBytes;
  for (const record of rows)
    capacity +=
      record.recordKey.storageKey.length + ('row' in record ? record.row : record.bytes).length;
  return writeCommit(new ByteWriter(capacity), header, rows, flushed, heartbeat).finish();
}

export function writeCommit(
  writer: ByteWriter,
  { layout, leaseId, pop, reportsUnseen, isSynced }: CommitHeader,
  rows: readonly OutgoingRecord[],
  flushed: Pick<FlushTimestamps, 'of'>,
  heartbeat: () => void,
): ByteWriter {
  const flags =
    (leaseId === 0 ? 0 : commitFlags.hasLease) |
    (pop === undefined ? 0 : commitFlags.hasPop) |
    (reportsUnseen ? commitFlags.reportsUnseen : 0) |
    (isSynced ? commitFlags.isSynced : 0);
  writer.byte(flags).varint(layout);
  if (leaseId !== 0) writer.u48(leaseId);
  if (pop !== undefined) writer.bytes(encodePop(pop, heartbeat));
  writer.varint(rows.length);
  for (const record of rows) {
    const { recordKey } = record;
    if (rows.length >= heartbeatMinItems) heartbeat();
    writer.timestamp(flushed.of(recordKey.db)).lengthPrefixed(recordKey.storageKey);
    writer.lengthPrefixed(bytesOf(record));
  }
  return writer;
}

/** Omits the records of slots that are not wanted, and transactions that have no others. */
export function decodeCommits(
  body: Buffer,
  heartbeat: () => void = noop,
  isWanted?: (slot: number) => boolean,
): readonly CommittedTransaction[] {
  const reader = new ByteReader('a commit', body);
  const transactions: CommittedTransaction[] = [];
  while (!reader.isAtEnd) {
    const flags = reader.byte();
    const layout = reader.varint();
    const leaseId = (flags & commitFlags.hasLease) === 0 ? 0 : reader.u48();
    const pop = (flags & commitFlags.hasPop) === 0 ? undefined : readPop(reader, heartbeat);
    const count = reader.varint();
    if (count === 0) throw reader.error('has no records');
    let records: CommittedRecord[] = [];
    for (let left = count; left > 0; left -= 1) {
      if (count >= heartbeatMinItems) heartbeat();
      const flushTimestamp = reader.timestamp();
      const keyBytes = reader.varint();
      const keyAt = reader.skip(keyBytes);
      const recordBytes = reader.varint();
      const at = reader.skip(recordBytes);
      if (isWanted?.(slotOfKey(body, keyAt)) === false) continue;
      const recordKey = validateRecordKey(reader, pooledCopy(body, keyAt, keyAt + keyBytes));
      if (recordKey.isElement) shareRecentParentKey(recordKey, records);
      const record = new CommittedRecord(flushTimestamp, recordKey, body, at, at + recordBytes);
      records = appendItem(records, record);
    }
    if (records.length === 0) continue;
    const reportsUnseen = (flags & commitFlags.reportsUnseen) !== 0;
    const isSynced = (flags & commitFlags.isSynced) !== 0;
    transactions.push({ layout, leaseId, pop, reportsUnseen, isSynced, records });
  }
  return transactions;
}

/** How many preceding records to search. Transactions often interleave writes to a few collections. */
const recentRecords = 8;

/** Reuses the parent key of a recent record in the same collection, to avoid allocating one per element. */
function shareRecentParentKey(element: RecordKey, records: readonly CommittedRecord[]): void {
  const first = Math.max(0, records.length - recentRecords);
  for (let at = records.length - 1; at >= first && element.meta === undefined; at -= 1)
    shareParentKey(element, (records[at] as CommittedRecord).recordKey);
}
