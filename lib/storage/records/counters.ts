/**
 * Counters persisted with every batch (storage/engine/store.ts) so that DBSIZE never needs a scan:
 * live keys, their size and keys with a TTL per database, dead records awaiting purge, and hints. Counter
 * indexes are stored on disk and must never change.
 */

import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { peekWinner, type WinnerView } from '../../model/causal/record-codec.ts';
import type { AddToCounter } from '../engine/background-scan.ts';
import type { CounterChange } from '../engine/batch-row.ts';
import type { RecordState } from './record-state.ts';
import { readRecordStatus, recordStart } from './stored-record.ts';

export const deletedRecordsCounter = 1024;
export const expiredRecordsCounter = 1025;
export const hintsCounter = 1026;
export const quorumHintsCounter = 1027;
/** Total size of all hints, including their keys. */
export const hintBytesCounter = 1028;

export const liveKeysCounter = (db: number): number => db * 2;
export const expiringKeysCounter = (db: number): number => db * 2 + 1;
/** The size of the live rows of keys and elements, including their storage keys. */
export const liveBytesCounter = (db: number): number => 2048 + db;

export function isLiveState(state: RecordState | undefined): boolean {
  return state === 'live' || state === 'expiring' || state === 'provisional';
}

/** Returns what a row in this state adds to `liveBytesCounter`. */
export function liveBytesOf(
  key: Buffer,
  row: Buffer | undefined,
  state: RecordState | undefined,
): number {
  return row !== undefined && isLiveState(state) ? key.length + row.length : 0;
}

/**
 * Returns the counters that a record in this state increments. Shadowed and flushed (undefined)
 * records increment none.
 */
export function countersForState(db: number, state: RecordState | undefined): readonly number[] {
  switch (state) {
    case 'live':
    case 'provisional':
      return [liveKeysCounter(db)];
    case 'expiring':
      return [liveKeysCounter(db), expiringKeysCounter(db)];
    case 'expired':
      return [expiredRecordsCounter];
    case 'deleted':
      return [deletedRecordsCounter];
    default:
      return [];
  }
}

/** Returns the state in which a row is counted, or undefined if the flush timestamp hides it. */
export function countedRecordState(
  row: Buffer,
  flushTimestamp: Timestamp,
  view: WinnerView,
): RecordState | undefined {
  const { state } = readRecordStatus(row);
  if (flushTimestamp === 0 || state === 'deleted' || state === 'expired') return state;
  const { order } = peekWinner(row, recordStart(row), view);
  return order > flushTimestamp ? state : undefined;
}

/** Elements do not count as keys, so only dead elements awaiting purge are counted. */
export function countedElementState(state: RecordState | undefined): RecordState | undefined {
  return state === 'deleted' || state === 'expired' ? state : undefined;
}

const none: readonly CounterChange[] = [];

export function counterChanges(
  db: number,
  before: RecordState | undefined,
  after: RecordState | undefined,
  addedBytes: number,
): readonly CounterChange[] {
  const size = addedBytes === 0 ? none : [{ index: liveBytesCounter(db), add: addedBytes }];
  if (before === after) return size;
  return size.concat(
    countersForState(db, before).map((index) => ({ index, add: -1 })),
    countersForState(db, after).map((index) => ({ index, add: 1 })),
  );
}

/** Adds a hint to all applicable hint counters. */
export function countHint(key: Buffer, row: Buffer, count: AddToCounter): void {
  countHintRow(key, row, count);
  if (readRecordStatus(row).state !== 'courtesy') count(quorumHintsCounter, 1);
}

/**
 * Adds a hint to the count and size counters. This does not decode the row, so it works for corrupt
 * hints.
 */
export function countHintRow(key: Buffer, row: Buffer, count: AddToCounter): void {
  count(hintsCounter, 1);
  count(hintBytesCounter, hintBytes(key, row));
}

export function hintBytes(key: Buffer, row: Buffer): number {
  return key.length + row.length;
}
