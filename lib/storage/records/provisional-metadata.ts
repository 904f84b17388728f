/**
 * Pure functions that give a collection the right type and expiry after sloppy writes (rule:
 * provisional metadata).
 *
 * A node without a read quorum cannot tell whether a key exists or when it expires. It therefore
 * marks the metadata that it writes. The first transaction with a quorum then replays the expiry
 * changes of all siblings in timestamp order.
 */

import { type Timestamp, timestampFromMs } from '../../model/causal/hybrid-clock.ts';
import {
  putSibling,
  type Record,
  replaceSibling,
  type Sibling,
  siblingKind,
} from '../../model/causal/record.ts';
import {
  coversDot,
  emptyVersionVector,
  joinVectors,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import {
  isExpired,
  visibleSibling,
  winningSibling,
  withoutCollections,
} from '../../model/causal/visibility.ts';
import { activeSnapshots, encodeCollectionMeta } from './base-snapshots.ts';
import type { CurrentRecord } from './current-record.ts';
import type { ProvisionalMark } from './provisional-mark.ts';
import { hasProvisional, isProvisional, readMark, withMark } from './provisional-mark.ts';

/**
 * Returns the record with its collection marked, or undefined if it shows no collection. `before`
 * is the record on which the transaction started. Call this after the element writes, so that the
 * new dot is later than theirs.
 */
export function markProvisional(
  current: CurrentRecord,
  before: Record,
  isFallback: boolean,
): Record | undefined {
  const { nowMs, record } = current;
  const shown = visibleSibling(record, nowMs);
  if (shown?.kind !== siblingKind.collection) return undefined;
  const old = visibleSibling(before, nowMs);
  // A fallback that has handed off all elements starts a new generation, although the key lives on.
  const previous =
    old?.kind === shown.kind && (isFallback || old.order === shown.order) ? old : undefined;
  const oldExpiry = previous?.expireAtMs ?? 0;
  const expireAtMs = shown.expireAtMs || (isFallback ? oldExpiry : 0);
  const dot = current.issue(record.vv);
  const mark =
    previous === undefined
      ? markOfNewGeneration(before, nowMs)
      : (readMark(previous) ?? inheritedMark);
  const bytes = withMark(encodeCollectionMeta(typeOf(shown), activeSnapshots(record)), {
    ...mark,
    expirySince: mark.expirySince || (expireAtMs === oldExpiry ? 0 : dot.timestamp),
  });
  return replaceSibling(record, shown.dot, { ...shown, dot, expireAtMs, bytes });
}

const inheritedMark: ProvisionalMark = { isInherited: true, expirySince: 0, expiredAtMs: 0 };

/** A sloppy expiry that has passed must still reach the elements on the other nodes. */
function markOfNewGeneration({ siblings }: Record, nowMs: number): ProvisionalMark {
  const old = winningSibling(siblings);
  const expirySince = old && isExpired(old.expireAtMs, nowMs) && readMark(old)?.expirySince;
  return expirySince
    ? { isInherited: false, expirySince, expiredAtMs: old.expireAtMs }
    : { ...inheritedMark, isInherited: false };
}

/** Decides the key's final type and expiry. The record must have a provisional sibling. */
export function resolveProvisional(current: CurrentRecord): Record {
  const { elements, nowMs, record } = current;
  const { siblings } = withoutCollections(record);
  const written = withUndelivered(current);
  const outcome = replay(record, elements, nowMs);
  if (outcome === undefined) return { vv: joinVectors(record.vv, written), siblings };
  const { type, expireAtMs, isExplicit, expiredUpTo } = outcome;
  const expired = written
    .map(({ actor, timestamp }) => ({ actor, timestamp: Math.min(timestamp, expiredUpTo) }))
    .filter(({ timestamp }) => timestamp > 0);
  const vv = joinVectors(record.vv, expired);
  const dot = current.issue(record.vv);
  const bytes = encodeCollectionMeta(type, activeSnapshots({ vv, siblings: record.siblings }));
  // `stateOf` treats an order that differs from the dot as an explicit EXPIRE or PERSIST.
  const order = isExplicit ? outcome.order : dot.timestamp;
  return putSibling({ vv, siblings }, emptyVersionVector, {
    dot,
    order,
    kind: siblingKind.collection,
    expireAtMs,
    bytes,
  });
}

/** Extends `elements` to the writes that may still be in handoff, which all precede the last mark. */
function withUndelivered({ elements, nowMs, record }: CurrentRecord): VersionVector {
  const { vv, siblings } = record;
  const markedAt = Math.max(...siblings.filter(isProvisional).map(({ dot }) => dot.timestamp));
  // The writer's clock may be ahead. Cap at the current time, or future writes would be deleted.
  const upTo = Math.min(markedAt, timestampFromMs(nowMs) - 1);
  return elements
    .filter((dot) => !coversDot(vv, dot))
    .map(({ actor, timestamp }) => ({ actor, timestamp: Math.max(timestamp, upTo) }));
}

/** Like `visibleSibling`, but anticipates the resolution, for a reader without the elements. */
export function visibleOnceResolved(record: Record, nowMs: number): Sibling | undefined {
  if (!hasProvisional(record)) return visibleSibling(record, nowMs);
  const outcome = replay(record, emptyVersionVector, nowMs);
  if (outcome === undefined) return visibleSibling(withoutCollections(record), nowMs);
  const { type, expireAtMs } = outcome;
  const winner = winningSibling(record.siblings);
  if (winner === undefined || isExpired(expireAtMs, nowMs)) return undefined;
  return { ...winner, expireAtMs, bytes: encodeCollectionMeta(type, []) };
}

/** The state of the key at one point of the replay. */
interface KeyState {
  readonly type: number;
  readonly order: Timestamp;
  readonly expireAtMs: number;
  /** True if the expiry, or its absence, was set by a command such as EXPIRE or PERSIST. */
  readonly isExplicit: boolean;
  readonly writtenAt: Timestamp;
  /** Elements written up to this timestamp have expired. */
  readonly expiredUpTo: Timestamp;
}

/** Returns undefined if the key holds a string, on which the sloppy writes would have failed. */
function replay(
  { vv, siblings }: Record,
  elements: VersionVector,
  nowMs: number,
): KeyState | undefined {
  const marked = siblings.filter(isProvisional).sort((a, b) => a.dot.timestamp - b.dot.timestamp);
  const latest = marked.at(-1) as Sibling;
  const others = siblings.filter((sibling) => !isProvisional(sibling));
  const known = winningSibling(others);
  const base =
    known?.kind === siblingKind.collection
      ? known
      : marked.findLast((sibling) => readMark(sibling)?.isInherited);
  if (base === undefined && visibleSibling({ vv, siblings: others }, nowMs) !== undefined)
    return undefined;

  let state = stateOf(base ?? (marked[0] as Sibling));
  for (const sibling of marked) state = applyExpiryChanges(state, sibling);
  if (!isExpired(state.expireAtMs, nowMs)) return state;

  const expiredUpTo = Math.max(state.expiredUpTo, lastExpiredTimestamp(state, marked));
  const isRecreated = [latest.dot, ...elements].some(({ timestamp }) => timestamp > expiredUpTo);
  if (!isRecreated) return { ...state, expiredUpTo };
  const type = latest.dot.timestamp > expiredUpTo ? typeOf(latest) : state.type;
  return { ...state, type, expireAtMs: 0, isExplicit: false, expiredUpTo };
}

/**
 * A writer that knew the expiry wrote before it, even if its timestamps run ahead. But if another
 * writer went on past the expiry, covering those timestamps would delete the new key's elements.
 */
function lastExpiredTimestamp(state: KeyState, marked: readonly Sibling[]): Timestamp {
  const end = timestampFromMs(state.expireAtMs) - 1;
  const later = marked.filter(({ dot }) => dot.timestamp > end);
  if (later.some(({ expireAtMs }) => expireAtMs !== state.expireAtMs)) return end;
  return Math.max(endOf(state), ...later.map(({ dot }) => dot.timestamp));
}

function applyExpiryChanges(state: KeyState, sibling: Sibling): KeyState {
  const { expirySince, expiredAtMs } = readMark(sibling) ?? inheritedMark;
  if (expirySince === 0) return state;
  const latest = stateOf(sibling);
  if (expiredAtMs === 0) return applyExpiry(state, latest, expirySince);
  const earlier = { ...latest, expireAtMs: expiredAtMs, isExplicit: true, writtenAt: expirySince };
  const expired = applyExpiry(state, earlier, expirySince);
  return latest.isExplicit ? applyExpiry(expired, latest, sibling.order) : expired;
}

/** Merges a sloppy expiry change into `state`. `since` is when its writer first changed the expiry. */
function applyExpiry(state: KeyState, change: KeyState, since: Timestamp): KeyState {
  const next = { ...change, expiredUpTo: state.expiredUpTo };
  if (endOf(state) < since)
    return { ...next, expiredUpTo: Math.max(state.expiredUpTo, endOf(state)) };
  if (endOf(next) < state.order)
    return { ...state, expiredUpTo: Math.max(state.expiredUpTo, endOf(next)) };
  if (next.type !== state.type) return state;
  const isConcurrent = state.isExplicit && state.writtenAt >= since;
  return isConcurrent && endOf(state) >= endOf(next) ? state : next;
}

function stateOf(sibling: Sibling): KeyState {
  const { dot, order, expireAtMs } = sibling;
  const mark = readMark(sibling);
  const isExplicit =
    mark === undefined
      ? expireAtMs !== 0 || order !== dot.timestamp
      : mark.expirySince !== 0 && (mark.expiredAtMs === 0 || expireAtMs !== 0);
  return {
    type: typeOf(sibling),
    order,
    expireAtMs,
    isExplicit,
    writtenAt: dot.timestamp,
    expiredUpTo: 0,
  };
}

/** The last timestamp before the key expires. A writer's clock may run ahead of a short TTL. */
function endOf({ expireAtMs, writtenAt }: KeyState): Timestamp {
  return expireAtMs === 0
    ? Number.POSITIVE_INFINITY
    : Math.max(timestampFromMs(expireAtMs) - 1, writtenAt);
}

function typeOf({ bytes }: Sibling): number {
  return bytes[0] ?? 0;
}
