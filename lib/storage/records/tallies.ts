/**
 * The running counts that travel with every batch (storage/engine/store.ts), so that DBSIZE never scans:
 * live keys and those among them with an expiry, per database, the records that only wait to be
 * reaped, and the hints. The numbers of the tallies are stored: append only.
 */
import { peekWinner, type WinnerView } from '../../model/causal/record-codec.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import type { Count } from '../engine/background-scan.ts';
import type { TallyChange } from '../engine/batch-row.ts';
import type { Standing } from './standing.ts';
import { readStanding, recordStart } from './stored-record.ts';

export const tallyDeleted = 1024;
export const tallyExpired = 1025;
export const tallyHints = 1026;
export const tallyLoadBearing = 1027;
/** The tally of bytes of hints, keys and rows. */
export const tallyHintBytes = 1028;

export const tallyLive = (db: number): number => db * 2;
export const tallyExpiring = (db: number): number => db * 2 + 1;

/** The tallies to which a record adds 1; `shadowed` and flushed records (undefined) add to none. */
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

/** How the stored row of a record counts once `flushStamp` is in force. */
export function countedAs(row: Buffer, flushStamp: Stamp, view: WinnerView): Standing | undefined {
  const { standing } = readStanding(row);
  if (flushStamp === 0 || standing === 'deleted' || standing === 'expired') return standing;
  const { order } = peekWinner(row, recordStart(row), view);
  return order > flushStamp ? standing : undefined;
}

/** An element is no key: only what waits to be forgotten counts. */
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

/** Counts a hint for the tallies. */
export function countHint(key: Buffer, row: Buffer, count: Count): void {
  countHintRow(key, row, count);
  if (readStanding(row).standing === 'load-bearing') count(tallyLoadBearing, 1);
}

/** Counts the row of a hint, corrupt or not: that it is pending, and its bytes. */
export function countHintRow(key: Buffer, row: Buffer, count: Count): void {
  count(tallyHints, 1);
  count(tallyHintBytes, hintBytes(key, row));
}

export function hintBytes(key: Buffer, row: Buffer): number {
  return key.length + row.length;
}
