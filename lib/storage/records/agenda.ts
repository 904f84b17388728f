/** The agenda row of a record (storage/engine/keys.ts) says when to check the record again. */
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

/** undefined if the record need not be checked again. */
export function agendaKeyOf(key: Buffer, { standing, agendaAtMs }: Noted): Buffer | undefined {
  const agenda = agendas[standing];
  return agenda && agendaAtMs !== 0 ? agendaKey(agenda, agendaAtMs, key) : undefined;
}

/**
 * The bookkeeping of a record that replaces another one. If the new value expires later than the
 * old one, the agenda keeps the old time, and the sweeper then sets the next one. So a key whose
 * expiry is refreshed with every write does not need a new agenda row each time.
 */
export function notedOver(before: Noted | undefined, next: Noted): Noted {
  const bothExpire = before?.standing === 'expiring' && next.standing === 'expiring';
  return bothExpire && before.agendaAtMs <= next.agendaAtMs ? before : next;
}

/** Adds the changes of the agenda when one row replaces another. */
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
