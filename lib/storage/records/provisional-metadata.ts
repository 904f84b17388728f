/**
 * Pure functions that give a collection the right type and expiry after sloppy writes (rule:
 * provisional metadata).
 *
 * A node without a read quorum cannot tell whether a key exists or when it expires. It therefore
 * marks the metadata that it writes. The first transaction with a quorum then replays the expiry
 * changes of all siblings in timestamp order. The same step decides between a collection and a
 * string that was written later without having seen it.
 */

import { type Timestamp, timestampFromMs } from '../../model/causal/hybrid-clock.ts';
import { keyTimeOf, withKeyTime } from '../../model/causal/key-times.ts';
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
import { activeSnapshots, encodeCollectionMeta, encodeSuccessorMeta } from './base-snapshots.ts';
import type { CurrentRecord } from './current-record.ts';
import type { ProvisionalMark } from './provisional-mark.ts';
import {
  hasProvisional,
  isProvisional,
  latestStringOrder,
  readMark,
  replacedUpTo,
  withMark,
} from './provisional-mark.ts';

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
    readMark(shown) ?? (previous === undefined ? newMark : (readMark(previous) ?? inheritedMark));
  const bytes = withMark(encodeSuccessorMeta(typeOf(shown), record), {
    ...mark,
    expirySince: mark.expirySince || (expireAtMs === oldExpiry ? 0 : dot.timestamp),
  });
  const order = Math.max(shown.order, latestStringOrder(record.siblings) + 1);
  return replaceSibling(record, shown.dot, { ...shown, dot, order, expireAtMs, bytes });
}

const inheritedMark: ProvisionalMark = { isInherited: true, expirySince: 0, expiredAtMs: 0 };
const newMark: ProvisionalMark = { ...inheritedMark, isInherited: false };

/**
 * Returns the metadata with which a sloppy write recreates an expired collection. The other owners
 * may have extended its life, so it keeps the old snapshots and packs, and leaves the elements to the
 * resolution.
 */
export function encodeMetaAfterExpiry(type: number, record: Record): Buffer {
  const expired = winningSibling(record.siblings) as Sibling;
  const expirySince = readMark(expired)?.expirySince ?? 0;
  const mark = { isInherited: expirySince === 0, expirySince, expiredAtMs: expired.expireAtMs };
  return withMark(encodeSuccessorMeta(type, record), mark);
}

export interface Resolution {
  readonly record: Record;
  /** True if the key had another type than a sloppy write expected, so that write has no effect. */
  readonly hasWrongType: boolean;
}

/** Decides the key's final type and expiry. The record must satisfy `hasProvisional`. */
export function resolveProvisional(current: CurrentRecord): Resolution {
  const { elements, nowMs, record } = current;
  const { siblings } = withoutCollections(record);
  const written = withUndelivered(current);
  const outcome = replay(record, elements, nowMs);
  const hasWrongType = hasWriteOfWrongType(record, outcome, nowMs);
  if (outcome === undefined)
    return { record: { vv: joinVectors(record.vv, written), siblings }, hasWrongType };
  const { type, expireAtMs, isExplicit, expiredUpTo } = outcome;
  // The chunks of a snapshot are written before the generation that uses them begins.
  const isLater = (sibling: Sibling): boolean =>
    !isProvisional(sibling) && sibling.order > expiredUpTo;
  const kept = activeSnapshots({ vv: record.vv, siblings: record.siblings.filter(isLater) });
  const expired = written
    .filter(({ actor }) => !kept.some((snapshot) => snapshot.actor === actor))
    .map(({ actor, timestamp }) => ({ actor, timestamp: Math.min(timestamp, expiredUpTo) }))
    .filter(({ timestamp }) => timestamp > 0);
  const vv = joinVectors(record.vv, expired);
  const dot = current.issue(record.vv);
  const bytes = encodeSuccessorMeta(type, { vv, siblings: record.siblings });
  const known = knownCollection(record);
  const replacedAt = replacedUpTo(record);
  // Writing unchanged metadata again would compete with an expiry that this node has missed.
  const isUnchanged =
    known?.expireAtMs === expireAtMs &&
    known.order > replacedAt &&
    encodeSuccessorMeta(typeOf(known), { vv, siblings: [known] }).equals(bytes);
  // `stateOf` treats an order that differs from the dot as an explicit EXPIRE or PERSIST.
  const order = Math.max(isExplicit ? outcome.order : dot.timestamp, replacedAt + 1);
  const sibling = { dot, order, kind: siblingKind.collection, expireAtMs, bytes };
  const resolved = isUnchanged
    ? { vv, siblings: record.siblings.filter((one) => one === known || siblings.includes(one)) }
    : putSibling({ vv, siblings }, emptyVersionVector, sibling);
  return { record: withKeyTime(resolved, 'resolved', dot.timestamp), hasWrongType };
}

/** True if the unresolved collection may contain elements that `resolveProvisional` would remove. */
export function mayShowRemovedElements({ elements, nowMs, record }: CurrentRecord): boolean {
  const shown = visibleSibling(record, nowMs);
  if (shown?.kind !== siblingKind.collection) return false;
  const outcome = replay(record, elements, nowMs);
  return outcome?.type !== typeOf(shown) || outcome.expiredUpTo > 0;
}

