/**
 * Units of work that read or write elements by name and need no others. They do not wait until a
 * collection is in memory: each element has a row of its own, unless it is in a crate. So they cost
 * the same whatever its size, also where far more is stored than fits into memory.
 */
import type { Record } from '../../model/causal/record.ts';
import { compareVersions } from '../../model/causal/version-vector.ts';
import { showsSame } from '../../model/causal/visible.ts';
import { fillsIn } from '../records/fills.ts';
import type { Draft } from './draft.ts';

/** What a unit does with the elements that it names. It removes none: that may end the key. */
export type LookUp = 'reads' | 'writes';

/** Whether a unit can do without the elements of this key in memory. */
export type DoesWithout = (head: Draft) => boolean;

/** How much of its collections a transaction needs in memory. By default it needs all. */
export interface LoadOptions {
  readonly doesWithout?: DoesWithout | undefined;
  /** A summary may stand in for an evicted collection (collections/summary.ts). */
  readonly usesSummaries?: boolean;
  /** The transaction has run before, and keeps its place ahead of later commands. */
  readonly isRerun?: boolean;
}

/** What several commands or units do together; undefined: one of them needs whole collections. */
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
 * A new life of a key has to cover the elements of the last. And where two sides have removed all
 * elements of a key, what comes next must not inherit its expiry: only the whole shows that.
 */
function livesOn(head: Draft): boolean {
  return head.collectionShown !== 0 && head.record.siblings.every((one) => one.expireAtMs === 0);
}

/** By the record of this node. */
export const doesWithout: { readonly [lookUp in LookUp]: DoesWithout } = {
  reads: hasNoCrates,
  writes: (head) => livesOn(head) && hasNoCrates(head),
};

/** The same over a ring. `known`: what a quorum holds of the keys, by their ids. */
export function doesWithoutIn(known: ReadonlyMap<string, Record>, lookUp: LookUp): DoesWithout {
  return (head) => {
    const record = known.get(head.place.id);
    if (record === undefined || compareVersions(record.vv, head.vv) !== 'equal') return false;
    return showsSame(record, head.record) && doesWithout[lookUp](head);
  };
}
