/**
 * Maintains the cleanup index (storage/engine/keys.ts), which schedules each record's next check
 * for expiry or purging.
 */
import { emptyBytes } from '../../base/bytes.ts';
import type { Change } from '../engine/batch-row.ts';
import { type Agenda, agendaKey } from '../engine/keys.ts';
import type { Noted, Standing } from './standing.ts';

const agendas: { readonly [Name in Standing]: Agenda | undefined } = {
  live: undefined,
  expiring: 'expires',
  expired: 'expired',
  deleted: 'deleted',
  shadowed: 'expires',
  'load-bearing': undefined,
  courtesy: undefined,
};

/** Returns the key of the record's cleanup index entry, or undefined if it needs none. */
export function agendaKeyOf(key: Buffer, { standing, agendaAtMs }: Noted): Buffer | undefined {
  const agenda = agendas[standing];
  return agenda && agendaAtMs !== 0 ? agendaKey(agenda, agendaAtMs, key) : undefined;
}

/**
 * Returns the status to store when a record is overwritten. If the write only extends the TTL, the
 * earlier cleanup time is kept and the sweeper reschedules it when it comes due. This avoids an
 * index update for every TTL refresh.
 */
export function notedOver(before: Noted | undefined, next: Noted): Noted {
  const bothExpire = before?.standing === 'expiring' && next.standing === 'expiring';
  return bothExpire && before.agendaAtMs <= next.agendaAtMs ? before : next;
}

/** Appends the cleanup index updates for a record whose status changes from `before` to `next`. */
export function addAgenda(
  changes: Change[],
  key: Buffer,
  before: Noted | undefined,
  next: Noted | undefined,
): void {
  if (before?.standing === next?.standing && before?.agendaAtMs === next?.agendaAtMs) return;
  addRow(changes, key, before, undefined);
  addRow(changes, key, next, emptyBytes);
}

function addRow(
  changes: Change[],
  key: Buffer,
  noted: Noted | undefined,
  row: Buffer | undefined,
): void {
  const rowKey = noted && agendaKeyOf(key, noted);
  if (rowKey !== undefined) changes.push({ key: rowKey, row, previous: undefined });
}
