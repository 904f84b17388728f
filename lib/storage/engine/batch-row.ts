/**
 * Every write batch includes a batch row with its sequence number and the expected row count and
 * XOR hash of the whole store. A lost batch leaves a gap in the sequence; a lost, resurrected or
 * altered record no longer matches the count and hash. The row is committed atomically with its
 * batch, so it costs no extra write.
 *
 *   number u48 | first u48 | count u48 | low i32 | high i32 | ceiling 7
 *   | counters u16 | n x (index u16, value i48)
 *
 * Invariant: all batch rows from `first` to `number` exist.
 */
import { assert } from '../../base/assert.ts';
import {
  readTimestamp,
  timestampBytes,
  writeTimestamp,
  writeU16,
  writeU32,
  writeU48,
} from '../../base/bytes.ts';
import { StoreError } from '../../base/errors.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { buildChecksummedRow, type Crc32, isRowIntact, rowBodyEnd, rowBodyStart } from './row.ts';
import type { RowChange } from './storage.ts';

/**
 * Number of batch rows to retain. This covers LevelDB's two logs at 8 MB each, given batches of at
 * least 128 bytes. Larger logs are flushed before they have too many batches.
 */
export const maxBatchRows = 131072;

export interface BatchRow {
  readonly number: number;
  /** Number of the oldest batch whose batch row must still exist. */
  readonly first: number;
  /** Count and XOR hash (`low`, `high`) of all data and hint rows. */
  readonly count: number;
  readonly low: number;
  readonly high: number;
  /** Upper bound on the timestamps in this and all earlier batches. It is synced ahead of use. */
  readonly ceiling: Timestamp;
  readonly counters: ReadonlyMap<number, number>;
}

export interface StoreChange extends RowChange {
  /** For data and hint rows: the checksummed row being replaced, as a borrowed buffer. */
  readonly previous: Buffer | undefined;
}

/**
 * An update to a persistent counter in the batch row, such as the number of live keys in a
 * database. The store does not interpret counters.
 */
export type CounterChange =
  | { readonly index: number; readonly add: number }
  | { readonly index: number; readonly reset: true };

export interface RowTotals {
  readonly count: number;
  readonly low: number;
  readonly high: number;
}

export const emptyTotals: RowTotals = { count: 0, low: 0, high: 0 };

export const initialBatchRow: BatchRow = {
  ...emptyTotals,
  number: 0,
  first: 1,
  ceiling: 0,
  counters: new Map(),
};

export function applyCounterChange(counters: Map<number, number>, change: CounterChange): void {
  const value = 'reset' in change ? 0 : (counters.get(change.index) ?? 0) + change.add;
  if (value === 0) counters.delete(change.index);
  else counters.set(change.index, value);
}

/** Returns `found` minus `expected`: the correction to apply to the running totals. */
export function subtractTotals(found: RowTotals, expected: RowTotals): RowTotals {
  return {
    count: found.count - expected.count,
    low: found.low ^ expected.low,
    high: found.high ^ expected.high,
  };
}

export function areTotalsZero(sums: RowTotals): boolean {
  return sums.count === 0 && sums.low === 0 && sums.high === 0;
}

const fixedBytes = 3 * 6 + 2 * 4 + timestampBytes + 2;
const counterBytes = 2 + 6;

export function encodeBatchRow(key: Buffer, row: BatchRow, crc32: Crc32): Buffer {
  assert(
    row.first >= 1 && row.first <= row.number,
    'the first retained batch must be between 1 and the current batch',
  );
  const bytes = fixedBytes + row.counters.size * counterBytes;
  return buildChecksummedRow(key, bytes, (target, offset) => writeBody(target, offset, row), crc32);
}

function writeBody(target: Buffer, offset: number, row: BatchRow): void {
  let at = writeU48(target, row.number, offset);
  at = writeU48(target, row.first, at);
  at = writeU48(target, row.count, at);
  at = writeU32(target, row.low, at);
  at = writeU32(target, row.high, at);
  at = writeTimestamp(target, row.ceiling, at);
  at = writeU16(target, row.counters.size, at);
  for (const [index, value] of row.counters) {
    at = writeU16(target, index, at);
    at = writeU48(target, value, at);
  }
}

/** Returns undefined if the row fails its checksum. */
export function decodeBatchRow(key: Buffer, row: Buffer, crc32: Crc32): BatchRow | undefined {
  if (!isRowIntact(key, row, crc32)) return undefined;
  const size = row.readUInt16BE(rowBodyStart + fixedBytes - 2);
  if (rowBodyEnd(row) !== rowBodyStart + fixedBytes + size * counterBytes) {
    throw new StoreError('format', 'unexpected batch row length');
  }
  const counters = new Map<number, number>();
  for (let at = rowBodyStart + fixedBytes; at < rowBodyEnd(row); at += counterBytes) {
    counters.set(row.readUInt16BE(at), row.readIntBE(at + 2, 6));
  }
  return {
    number: row.readUIntBE(rowBodyStart, 6),
    first: row.readUIntBE(rowBodyStart + 6, 6),
    count: row.readIntBE(rowBodyStart + 12, 6),
    low: row.readInt32BE(rowBodyStart + 18),
    high: row.readInt32BE(rowBodyStart + 22),
    ceiling: readTimestamp(row, rowBodyStart + 26),
    counters,
  };
}
