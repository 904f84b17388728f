/**
 * Finds the record of an agenda row. The row may be left over from a corrupt record that was
 * replaced without knowing its agenda row; then it is removed.
 */
import { StoreError } from '../../base/errors.ts';
import { nothing } from '../../base/later.ts';
import { parseAgendaKey } from '../engine/keys.ts';
import type { Store } from '../engine/store.ts';
import { agendaKeyOf } from '../records/agenda.ts';
import { placeOfStorageKey } from '../records/place.ts';
import type { StoredRecord } from '../records/stored-record.ts';
import type { Replica } from './replica.ts';
import type { Deed } from './upkeep.ts';

/** Calls `Upkeep.maintain` with `decide` for the record of the agenda row. */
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
      drop().then(nothing, nothing);
      return 'keep';
    });
  } catch (error) {
    // A corrupt record can be neither judged nor forgotten.
    if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
    await drop();
  }
}
