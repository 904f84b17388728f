/**
 * Point lookups, for transactions that only access collection elements by name. Each element
 * outside a snapshot chunk has its own row, so these transactions need not load the collection.
 * Their cost is independent of its size, even when the data set far exceeds memory.
 */
import type { Record } from '../../model/causal/record.ts';
import { compareVersions } from '../../model/causal/version-vector.ts';
import { haveSameWinner } from '../../model/causal/visibility.ts';
import { activeSnapshots } from '../records/base-snapshots.ts';
import type { StagedRecord } from './staged-record.ts';

/**
 * How a transaction accesses the elements it names. Removal is excluded because it may delete the
 * key.
 */
export type PointLookupMode = 'reads' | 'writes';

/** Returns true if a transaction can run without loading this collection. */
export type CanSkipCollectionLoad = (meta: StagedRecord) => boolean;

/** How much of its collections a transaction needs in memory. By default it needs all. */
export interface LoadOptions {
  readonly canSkipLoad?: CanSkipCollectionLoad | undefined;
  /** A summary may stand in for an evicted collection (collections/summary.ts). */
  readonly usesSummaries?: boolean;
  /** The transaction has run before, and keeps its place ahead of later commands. */
  readonly isRerun?: boolean;
}

/**
 * Combines the lookup modes of several commands or transactions. Returns undefined if any of them
 * needs whole collections.
 */
export function combineLookupModes<T>(
  items: readonly T[],
  modeOf: (item: T) => PointLookupMode | undefined,
): PointLookupMode | undefined {
  let combined: PointLookupMode = 'reads';
  for (const item of items) {
    const mode = modeOf(item);
    if (mode === undefined) return undefined;
    if (mode === 'writes') combined = mode;
  }
  return combined;
}

function hasNoSnapshot({ record }: StagedRecord): boolean {
  return activeSnapshots(record).length === 0;
}

/**
 * True if the collection exists and has no TTL. Other writes need all elements: a new generation
 * must supersede the old elements, and a collection emptied by concurrent removals must not pass on
 * its TTL.
 */
function isLiveWithoutTtl(meta: StagedRecord): boolean {
  return (
    meta.visibleCollectionKind !== 0 && meta.record.siblings.every((item) => item.expireAtMs === 0)
  );
}

/**
 * For each lookup mode, decides from the local record whether loading the collection can be
 * skipped.
 */
export const canSkipLoad: { readonly [mode in PointLookupMode]: CanSkipCollectionLoad } = {
  reads: hasNoSnapshot,
  writes: (meta) => isLiveWithoutTtl(meta) && hasNoSnapshot(meta),
};

/**
 * Like `canSkipLoad`, but also requires the local record to match the quorum's. `known` holds the
 * quorum's records by key ID.
 */
export function canSkipLoadWithQuorum(
  known: ReadonlyMap<string, Record>,
  mode: PointLookupMode,
): CanSkipCollectionLoad {
  return (meta) => {
    const record = known.get(meta.recordKey.id);
    if (record === undefined || compareVersions(record.vv, meta.vv) !== 'equal') return false;
    return haveSameWinner(record, meta.record) && canSkipLoad[mode](meta);
  };
}
