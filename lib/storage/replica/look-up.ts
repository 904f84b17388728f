/**
 * Point lookups, for transactions that only access collection elements by name. Each element
 * outside a snapshot chunk has its own row, so these transactions need not load the collection.
 * Their cost is independent of its size, even when the data set far exceeds memory.
 */
import type { Record } from '../../model/causal/record.ts';
import { compareVersions } from '../../model/causal/version-vector.ts';
import { haveSameWinner } from '../../model/causal/visible.ts';
import { fillsIn } from '../records/fills.ts';
import type { Draft } from './draft.ts';

/**
 * How a transaction accesses the elements it names. Removal is excluded because it may delete the
 * key.
 */
export type LookUp = 'reads' | 'writes';

/** Returns true if a transaction can run without loading this collection. */
export type DoesWithout = (head: Draft) => boolean;

/** How much of its collections a transaction needs in memory. By default it needs all. */
export interface LoadOptions {
  readonly doesWithout?: DoesWithout | undefined;
  /** A summary may stand in for an evicted collection (collections/summary.ts). */
  readonly usesSummaries?: boolean;
  /** The transaction has run before, and keeps its place ahead of later commands. */
  readonly isRerun?: boolean;
}

/**
 * Combines the lookup modes of several commands or transactions. Returns undefined if any of them
 * needs whole collections.
 */
export function lookUpOfAll<T>(
  all: readonly T[],
  lookUpOf: (one: T) => LookUp | undefined,
): LookUp | undefined {
  let together: LookUp = 'reads';
  for (const one of all) {
    const lookUp = lookUpOf(one);
    if (lookUp === undefined) return undefined;
    if (lookUp === 'writes') together = lookUp;
  }
  return together;
}

function hasNoCrates({ record }: Draft): boolean {
  return fillsIn(record).length === 0;
}

/**
 * True if the collection exists and has no TTL. Other writes need all elements: a new generation
 * must supersede the old elements, and a collection emptied by concurrent removals must not pass on
 * its TTL.
 */
function livesOn(head: Draft): boolean {
  return head.collectionShown !== 0 && head.record.siblings.every((one) => one.expireAtMs === 0);
}

/**
 * For each lookup mode, decides from the local record whether loading the collection can be
 * skipped.
 */
export const doesWithout: { readonly [lookUp in LookUp]: DoesWithout } = {
  reads: hasNoCrates,
  writes: (head) => livesOn(head) && hasNoCrates(head),
};

/**
 * Like `canSkipLoad`, but also requires the local record to match the quorum's. `known` holds the
 * quorum's records by key ID.
 */
export function doesWithoutIn(known: ReadonlyMap<string, Record>, lookUp: LookUp): DoesWithout {
  return (head) => {
    const record = known.get(head.place.id);
    if (record === undefined || compareVersions(record.vv, head.vv) !== 'equal') return false;
    return haveSameWinner(record, head.record) && doesWithout[lookUp](head);
  };
}
