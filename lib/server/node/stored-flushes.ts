/** The flush stamps that a node finds when it starts (storage/records/flush-stamps.ts). */

import type { System } from '../../base/runtime/ports.ts';
import { damaged, readKept, readRow } from '../../cluster/membership/kept-rows.ts';
import { metaKey } from '../../storage/engine/keys.ts';
import type { Store } from '../../storage/engine/store.ts';
import {
  FlushStamps,
  flushMetaName,
  reclaimedMetaName,
} from '../../storage/records/flush-stamps.ts';

/** Throws if both copies are damaged: flushed keys would show again. */
export async function flushedStamps(
  store: Store,
  databases: number,
  system: System,
): Promise<FlushStamps> {
  const found = await readKept(store, flushMetaName, FlushStamps.decode, system);
  return found ?? FlushStamps.none(databases);
}

/** If the row is damaged, the space is reclaimed once more. */
export async function reclaimedStamps(store: Store, databases: number): Promise<FlushStamps> {
  const found = await readRow(store, metaKey(reclaimedMetaName), FlushStamps.decode);
  return found === undefined || found === damaged ? FlushStamps.none(databases) : found;
}