/** An overwrite is valid on any type, and so is any write after the expiry. */
function hasWriteOfWrongType(
  record: Record,
  outcome: KeyState | undefined,
  nowMs: number,
): boolean {
  const marked = record.siblings.filter(isProvisional);
  const stringOrder = latestStringOrder(record.siblings);
  if (outcome === undefined)
    return stringOrder > 0 && marked.some(({ dot }) => dot.timestamp > stringOrder);
  const isIncrement = ({ counter, order }: Sibling): boolean =>
    counter?.baseOrder === 0 && order >= outcome.order;
  if (!isExpired(outcome.expireAtMs, nowMs) && record.siblings.some(isIncrement)) return true;
  return marked.some(
    (one) => typeOf(one) !== outcome.type && one.dot.timestamp > outcome.expiredUpTo,
  );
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

/** Returns undefined if no collection remains, because a string has preceded or replaced it. */
function replay(record: Record, elements: VersionVector, nowMs: number): KeyState | undefined {
  const { vv, siblings } = record;
  const marked = siblings.filter(isProvisional).sort((a, b) => a.dot.timestamp - b.dot.timestamp);
  const hasString = visibleSibling(withoutCollections(record), nowMs) !== undefined;
  const known = knownCollection(record);
  const inherited = marked.findLast((sibling) => readMark(sibling)?.isInherited);
  if (known === undefined && hasString && !isStillThere(inherited, record)) return undefined;

  const base = known ?? inherited ?? (marked[0] as Sibling);
  let state = initialState(base);
  for (const sibling of marked) state = applyExpiryChanges(state, sibling);
  const writes = [
    ...marked.map(({ dot }) => dot),
    ...elements.filter((dot) => !coversDot(vv, dot)),
  ];
  const isWrittenAfter = (limit: Timestamp): boolean =>
    writes.some(({ timestamp }) => timestamp > limit);

  if (isSuperseded(base, record)) {
    const supersededUpTo = keyTimeOf(record, 'superseded');
    if (!isWrittenAfter(supersededUpTo)) return undefined;
    if (state.writtenAt < supersededUpTo) state = { ...state, expireAtMs: 0, isExplicit: false };
  }
  state = { ...state, expiredUpTo: Math.max(state.expiredUpTo, lastSuperseded(record, marked)) };
  if (!isExpired(state.expireAtMs, nowMs)) return state;

  const expiredUpTo = Math.max(state.expiredUpTo, lastExpiredTimestamp(state, marked));
  if (!isWrittenAfter(expiredUpTo))
    return hasString && latestStringOrder(siblings) > expiredUpTo
      ? undefined
      : { ...state, expiredUpTo };
  const latest = marked.at(-1);
  const type = latest && latest.dot.timestamp > expiredUpTo ? typeOf(latest) : state.type;
  return { ...state, type, expireAtMs: 0, isExplicit: false, expiredUpTo };
}

/** Returns the metadata that was written with a read quorum, if any. */
function knownCollection(record: Record): Sibling | undefined {
  const known = record.siblings.filter(
    (one) => one.kind === siblingKind.collection && !isProvisional(one),
  );
  return winningSibling(known.filter((one) => !isSuperseded(one, record))) ?? winningSibling(known);
}

/** True for a collection that began before a write that superseded elements by time. */
function isSuperseded({ kind, order }: Sibling, record: Record): boolean {
  const hasTime = keyTimeOf(record, 'superseded') > 0;
  return hasTime && kind === siblingKind.collection && order <= replacedUpTo(record);
}

/** Returns the key time `superseded` if it concerns the writes that are being resolved, or else 0. */
function lastSuperseded(record: Record, marked: readonly Sibling[]): Timestamp {
  const timestamp = keyTimeOf(record, 'superseded');
  const hasString = latestStringOrder(record.siblings) > 0;
  if (!hasString && marked.some((one) => isExtendedPast(one, timestamp))) return 0;
  // A sloppy write after an expiry starts a generation that still contains the older elements.
  const hasOlderElements =
    timestamp > keyTimeOf(record, 'resolved') &&
    marked.some((one) => readMark(one)?.expiredAtMs !== 0);
  return hasOlderElements || record.siblings.some((one) => isSuperseded(one, record))
    ? timestamp
    : 0;
}

/** True if a sloppy write has found a collection, and no node has seen that collection end. */
function isStillThere(inherited: Sibling | undefined, record: Record): boolean {
  if (inherited === undefined || readMark(inherited)?.expiredAtMs !== 0) return false;
  return inherited.order > keyTimeOf(record, 'ended');
}

/** An inherited expiry that has passed applies unless another sibling knows of a later one. */
function initialState(base: Sibling): KeyState {
  const state = stateOf(base);
  const { isInherited, expiredAtMs } = readMark(base) ?? inheritedMark;
  if (!isInherited || expiredAtMs === 0) return state;
  return { ...state, order: 0, expireAtMs: expiredAtMs, isExplicit: false, writtenAt: 0 };
}

/** True if a sloppy write had set a later expiry by the time at which another node saw one pass. */
function isExtendedPast(sibling: Sibling, timestamp: Timestamp): boolean {
  const { expirySince, expiredAtMs } = readMark(sibling) ?? inheritedMark;
  if (expirySince === 0 || expirySince > timestamp) return false;
  return expiredAtMs === 0
    ? endOf(stateOf(sibling)) > timestamp
    : timestampFromMs(expiredAtMs) > timestamp + 1;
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
  const { isInherited, expirySince, expiredAtMs } = readMark(sibling) ?? inheritedMark;
  if (expirySince === 0) return state;
  const latest = stateOf(sibling);
  if (expiredAtMs === 0 || isInherited) return applyExpiry(state, latest, expirySince);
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
