/**
 * Processes one cleanup index entry. An entry can be orphaned when a corrupt record, whose cleanup
 * time is unreadable, is overwritten. Orphaned entries are deleted.
 */
import { StoreError } from '../../base/errors.ts';
import { noop } from '../../base/maybe-promise.ts';
import { parseCleanupIndexKey } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { cleanupKeyForRecord } from '../records/cleanup-index.ts';
import { parseRecordKey } from '../records/record-key.ts';
import type { StoredRecord } from '../records/stored-record.ts';
import type { MaintenanceAction } from './record-maintenance.ts';
import type { Replica } from './replica.ts';

/**
 * Runs `decide` through `RecordMaintenance.maintain` on the record that the index entry refers to.
 */
export async function processCleanupEntry(
  replica: Replica,
  store: Store,
  indexKey: Buffer,
  decide: (stored: StoredRecord, isFlushed: boolean) => MaintenanceAction,
): Promise<void> {
  const { dataKey } = parseCleanupIndexKey(indexKey);
  const drop = (): PromiseLike<void> =>
    store.write([{ key: indexKey, row: undefined, previous: undefined }]);
  try {
    await replica.maintenance.maintain(parseRecordKey(dataKey), (stored, isFlushed) => {
      const isCurrent = stored && cleanupKeyForRecord(dataKey, stored)?.equals(indexKey);
      if (stored !== undefined && isCurrent === true) return decide(stored, isFlushed);
      drop().then(noop, noop);
      return 'keep';
    });
  } catch (error) {
    // A corrupt record cannot be evaluated or purged, so only its index entry is deleted.
    if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
    await drop();
  }
}
