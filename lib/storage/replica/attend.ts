/**
 * Processes one cleanup index entry. An entry can be orphaned when a corrupt record, whose cleanup
 * time is unreadable, is overwritten. Orphaned entries are deleted.
 */
import { StoreError } from '../../base/errors.ts';
import { noop } from '../../base/later.ts';
import { parseAgendaKey } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { agendaKeyOf } from '../records/agenda.ts';
import { placeOfStorageKey } from '../records/place.ts';
import type { StoredRecord } from '../records/stored-record.ts';
import type { Replica } from './replica.ts';
import type { Deed } from './upkeep.ts';

/**
 * Runs `decide` through `RecordMaintenance.maintain` on the record that the index entry refers to.
 */
export async function attend(
  replica: Replica,
  store: Store,
  agendaKey: Buffer,
  decide: (stored: StoredRecord, forgotten: boolean) => Deed,
): Promise<void> {
  const { dataKey } = parseAgendaKey(agendaKey);
  const drop = (): PromiseLike<void> =>
    store.write([{ key: agendaKey, row: undefined, previous: undefined }]);
  try {
    await replica.upkeep.maintain(placeOfStorageKey(dataKey), (stored, forgotten) => {
      const isOurs = stored && agendaKeyOf(dataKey, stored)?.equals(agendaKey);
      if (stored !== undefined && isOurs === true) return decide(stored, forgotten);
      drop().then(noop, noop);
      return 'keep';
    });
  } catch (error) {
    // A corrupt record cannot be evaluated or purged, so only its index entry is deleted.
    if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
    await drop();
  }
}
