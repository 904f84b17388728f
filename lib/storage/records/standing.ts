/** How a record counts. Every row says it by itself (stored-record.ts). */
import { type Record, siblingKind } from '../../model/causal/record.ts';
import { liveSiblings, winner } from '../../model/causal/visible.ts';

/** As they are stored: append only. */
export const standingCodes = {
  /** A reader sees a value that never expires. */
  live: 0,
  /** A reader sees a value, at least until `agendaAtMs`. */
  expiring: 1,
  /** Nothing lives, at least one value has expired; the last one at `agendaAtMs`. */
  expired: 2,
  /** Nothing lives, and nothing has expired; so since `agendaAtMs`. */
  deleted: 3,
  /** A tombstone or an expired value wins over a live one, until `agendaAtMs` (0: for ever). */
  shadowed: 4,
  /** A hint that counted toward W, so it is one of the copies that the client was promised. */
  'load-bearing': 5,
  /** A hint beyond W. Hints have been kept since `agendaAtMs`. */
  courtesy: 6,
} as const;
export type Standing = keyof typeof standingCodes;
export type HintKind = Extract<Standing, 'load-bearing' | 'courtesy'>;

/** How a record counts, and when to look at it again. */
export interface Noted {
  readonly standing: Standing;
  /** Wall clock, ms; 0 = no agenda row. Hints never have one. */
  readonly agendaAtMs: number;
}

const live: Noted = { standing: 'live', agendaAtMs: 0 };

/** The bookkeeping of a live value that expires then; 0: never. */
export function liveUntil(expireAtMs: number): Noted {
  return expireAtMs === 0 ? live : { standing: 'expiring', agendaAtMs: expireAtMs };
}

/** Whether the record has no live value left. */
export function isOver(standing: Standing): boolean {
  return standing === 'deleted' || standing === 'expired';
}

export function standingOf(record: Record, nowMs: number): Noted {
  const first = winner(record.siblings);
  if (first !== undefined && first.kind !== siblingKind.tombstone) {
    const { expireAtMs } = first;
    if (expireAtMs === 0 || expireAtMs > nowMs) return liveUntil(expireAtMs);
  }
  const alive = liveSiblings(record, nowMs);
  if (alive.length > 0) {
    const forEver = alive.some((sibling) => sibling.expireAtMs === 0);
    const lastAtMs = Math.max(...alive.map((sibling) => sibling.expireAtMs));
    return { standing: 'shadowed', agendaAtMs: forEver ? 0 : lastAtMs };
  }
  const values = record.siblings.filter(({ kind }) => kind !== siblingKind.tombstone);
  return values.length > 0
    ? {
        standing: 'expired',
        agendaAtMs: Math.max(...values.map((sibling) => sibling.expireAtMs)),
      }
    : { standing: 'deleted', agendaAtMs: nowMs };
}
