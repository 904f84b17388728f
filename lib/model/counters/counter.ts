/**
 * The state that lets concurrent increments add up (rule: counter merge). It accompanies a value:
 *
 *   value = base + the live amounts of all shares
 *
 * The base is what the latest reset (SET, DEL, ...) left. A share is one actor's running total, and
 * its live amount is the part that no reset has cancelled. Totals are replicated instead of deltas,
 * so merging is idempotent. All times are in the units of the hybrid clock.
 */

import { type Amount, addAmounts, type CounterType, counterType } from './amounts.ts';

/** A share's running total after one of its increments. */
export interface Tally {
  /** Wall-clock time, strictly increasing within the share. */
  readonly at: number;
  readonly total: Amount;
}

export interface Share {
  readonly actor: number;
  /** The timestamp of the first increment. A later share of the same actor cancels this one. */
  readonly since: number;
  readonly latest: Tally;
  /** The increments up to this tally are cancelled. */
  readonly floor: Tally;
  /** The tally when the writer last noticed a failure; see `cancelUnseen`. */
  readonly outageMark: Tally | undefined;
}

export interface Counter {
  readonly type: CounterType;
  /** Ranks the base among concurrent ones. It is 0 if the counter started from nothing. */
  readonly baseOrder: number;
  /** False if the base is missing, deleted or expired. */
  readonly hasBase: boolean;
  /** When the expiry was last set or removed, or 0 if never. */
  readonly expiryOrder: number;
  /** The time of the latest reset on a node that could not see the shares, or 0. */
  readonly blindResetAt: number;
  /** Any share that began by this time and is not listed has been folded. */
  readonly foldedUpTo: number;
  /** Sorted by actor, without duplicates. */
  readonly shares: readonly Share[];
}

export interface Increment {
  readonly type: CounterType;
  readonly amount: Amount;
  readonly actor: number;
  readonly timestamp: number;
  /** Wall-clock time. Unlike `timestamp`, it does not jump ahead after a crash. */
  readonly at: number;
  /** When the writer last noticed a failure, and whether a member is still down. */
  readonly outageAt: number;
  readonly isInOutage: boolean;
}

export const zeroTally: Tally = { at: 0, total: 0 };

export const emptyCounter: Counter = {
  type: counterType.integer,
  baseOrder: 0,
  hasBase: false,
  expiryOrder: 0,
  blindResetAt: 0,
  foldedUpTo: 0,
  shares: [],
};

export function isLiveShare({ latest, floor }: Share): boolean {
  return latest.at > floor.at;
}

export function liveAmount(type: CounterType, shares: readonly Share[]): Amount {
  let sum: Amount = 0;
  for (const { latest, floor } of shares.filter(isLiveShare))
    sum = addAmounts(type, sum, addAmounts(type, latest.total, -floor.total));
  return sum;
}

/** The actor must have seen all its earlier writes to the record (rule: actor lifetime). */
export function addIncrement(counter: Counter, increment: Increment): Counter {
  const { shares } = counter;
  let index = 0;
  while (index < shares.length && (shares[index] as Share).actor < increment.actor) index += 1;
  const own = shares[index]?.actor === increment.actor ? shares[index] : undefined;
  const share = own && isLiveShare(own) ? extendShare(own, increment) : startShare(increment);
  const replaced = own === undefined ? 0 : 1;
  return {
    type: Math.max(counter.type, increment.type) as CounterType,
    baseOrder: counter.baseOrder,
    hasBase: counter.hasBase,
    expiryOrder: counter.expiryOrder,
    blindResetAt: counter.blindResetAt,
    foldedUpTo: counter.foldedUpTo,
    shares: shares.length === replaced ? [share] : shares.toSpliced(index, replaced, share),
  };
}

function startShare({ actor, timestamp, at, amount, isInOutage }: Increment): Share {
  return {
    actor,
    since: timestamp,
    latest: { at: Math.max(at, 1), total: amount },
    floor: zeroTally,
    outageMark: isInOutage ? zeroTally : undefined,
  };
}

function extendShare(share: Share, { type, amount, at, outageAt }: Increment): Share {
  const { latest } = share;
  return {
    actor: share.actor,
    since: share.since,
    latest: { at: Math.max(at, latest.at + 1), total: addAmounts(type, latest.total, amount) },
    floor: share.floor,
    outageMark: latest.at < outageAt ? latest : share.outageMark,
  };
}

/** Cancels all shares and installs a new base, or none. */
export function resetCounter(counter: Counter, baseOrder: number, hasBase: boolean): Counter {
  return {
    type: counter.type,
    baseOrder,
    hasBase,
    expiryOrder: hasBase ? baseOrder : 0,
    blindResetAt: counter.blindResetAt,
    foldedUpTo: counter.foldedUpTo,
    shares: counter.shares.map(cancelShare),
  };
}

/** Cancels the shares and the base, but not a later base that was written concurrently. */
export function clearCounter(counter: Counter): Counter {
  return resetCounter(counter, counter.baseOrder, false);
}

function cancelShare({ actor, since, latest }: Share): Share {
  return { actor, since, latest, floor: latest, outageMark: undefined };
}

/** Orders concurrent base values. On a tie, the deleted one wins. */
export function compareBases(a: Counter, b: Counter): number {
  return a.baseOrder - b.baseOrder || Number(b.hasBase) - Number(a.hasBase);
}

/** Joins the shares of concurrent counters onto the base of `winner`, which is one of them. */
export function joinCounters(winner: Counter, counters: readonly Counter[]): Counter {
  // A fold changes a total without changing its time, so the latest fold must take precedence.
  const sorted = counters.toSorted((a, b) => b.foldedUpTo - a.foldedUpTo);
  const { foldedUpTo, shares: listed } = sorted[0] ?? winner;
  const isFolded = (share: Share): boolean =>
    share.since <= foldedUpTo && findShare(listed, share) === undefined;
  const joined = new Map<number, Share>();
  for (const { shares, blindResetAt } of sorted) {
    const missedReset = blindResetAt < winner.blindResetAt;
    for (const stored of shares) {
      if (isFolded(stored)) continue;
      const share = missedReset ? cancelUnseen(stored, winner.blindResetAt) : stored;
      joined.set(share.actor, joinShares(joined.get(share.actor) ?? share, share));
    }
  }
  const type = Math.max(...counters.map((counter) => counter.type)) as CounterType;
  const shares = [...joined.values()].sort((a, b) => a.actor - b.actor);
  return { ...winner, type, foldedUpTo, shares };
}

function joinShares(a: Share, b: Share): Share {
  if (a.since !== b.since) return a.since > b.since ? a : b;
  return { ...(b.latest.at > a.latest.at ? b : a), floor: laterTally(a.floor, b.floor) };
}

function laterTally(a: Tally, b: Tally): Tally {
  return b.at > a.at ? b : a;
}

/**
 * Applies a blind reset. If the share has grown since, its total at that time is unknown. The
 * outage mark then separates the old total from the increments made during the same failure.
 */
function cancelUnseen(share: Share, resetAt: number): Share {
  const { since, latest, floor, outageMark } = share;
  if (latest.at <= resetAt) return cancelShare(share);
  const upTo = outageMark ?? latest;
  return Math.min(since, upTo.at) > resetAt ? share : { ...share, floor: laterTally(floor, upTo) };
}

/** Returns the version of `share` that is in `shares`. */
export function findShare(shares: readonly Share[], { actor, since }: Share): Share | undefined {
  return shares.find((share) => share.actor === actor && share.since === since);
}
