/**
 * Counters persisted with every batch (storage/engine/store.ts) so that DBSIZE never needs a scan:
 * live keys and keys with a TTL per database, dead records awaiting purge, and hints. Counter
 * indexes are stored on disk and must never change.
 */
import { peekWinner, type WinnerView } from '../../model/causal/record-codec.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { Count } from '../engine/background-scan.ts';
import type { TallyChange } from '../engine/batch-row.ts';
import type { Standing } from './standing.ts';
import { readStanding, recordStart } from './stored-record.ts';

export const tallyDeleted = 1024;
export const tallyExpired = 1025;
export const tallyHints = 1026;
export const tallyLoadBearing = 1027;
/** Total size of all hints, including their keys. */
export const tallyHintBytes = 1028;

export const tallyLive = (db: number): number => db * 2;
export const tallyExpiring = (db: number): number => db * 2 + 1;

/**
 * Returns the counters that a record in this state increments. Shadowed and flushed (undefined)
 * records increment none.
 */
export function tallied(db: number, standing: Standing | undefined): readonly number[] {
  switch (standing) {
    case 'live':
      return [tallyLive(db)];
    case 'expiring':
      return [tallyLive(db), tallyExpiring(db)];
    case 'expired':
      return [tallyExpired];
    case 'deleted':
      return [tallyDeleted];
    default:
      return [];
  }
}

/** Returns the state in which a row is counted, or undefined if the flush timestamp hides it. */
export function countedAs(
  row: Buffer,
  flushStamp: Timestamp,
  view: WinnerView,
): Standing | undefined {
  const { standing } = readStanding(row);
  if (flushStamp === 0 || standing === 'deleted' || standing === 'expired') return standing;
  const { order } = peekWinner(row, recordStart(row), view);
  return order > flushStamp ? standing : undefined;
}

/** Elements do not count as keys, so only dead elements awaiting purge are counted. */
export function ofElement(standing: Standing | undefined): Standing | undefined {
  return standing === 'deleted' || standing === 'expired' ? standing : undefined;
}

const none: readonly TallyChange[] = [];

export function tallyChanges(
  db: number,
  before: Standing | undefined,
  after: Standing | undefined,
): readonly TallyChange[] {
  if (before === after) return none;
  return [
    ...tallied(db, before).map((index) => ({ index, add: -1 })),
    ...tallied(db, after).map((index) => ({ index, add: 1 })),
  ];
}

/** Adds a hint to all applicable hint counters. */
export function countHint(key: Buffer, row: Buffer, count: Count): void {
  countHintRow(key, row, count);
  if (readStanding(row).standing === 'load-bearing') count(tallyLoadBearing, 1);
}

/**
 * Adds a hint to the count and size counters. This does not decode the row, so it works for corrupt
 * hints.
 */
export function countHintRow(key: Buffer, row: Buffer, count: Count): void {
  count(tallyHints, 1);
  count(tallyHintBytes, hintBytes(key, row));
}

export function hintBytes(key: Buffer, row: Buffer): number {
  return key.length + row.length;
}
