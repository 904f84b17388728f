/** Reads a row from the storage, where it is not in memory (rows.ts). */
import { emptyBytes } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { isLater, type Later, nothing } from '../../../base/later.ts';
import type { Store } from '../../engine/store.ts';
import type { Place } from '../../records/place.ts';

/**
 * read, read-past      remembers that there is nothing
 * read-past, overwrite a corrupt row counts as nothing
 */
export type Access = 'read' | 'read-past' | 'change' | 'overwrite';

export function load(
  store: Store,
  { storageKey }: Place,
  access: Access,
): Later<Buffer | 'corrupt' | undefined> {
  if (access === 'read' || access === 'change') return store.get(storageKey);
  try {
    const row = store.get(storageKey);
    return isLater(row) ? row.then((found) => found, passCorrupt) : row;
  } catch (error) {
    return passCorrupt(error);
  }
}

function passCorrupt(error: unknown): 'corrupt' {
  if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
  return 'corrupt';
}

/**
 * Reads a row that a unit has come upon, in the same turn, from a slow disk too: a unit that uses
 * many would run again for each that is late. Empty: there is none; undefined: the storage is being
 * opened, or it is corrupt.
 */
export function readNow(store: Store, { storageKey }: Place): Buffer | undefined {
  try {
    const row = store.get(storageKey, true);
    if (!isLater(row)) return row ?? emptyBytes;
    row.then(nothing, nothing);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
  }
  return undefined;
}
