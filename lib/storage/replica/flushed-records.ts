/** Gives the space back of records that a flush has hidden completely (flush-stamps.ts). */
import { StoreError } from '../../base/errors.ts';
import { dataRange, parseDataKey } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { placeOfStorageKey } from '../records/place.ts';
import type { Replica } from './replica.ts';
import { pagesOf } from './rows/row-pages.ts';

/** How many rows are looked at together. */
const pageRows = 256;

/** So many pages take a moment; the others wait for the pauses that clients leave. */
const promptPages = 20;

/**
 * False if it was stopped before the end. It stops giving way to clients once another flush has
 * come, or the disk would fill up. `isAlone`: no other node can mend what is corrupt, so that goes
 * as well.
 */
export async function removeFlushed(
  replica: Replica,
  store: Store,
  isAlone: boolean,
  isStopped: () => boolean,
): Promise<boolean> {
  const { flushed } = replica;
  let pages = 0;
  for await (const { rows } of pagesOf(store, { ...dataRange(), keysOnly: true }, pageRows)) {
    pages += 1;
    if (pages > promptPages && !replica.flushed.isAheadOf(flushed))
      await replica.background.slice();
    if (isStopped()) return false;
    await Promise.all(rows.map(({ key }) => removeIfFlushed(replica, key, isAlone)));
  }
  return true;
}

/** A corrupt record cannot be judged; it must not hold up the others. */
async function removeIfFlushed(replica: Replica, key: Buffer, isAlone: boolean): Promise<void> {
  if (replica.flushed.of(parseDataKey(key).db) === 0) return;
  const { upkeep } = replica;
  const place = placeOfStorageKey(key);
  try {
    await upkeep.maintain(place, (_, isFlushed) => (isFlushed ? 'delete' : 'keep'));
  } catch (error) {
    if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
    if (isAlone) await upkeep.dropCorrupt(place);
  }
}
