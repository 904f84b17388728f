/**
 * Pages through the records of a slot range, in key order and across all databases, for transfer to
 * other owners. Only committed records are included, so callers that must not miss in-flight writes
 * wait for them first. Paging is stateless; concurrent changes reach the other owners through
 * normal replication.
 *
 * Corrupt rows are listed separately, since another owner has a copy.
 */
import type { Record } from '../../model/causal/record.ts';
import { withoutFlushed } from '../../model/causal/visibility.ts';
import { keySuccessor, slotRange } from '../engine/keys.ts';
import type { KeyRange } from '../engine/storage.ts';
import type { Store } from '../engine/store.ts';
import { parseRecordKey, type RecordKey } from '../records/record-key.ts';
import { readRecord } from '../records/stored-record.ts';
import type { Replica } from './replica.ts';

export interface SlotInterval {
  readonly from: number;
  /** Exclusive. */
  readonly to: number;
}

export interface PageLimits {
  /** Maximum total size of the rows in a page. A larger row gets a page to itself. */
  readonly bytes: number;
  readonly rows: number;
}

export interface PagedRecord {
  readonly recordKey: RecordKey;
  /** The record without flushed siblings; empty if a flush has hidden all of it. */
  readonly record: Record;
  /** The stored bytes, for comparison by `RecordMaintenance.dropIfUnchanged`. */
  readonly row: Buffer;
}

export interface RecordPage {
  readonly records: readonly PagedRecord[];
  /** Keys of the corrupt rows in this page. */
  readonly corrupt: readonly RecordKey[];
  /** The storage key after which to continue; undefined at the end. */
  readonly next: Buffer | undefined;
}

/** How many rows are read at once. */
const fetchRows = 64;

export class RecordPages {
  readonly #replica: Replica;
  readonly #store: Store;

  constructor(replica: Replica, store: Store) {
    this.#replica = replica;
    this.#store = store;
  }

  /**
   * Returns the records after storage key `from`, or the first page if it is undefined. The caller
   * owns the buffers.
   */
  async page(
    from: Buffer | undefined,
    slots: SlotInterval,
    limits: PageLimits,
  ): Promise<RecordPage> {
    const cursor = this.#store.cursor(rangeAfter(from, slots));
    const records: PagedRecord[] = [];
    const corrupt: RecordKey[] = [];
    let bytes = 0;
    let rows = 0;
    let last: Buffer | undefined;
    try {
      while (rows < limits.rows) {
        const chunk = await cursor.next(Math.min(fetchRows, limits.rows - rows));
        if (chunk.length === 0) return { records, corrupt, next: undefined };
        rows += chunk.length;
        for (const { key, value } of chunk) {
          if (last !== undefined && bytes + value.length > limits.bytes) {
            return { records, corrupt, next: last };
          }
          last = key;
          bytes += value.length;
          if (this.#store.verify(key, value)) records.push(this.#recordOf(key, value));
          else corrupt.push(parseRecordKey(key));
        }
      }
      return { records, corrupt, next: last };
    } finally {
      await cursor.close();
    }
  }

  #recordOf(key: Buffer, row: Buffer): PagedRecord {
    const recordKey = parseRecordKey(key);
    const record = readRecord(row);
    return {
      recordKey,
      record: withoutFlushed(record, this.#replica.flushed.of(recordKey.db)),
      row,
    };
  }
}

function rangeAfter(from: Buffer | undefined, { from: first, to }: SlotInterval): KeyRange {
  const range = slotRange(first, to);
  if (from === undefined || from.compare(range.from) < 0) return range;
  return { ...range, from: keySuccessor(from) };
}
