/**
 * Recomputes the counters during the background integrity scan, from every data and hint row in a
 * storage snapshot and the flush timestamps of the same snapshot.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import { newWinnerView } from '../../model/causal/record-codec.ts';
import type { RecountVisitor } from '../engine/background-scan.ts';
import { keyFamilies, nodeMetadataKey, parseHintKey } from '../engine/keys.ts';
import { metadataCopyNames } from '../engine/node-metadata.ts';
import { rowBodyEnd, rowBodyStart } from '../engine/row.ts';
import type { Snapshot } from '../engine/storage.ts';
import type { Store } from '../engine/store.ts';
import {
  countedElementState,
  countedRecordState,
  countersForState,
  countHint,
  countHintRow,
  liveBytesCounter,
  liveBytesOf,
} from '../records/counters.ts';
import { statusUnderKey } from '../records/expired-elements.ts';
import { FlushTimestamps, flushMetaName } from '../records/flush-timestamps.ts';
import { parentRecordKey, parseRecordKey } from '../records/record-key.ts';
import type { CollectionDiscovery } from './collections/collection-discovery.ts';
import type { KeyBloomFilter } from './rows/key-filter.ts';
import type { RecordObserver } from './rows/record-observer.ts';
import { clusterDatabase, type SlotCounts } from './rows/slot-counts.ts';

export interface RecountDeps {
  readonly filter: KeyBloomFilter;
  readonly observer: RecordObserver;
  readonly slotCounts: SlotCounts | undefined;
  readonly discovery: CollectionDiscovery;
  /** Resolves once the record observer is ready to receive records. */
  readonly isReady: MaybePromise<unknown>;
  readonly store: Pick<Store, 'settled' | 'verify'>;
}

/** Starts a recount. Must be called in the tick in which `snapshot` was taken. */
export async function startRecount(
  snapshot: Snapshot,
  { filter, observer, slotCounts, discovery, isReady, store }: RecountDeps,
): Promise<RecountVisitor> {
  slotCounts?.beginRecount();
  observer.beginRecount();
  filter.beginRecount();
  await store.settled();
  await store.settled();
  await isReady;
  const flushTimestamps = await readFlushTimestamps(snapshot, store);
  const view = newWinnerView();
  let lastKeyRow: Buffer | undefined;
  const visit: RecountVisitor['visit'] = (key, row, count, isIntact) => {
    const isHint = key[0] === keyFamilies.hint;
    if (!isIntact) {
      if (isHint) countHintRow(key, row, count);
      return;
    }
    const recordKey = parseRecordKey(isHint ? parseHintKey(key).dataKey : key);
    if (recordKey.isElement) filter.foundElement(recordKey);
    else filter.found(recordKey);
    if (!isHint) discovery.found(recordKey, row);
    if (isHint) countHint(key, row, count);
    else {
      const counted = countedRecordState(row, flushTimestamps.of(recordKey.db), view);
      const state = recordKey.isElement ? countedElementState(counted) : counted;
      for (const index of countersForState(recordKey.db, state)) count(index, 1);
      count(liveBytesCounter(recordKey.db), liveBytesOf(key, row, counted));
      // A crash may have followed the revival of an expired collection (records/expired-elements.ts).
      if (!recordKey.isElement) lastKeyRow = row;
      else if (counted === 'shadowed' && lastKeyRow && statusUnderKey(lastKeyRow, row))
        discovery.onLeftover(parentRecordKey(recordKey));
      observer.found(recordKey, key, row, flushTimestamps.of(recordKey.db));
      if (recordKey.db === clusterDatabase) slotCounts?.found(recordKey, state);
    }
  };
  const end: RecountVisitor['end'] = (isComplete) => {
    filter.endRecount(isComplete);
    observer.endRecount();
    slotCounts?.endRecount();
  };
  return { visit, end };
}

/** Reads the flush timestamps from the first intact copy in the snapshot. */
async function readFlushTimestamps(
  snapshot: Snapshot,
  store: Pick<Store, 'verify'>,
): Promise<FlushTimestamps> {
  for (const key of metadataCopyNames(flushMetaName).map(nodeMetadataKey)) {
    const row = await snapshot.get(key);
    if (row === undefined || !store.verify(key, row)) continue;
    return FlushTimestamps.decode(row.subarray(rowBodyStart, rowBodyEnd(row)));
  }
  return FlushTimestamps.none(0);
}
