/**
 * Combines the concurrent siblings of a counter into the one that readers see (rule: counter merge).
 * The result depends only on the siblings, not on the clock, and is stored by the next write.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { addAmounts, formatAmount, parseAmount } from '../counters/amounts.ts';
import {
  type Counter,
  clearCounter,
  compareBases,
  emptyCounter,
  findShare,
  isLiveShare,
  joinCounters,
  liveAmount,
  resetCounter,
} from '../counters/counter.ts';
import { timestampFromMs } from './hybrid-clock.ts';
import { hasCounter, type Sibling, siblingKind } from './record.ts';
import { compareDots } from './version-vector.ts';

type CounterSibling = Sibling & { readonly counter: Counter };

/** Returns the sibling's counter state. A plain value is treated as a counter without shares. */
export function counterOf({ counter, kind, order, dot }: Sibling): Counter {
  if (counter !== undefined) return counter;
  const hasBase = kind === siblingKind.value;
  return { ...emptyCounter, baseOrder: order, hasBase, expiryOrder: hasBase ? dot.timestamp : 0 };
}

/**
 * Replaces the siblings that make up a counter with their sum, which outranks the other values.
 * Values that merely lost to the counter's base remain, as in any conflict.
 */
export function mergeCounterSiblings(siblings: readonly Sibling[]): readonly Sibling[] {
  if (siblings.length < 2 || !hasCounter(siblings)) return siblings;
  const all = siblings
    .filter(({ kind }) => kind === siblingKind.value || kind === siblingKind.tombstone)
    .map((sibling) => ({ ...sibling, counter: counterOf(sibling) }));
  const ranked = all
    .map((sibling) => (isOutlived(sibling, all) ? asRemoved(sibling) : sibling))
    .sort((a, b) => compareBases(b.counter, a.counter) || newestFirst(a, b));
  const [winner] = ranked;
  if (winner === undefined || ranked.length === 1) return siblings;
  const sum = addShares(winner, ranked);
  const parts = ranked.filter((one) => hasSameBase(one, winner) || contributesTo(one, sum.counter));
  const [{ dot } = winner] = parts.toSorted(newestFirst);
  const [{ expireAtMs, counter } = winner] = parts.toSorted(latestExpiryChangeFirst);
  const merged: Sibling = {
    ...sum,
    dot,
    order: Math.max(...ranked.map((one) => (parts.includes(one) ? one.order : one.order + 1))),
    expireAtMs: sum.kind === siblingKind.value ? expireAtMs : 0,
    counter: { ...sum.counter, expiryOrder: counter.expiryOrder },
  };
  const others = siblings.filter((one) => !parts.some((part) => part.dot === one.dot));
  return [...others, merged].sort((a, b) => compareDots(a.dot, b.dot));
}

/** Adds the increments of all siblings to the winner's base. A non-numeric base discards them. */
function addShares(winner: CounterSibling, siblings: readonly CounterSibling[]): CounterSibling {
  const counter = joinCounters(
    winner.counter,
    siblings.map((sibling) => sibling.counter),
  );
  const { type, hasBase, shares } = counter;
  if (!hasBase && !shares.some(isLiveShare)) return asRemoved({ ...winner, counter });
  const live = liveAmount(type, shares);
  if (!hasBase)
    return { ...winner, kind: siblingKind.value, bytes: formatAmount(type, live), counter };
  const value = parseAmount(type, winner.bytes);
  if (value === undefined)
    return { ...winner, counter: resetCounter(counter, counter.baseOrder, true) };
  const change = addAmounts(type, live, -liveAmount(type, winner.counter.shares));
  const bytes = change === 0 ? winner.bytes : formatAmount(type, addAmounts(type, value, change));
  return { ...winner, bytes, counter };
}

/**
 * True if another sibling was written after this one had expired, and none changed the expiry in
 * time. The expiry then removes only what this sibling has seen, instead of the whole counter.
 */
function isOutlived(sibling: CounterSibling, all: readonly CounterSibling[]): boolean {
  if (sibling.expireAtMs === 0) return false;
  const expireAt = timestampFromMs(sibling.expireAtMs);
  const longer = all.filter(
    ({ expireAtMs }) => expireAtMs === 0 || expireAtMs > sibling.expireAtMs,
  );
  const prolongs = ({ order, counter }: CounterSibling): boolean =>
    counter.expiryOrder > sibling.counter.expiryOrder &&
    (order < expireAt || order === sibling.order);
  const isLater = ({ order, counter }: CounterSibling): boolean =>
    (counter.hasBase && order >= expireAt && order > sibling.order) ||
    counter.shares.some(({ latest }) => latest.at >= expireAt);
  return longer.some(isLater) && !longer.some(prolongs);
}

function asRemoved({ dot, order, counter }: CounterSibling): CounterSibling {
  const kind = siblingKind.tombstone;
  return { dot, order, kind, expireAtMs: 0, bytes: emptyBytes, counter: clearCounter(counter) };
}

/** Concurrent resets can have the same order, and are then told apart by their values. */
function hasSameBase(a: CounterSibling, b: CounterSibling): boolean {
  if (a.counter.baseOrder !== b.counter.baseOrder) return false;
  const isBare = ({ counter }: CounterSibling): boolean =>
    counter.hasBase && !counter.shares.some(isLiveShare);
  return !isBare(a) || !isBare(b) || a.bytes.equals(b.bytes);
}

function contributesTo({ counter }: CounterSibling, sum: Counter): boolean {
  return counter.shares.some((share) => {
    const joined = findShare(sum.shares, share);
    return joined !== undefined && share.latest.at > joined.floor.at;
  });
}

function newestFirst({ dot: a }: Sibling, { dot: b }: Sibling): number {
  return b.timestamp - a.timestamp || b.actor - a.actor;
}

function latestExpiryChangeFirst(a: CounterSibling, b: CounterSibling): number {
  return b.counter.expiryOrder - a.counter.expiryOrder || b.expireAtMs - a.expireAtMs;
}
