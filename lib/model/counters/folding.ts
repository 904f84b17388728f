/**
 * Combines the shares of retired actors into one (rule: counter folding). The result takes the
 * identity of the newest live share, so a concurrent reset cancels the sum by cancelling that share.
 */

import {
  type Counter,
  findShare,
  isLiveShare,
  liveAmount,
  type Share,
  zeroTally,
} from './counter.ts';

/** One owner's view of a counter. */
export interface ShareReport {
  readonly counter: Counter;
  /** The actors under which this owner may still write the record. */
  readonly activeActors: readonly number[];
}

export interface Fold {
  readonly upTo: number;
  /** Shares that will never grow, and that every owner holds in their final state. */
  readonly retired: readonly Share[];
}

/**
 * Plans a fold from the reports of all owners. No share that began by `upTo` may be in flight or on
 * another node. Returns undefined if the owners have yet to converge.
 */
export function planFold(reports: readonly ShareReport[], upTo: number): Fold | undefined {
  const active = new Set(reports.flatMap(({ activeActors }) => activeActors));
  const retired = new Map<number, Share>();
  for (const share of reports.flatMap(({ counter }) => counter.shares)) {
    if (share.since > upTo) continue;
    const copies = reports.map(({ counter }) => findShare(counter.shares, share));
    if (copies.includes(undefined)) return undefined;
    if (active.has(share.actor) || share.latest.at > upTo) continue;
    const isSame = (copy: Share | undefined): boolean =>
      copy?.latest.at === share.latest.at && copy.floor.at === share.floor.at;
    if (!copies.every(isSame)) return undefined;
    retired.set(share.actor, share);
  }
  return { upTo, retired: [...retired.values()] };
}

/** Preserves the counter's value. Returns `counter` itself if no share can be removed. */
export function foldCounter(counter: Counter, { upTo, retired }: Fold): Counter {
  const isRetired = (share: Share): boolean =>
    findShare(retired, share)?.latest.at === share.latest.at;
  const live = counter.shares.filter((share) => isRetired(share) && isLiveShare(share));
  const [newest] = live.toSorted((a, b) => b.latest.at - a.latest.at);
  const shares = counter.shares.flatMap((share) => {
    if (share !== newest) return isRetired(share) ? [] : [share];
    // The floor keeps its time, so that it is not replaced by that of an unfolded copy.
    const floor = share.floor.at === 0 ? zeroTally : { at: share.floor.at, total: 0 };
    const latest = { at: share.latest.at, total: liveAmount(counter.type, live) };
    return [{ ...share, latest, floor, outageMark: undefined }];
  });
  if (upTo <= counter.foldedUpTo || shares.length === counter.shares.length) return counter;
  return { ...counter, foldedUpTo: upTo, shares };
}
