/**
 * Point lookups, for transactions that only access collection elements by name. Each element
 * outside a snapshot chunk has its own row, so these transactions need not load the collection.
 * Their cost is independent of its size, even when the data set far exceeds memory.
 */

import type { Record } from '../../model/causal/record.ts';
import { compareVersions } from '../../model/causal/version-vector.ts';
import { haveSameWinner } from '../../model/causal/visibility.ts';
import { activeSnapshots } from '../records/base-snapshots.ts';
import type { RecordKey } from '../records/record-key.ts';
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
const canSkipLoad: { readonly [mode in PointLookupMode]: CanSkipCollectionLoad } = {
  reads: hasNoSnapshot,
  writes: (meta) => isLiveWithoutTtl(meta) && hasNoSnapshot(meta),
};

/**
 * Also requires the local record to match the quorum's. `quorumRecordOf` returns undefined if the
 * local record is known to be current.
 */
export function canSkipLoadWithQuorum(
  quorumRecordOf: (recordKey: RecordKey) => Record | undefined,
  mode: PointLookupMode,
): CanSkipCollectionLoad {
  return (meta) => {
    const record = quorumRecordOf(meta.recordKey);
    const isCurrent =
      record === undefined ||
      (compareVersions(record.vv, meta.vv) === 'equal' && haveSameWinner(record, meta.record));
    return isCurrent && !meta.isProvisional && canSkipLoad[mode](meta);
  };
}
