/**
 * Up to which of its own stamps a node has no living element left in a collection. The version
 * vector of the key may then cover these stamps, as a delete does, and each owner drops by itself
 * what was removed until then. In a queue that never gets empty, elements go faster than all owners
 * could agree on each of them.
 *
 * The elements that live at one moment, the mark, are counted. Once all of them are gone or written
 * anew, nothing lives that was written before it, and the next mark is set. This costs the same
 * whatever the size, and needs no memory for each element.
 *
 * It holds only for stamps of the node that keeps the count, which knows all that it has written
 * itself (rule: actor lifetime), and begins anew when something comes from others.
 */

import type { Stamp } from '../../../model/causal/stamp-clock.ts';
import type { Actor, Dot } from '../../../model/causal/version-vector.ts';

export interface Watermark {
  readonly actor: Actor;
  /** Nothing lives that has this stamp or an earlier one. */
  readonly gone: Stamp;
  readonly mark: Stamp;
  /** Elements that lived at the mark, and still do as they were. */
  readonly left: number;
  /** Elements removed since `gone`, up to the mark and after it: their rows are still there. */
  readonly removedBefore: number;
  readonly removedSince: number;
}

/** Looks at all rows of the collection, so fewer removed ones are not worth it. */
const removedMin = 3;
const removedShare = 1 / 4;

export const noWatermark: Watermark = {
  actor: 0,
  gone: 0,
  mark: 0,
  left: 0,
  removedBefore: 0,
  removedSince: 0,
};

/**
 * This node has removed an element that showed the writes `replaced`, or written it anew, under
 * `dot`. `size`: how many live by now.
 */
export function afterChange(
  before: Watermark,
  dot: Dot,
  replaced: readonly Dot[],
  isRemoved: boolean,
  size: number,
): Watermark {
  const { actor, gone, mark, removedBefore } = before;
  if (dot.actor !== actor) return { ...noWatermark, actor: dot.actor, mark: dot.stamp, left: size };
  const wasThere = replaced.some((one) => one.actor !== actor || one.stamp <= mark);
  const left = before.left - (wasThere ? 1 : 0);
  const removedSince = before.removedSince + (isRemoved ? 1 : 0);
  if (left > 0) return { actor, gone, mark, left, removedBefore, removedSince };
  const isWorthIt = removedBefore >= Math.max(removedMin, size * removedShare);
  return {
    actor,
    gone: isWorthIt ? mark : gone,
    mark: dot.stamp,
    left: size,
    removedBefore: removedSince + (isWorthIt ? 0 : removedBefore),
    removedSince: 0,
  };
}
