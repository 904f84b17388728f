/**
 * Maintains the cleanup index (storage/engine/keys.ts), which schedules each record's next check
 * for expiry or purging.
 */

import { emptyBytes } from '../../base/bytes.ts';
import type { StoreChange } from '../engine/batch-row.ts';
import { type CleanupIndexKind, cleanupIndexKey } from '../engine/keys.ts';
import type { RecordState, RecordStatus } from './record-state.ts';

const indexByState: { readonly [Name in RecordState]: CleanupIndexKind | undefined } = {
  live: undefined,
  expiring: 'expires',
  expired: 'expired',
  deleted: 'deleted',
  shadowed: 'expires',
  'load-bearing': undefined,
  courtesy: undefined,
  partial: undefined,
  provisional: 'expires',
};

/** Returns the key of the record's cleanup index entry, or undefined if it needs none. */
export function cleanupKeyForRecord(
  key: Buffer,
  { state, dueAtMs }: RecordStatus,
): Buffer | undefined {
  const index = indexByState[state];
  return index && dueAtMs !== 0 ? cleanupIndexKey(index, dueAtMs, key) : undefined;
}

/**
 * Returns the status to store when a record is overwritten. If the write only extends the TTL, the
 * earlier cleanup time is kept and the sweeper reschedules it when it comes due. This avoids an
 * index update for every TTL refresh.
 */
export function statusAfterOverwrite(
  before: RecordStatus | undefined,
  next: RecordStatus,
): RecordStatus {
  const bothExpire = before?.state === 'expiring' && next.state === 'expiring';
  return bothExpire && before.dueAtMs <= next.dueAtMs ? before : next;
}

/** Appends the cleanup index updates for a record whose status changes from `before` to `next`. */
export function addCleanupIndexChanges(
  changes: StoreChange[],
  key: Buffer,
  before: RecordStatus | undefined,
  next: RecordStatus | undefined,
): void {
  if (before?.state === next?.state && before?.dueAtMs === next?.dueAtMs) return;
  addRow(changes, key, before, undefined);
  addRow(changes, key, next, emptyBytes);
}

function addRow(
  changes: StoreChange[],
  key: Buffer,
  status: RecordStatus | undefined,
  row: Buffer | undefined,
): void {
  const rowKey = status && cleanupKeyForRecord(key, status);
  if (rowKey !== undefined) changes.push({ key: rowKey, row, previous: undefined });
}
