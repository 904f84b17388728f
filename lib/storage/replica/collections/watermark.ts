/**
 * Tracks the timestamp up to which none of this node's element writes in a collection is still
 * live. The key's version vector can then cover that timestamp, as a delete would, and each replica
 * purges the older rows independently. This matters for a queue that never drains, where elements
 * are removed faster than replicas could agree on purging each one.
 *
 * The tracker counts the elements that are live at a chosen timestamp, the mark. Once all of them
 * have been removed or overwritten, nothing older than the mark is live, and a new mark is set.
 * This takes constant time and memory.
 *
 * It applies only to the local node's timestamps, because a node knows all of its own writes
 * (rule: actor lifetime). It is reset when a remote write arrives.
 */

import type { Timestamp } from '../../../model/causal/hybrid-clock.ts';
import type { Actor, Dot } from '../../../model/causal/version-vector.ts';

export interface PurgeWatermark {
  readonly actor: Actor;
  /** No element written by `actor` at or before this timestamp is still live. */
  readonly deadUpTo: Timestamp;
  readonly mark: Timestamp;
  /** Number of elements that were live at the mark and are still unchanged. */
  readonly remaining: number;
  /** Numbers of removed elements whose rows are not purged yet, before and after the mark. */
  readonly removedBefore: number;
  readonly removedSince: number;
}

/**
 * Purging scans the whole collection, so it waits for this many removals, in absolute and relative
 * terms.
 */
const minRemoved = 3;
const removedShare = 1 / 4;

export const noWatermark: PurgeWatermark = {
  actor: 0,
  deadUpTo: 0,
  mark: 0,
  remaining: 0,
  removedBefore: 0,
  removedSince: 0,
};

/**
 * Returns the watermark after this node removed or overwrote an element with the write `dot`.
 * `replaced` holds the superseded dots, and `size` is the new number of live elements.
 */
export function advanceWatermark(
  before: PurgeWatermark,
  dot: Dot,
  replaced: readonly Dot[],
  isRemoved: boolean,
  size: number,
): PurgeWatermark {
  const { actor, deadUpTo, mark, removedBefore } = before;
  if (dot.actor !== actor)
    return { ...noWatermark, actor: dot.actor, mark: dot.timestamp, remaining: size };
  const wasLiveAtMark = replaced.some((old) => old.actor !== actor || old.timestamp <= mark);
  const remaining = before.remaining - (wasLiveAtMark ? 1 : 0);
  const removedSince = before.removedSince + (isRemoved ? 1 : 0);
  if (remaining > 0) return { actor, deadUpTo, mark, remaining, removedBefore, removedSince };
  const shouldPurge = removedBefore >= Math.max(minRemoved, size * removedShare);
  return {
    actor,
    deadUpTo: shouldPurge ? mark : deadUpTo,
    mark: dot.timestamp,
    remaining: size,
    removedBefore: removedSince + (shouldPurge ? 0 : removedBefore),
    removedSince: 0,
  };
}
