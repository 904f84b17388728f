/**
 * Recomputes the counters during the background integrity scan, from every data and hint row in a
 * storage snapshot and the flush timestamps of the same snapshot.
 */
import type { MaybePromise } from '../../base/later.ts';
import { newWinnerView } from '../../model/causal/record-codec.ts';
import type { Census } from '../engine/background-scan.ts';
import { families, metaKey, parseHintKey } from '../engine/keys.ts';
import { copiesOf } from '../engine/meta.ts';
import { bodyEnd, bodyStart } from '../engine/row.ts';
import type { Snapshot } from '../engine/storage.ts';
import type { Store } from '../engine/store.ts';
import { FlushStamps, flushMetaName } from '../records/flush-stamps.ts';
import { placeOfStorageKey } from '../records/place.ts';
import { countedAs, countHint, countHintRow, ofElement, tallied } from '../records/tallies.ts';
import type { FoundKeys } from './collections/found-keys.ts';
import type { KeyFilter } from './rows/key-filter.ts';
import type { RecordFollower } from './rows/record-follower.ts';
import { clusterDatabase, type SlotCounts } from './rows/slot-counts.ts';

export interface CensusParties {
  readonly filter: KeyFilter;
  readonly follower: RecordFollower;
  readonly slotCounts: SlotCounts | undefined;
  readonly foundKeys: FoundKeys;
  /** Resolves once the record observer is ready to receive records. */
  readonly isReady: MaybePromise<unknown>;
  readonly store: Pick<Store, 'settled' | 'sound'>;
}

/** Starts a recount. Must be called in the tick in which `snapshot` was taken. */
export async function census(
  snapshot: Snapshot,
  { filter, follower, slotCounts, foundKeys, isReady, store }: CensusParties,
): Promise<Census> {
  slotCounts?.beginCensus();
  follower.beginCensus();
  filter.beginCensus();
  await store.settled();
  await store.settled();
  await isReady;
  const stamps = await stampsIn(snapshot, store);
  const view = newWinnerView();
  const take: Census['take'] = (key, row, count, isSound) => {
    const isHint = key[0] === families.hint;
    if (!isSound) {
      if (isHint) countHintRow(key, row, count);
      return;
    }
    const place = placeOfStorageKey(isHint ? parseHintKey(key).dataKey : key);
    if (place.isElement) filter.foundElement(place);
    else filter.found(place);
    if (!isHint) foundKeys.found(place, row);
    if (isHint) countHint(key, row, count);
    else {
      const counted = countedAs(row, stamps.of(place.db), view);
      const standing = place.isElement ? ofElement(counted) : counted;
      for (const index of tallied(place.db, standing)) count(index, 1);
      follower.found(place, key, row, stamps.of(place.db));
      if (place.db === clusterDatabase) slotCounts?.found(place.slot, standing);
    }
  };
  const end: Census['end'] = (isWhole) => {
    filter.endCensus(isWhole);
    follower.endCensus();
    slotCounts?.endCensus();
  };
  return { take, end };
}

/** Reads the flush timestamps from the first intact copy in the snapshot. */
async function stampsIn(snapshot: Snapshot, store: Pick<Store, 'sound'>): Promise<FlushStamps> {
  for (const key of copiesOf(flushMetaName).map(metaKey)) {
    const row = await snapshot.get(key);
    if (row === undefined || !store.sound(key, row)) continue;
    return FlushStamps.decode(row.subarray(bodyStart, bodyEnd(row)));
  }
  return FlushStamps.none(0);
}
