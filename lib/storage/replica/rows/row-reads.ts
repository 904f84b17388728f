/** Reads rows from storage after a cache miss (row-store.ts). */
import { emptyBytes } from '../../../base/bytes.ts';
import { StoreError } from '../../../base/errors.ts';
import { isPromise, type MaybePromise, noop } from '../../../base/maybe-promise.ts';
import type { Store } from '../../engine/store.ts';
import type { RecordKey } from '../../records/record-key.ts';

/**
 * How a row is accessed. `read` and `read-ignoring-corrupt` cache the absence of a key. `read-ignoring-corrupt` and
 * `overwrite` treat a corrupt row as absent instead of failing.
 */
export type RowAccess = 'read' | 'read-ignoring-corrupt' | 'change' | 'overwrite';

export function loadRow(
  store: Store,
  { storageKey }: RecordKey,
  access: RowAccess,
): MaybePromise<Buffer | 'corrupt' | undefined> {
  if (access === 'read' || access === 'change') return store.get(storageKey);
  try {
    const row = store.get(storageKey);
    return isPromise(row) ? row.then((found) => found, catchCorrupt) : row;
  } catch (error) {
    return catchCorrupt(error);
  }
}

function catchCorrupt(error: unknown): 'corrupt' {
  if (!(error instanceof StoreError && error.code === 'corrupt')) throw error;
  return 'corrupt';
}

/**
 * Reads a row synchronously, even from a slow disk, because a transaction would have to rerun for
 * every asynchronous read. Returns an empty buffer if the key is absent, or undefined if the row is
 * corrupt or storage is reopening.
 */
export function readRowSync(store: Store, { storageKey }: RecordKey): Buffer | undefined {
  try {
    const row = store.get(storageKey, true);
    if (!isPromise(row)) return row ?? emptyBytes;
    row.then(noop, noop);
  } catch (error) {
    if (!(error instanceof StoreError)) throw error;
  }
  return undefined;
}
