/** Reclaims disk space by deleting records that FLUSHDB has completely hidden (flush-timestamps.ts). */
import { StoreError } from '../../base/errors.ts';
import { dataRange, parseDataKey } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { parseRecordKey } from '../records/record-key.ts';
import type { Replica } from './replica.ts';
import { readRowPages } from './rows/row-pages.ts';

const pageRows = 256;

/** Number of pages processed at full speed before the scan starts yielding to client traffic. */
const unthrottledPages = 20;

/**
 * Deletes all flushed records. Returns false if it was stopped early. If another flush arrives, the
 * scan stops yielding to clients so that the disk does not fill up. A single node also deletes
 * corrupt rows, since no replica can repair them.
 */
export async function removeFlushedRecords(
  replica: Replica,
  store: Store,
  isSingleNode: boolean,
  isStopped: () => boolean,
): Promise<boolean> {
  const { flushed } = replica;
  let pages = 0;
  for await (const { rows } of readRowPages(store, { ...dataRange(), keysOnly: true }, pageRows)) {
    pages += 1;
    if (pages > unthrottledPages && !replica.flushed.isAheadOf(flushed))
      await replica.background.slice();
    if (isStopped()) return false;
    await Promise.all(rows.map(({ key }) => removeIfFlushed(replica, key, isSingleNode)));
  }
  return true;
}

/** A corrupt record cannot be evaluated, but must not block the cleanup of other records. */
async function removeIfFlushed(
  replica: Replica,
  key: Buffer,
  isSingleNode: boolean,
): Promise<void> {
  if (replica.flushed.of(parseDataKey(key).db) === 0) return;
  const { maintenance } = replica;
  const recordKey = parseRecordKey(key);
  try {
    await maintenance.maintain(recordKey, (_, isFlushed) => (isFlushed ? 'delete' : 'keep'));
  } catch (error) {
    if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
    if (isSingleNode) await maintenance.dropCorrupt(recordKey);
  }
}
