/** The flush stamps that a node finds when it starts (records/flush-stamps.ts). */
import { damaged, readKept, readRow } from '../membership/kept-rows.ts';
import { FlushStamps, flushMetaName, reclaimedMetaName } from '../records/flush-stamps.ts';
import type { System } from '../runtime/ports.ts';
import { metaKey } from '../storage/keys.ts';
import type { Store } from '../storage/store.ts';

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
