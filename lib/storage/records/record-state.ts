/**
 * Record states, which determine how a record is counted and when it is cleaned up. Every row
 * stores its state (stored-record.ts).
 */

import { mergeCounterSiblings } from '../../model/causal/counter-merge.ts';
import { type Record, siblingKind } from '../../model/causal/record.ts';
import { liveSiblings, winningSibling } from '../../model/causal/visibility.ts';
import { hasProvisional } from './provisional-mark.ts';

/** These codes are stored on disk. Add new ones, but never change existing ones. */
export const recordStateCodes = {
  /** The visible value has no TTL. */
  live: 0,
  /** The visible value has a TTL and lives at least until `dueAtMs`. */
  expiring: 1,
  /** No sibling is live and at least one has expired, the last at `dueAtMs`. */
  expired: 2,
  /** The record has had no live or expired values since `dueAtMs`. */
  deleted: 3,
  /**
   * A tombstone or expired value wins over a sibling that is live until `dueAtMs` (0 means
   * forever). Also an element of an expired collection (expired-elements.ts).
   */
  shadowed: 4,
  /** A hint that counted toward W, so an acknowledged write depends on it. */
  'load-bearing': 5,
  /**
   * A best-effort hint that did not count toward W. For all hints, `dueAtMs` is the creation time.
   */
  courtesy: 6,
  /** A hint of a sloppy write. It counts toward W, but may lack part of the value and so never toward R. */
  partial: 7,
  /** A collection whose type and expiry await resolution (provisional-metadata.ts). */
  provisional: 8,
} as const;
export type RecordState = keyof typeof recordStateCodes;
export type HintKind = Extract<RecordState, 'load-bearing' | 'courtesy' | 'partial'>;

/** A record's state and the time of its next cleanup check. */
export interface RecordStatus {
  readonly state: RecordState;
  /**
   * Wall-clock time of the record's cleanup index entry, or 0 if it has none. Hints are never
   * indexed.
   */
  readonly dueAtMs: number;
}

const live: RecordStatus = { state: 'live', dueAtMs: 0 };

/** Returns the status of a live value that expires at `expireAtMs` (0 means never). */
export function liveRecordStatus(expireAtMs: number): RecordStatus {
  return expireAtMs === 0 ? live : { state: 'expiring', dueAtMs: expireAtMs };
}

/** Whether the record has no live value left. */
export function isDeadState(state: RecordState): boolean {
  return state === 'deleted' || state === 'expired';
}

/** Leaves time for the record to be committed before the sweeper reaches its index entry. */
const resolutionDelayMs = 200;

/** `nowMs` decides expiry. It differs from `wallMs` only while expiry is frozen. */
export function computeRecordStatus(
  record: Record,
  nowMs: number,
  wallMs: number = nowMs,
): RecordStatus {
  if (hasProvisional(record)) return { state: 'provisional', dueAtMs: nowMs + resolutionDelayMs };
  const first = winningSibling(record.siblings);
  if (first !== undefined && first.kind !== siblingKind.tombstone) {
    const { expireAtMs } = first;
    if (expireAtMs === 0 || expireAtMs > nowMs) return liveRecordStatus(expireAtMs);
  }
  const alive = liveSiblings(record, nowMs);
  if (alive.length > 0) {
    const neverExpires = alive.some((sibling) => sibling.expireAtMs === 0);
    const lastAtMs = Math.max(...alive.map((sibling) => sibling.expireAtMs));
    return { state: 'shadowed', dueAtMs: neverExpires ? 0 : lastAtMs };
  }
  const values = mergeCounterSiblings(record.siblings).filter(
    ({ kind }) => kind !== siblingKind.tombstone,
  );
  return values.length > 0
    ? {
        state: 'expired',
        dueAtMs: Math.max(...values.map((sibling) => sibling.expireAtMs)),
      }
    : { state: 'deleted', dueAtMs: wallMs };
}
