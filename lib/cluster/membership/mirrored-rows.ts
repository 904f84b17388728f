/**
 * Critical node metadata, stored in two rows that are written in one batch so that either copy can
 * be lost. If both are corrupt, the operator must intervene: a node never guesses its identity or
 * its Paxos promises (rule: corruption is not absence).
 */
import { CodecError } from '../../base/byte-reader.ts';
import { StoreError } from '../../base/errors.ts';
import { type Deferred, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { StoreChange } from '../../storage/engine/batch-row.ts';
import { nodeMetadataKey } from '../../storage/engine/keys.ts';
import {
  encodeMetadataCopies,
  metadataCopyNames,
  readMetadataValue,
} from '../../storage/engine/node-metadata.ts';
import type { Store } from '../../storage/engine/store.ts';
import { IdentityError } from './identity.ts';

export class MetadataLostError extends IdentityError {}

/** Marks a row that exists but cannot be read. */
export const corruptRow = Symbol('damaged');

export function sealMirrored(
  name: string,
  bytes: Buffer,
  { hashes }: System,
): readonly StoreChange[] {
  return encodeMetadataCopies(name, bytes, hashes.crc32);
}

export function removeMirrored(name: string): readonly StoreChange[] {
  return metadataCopyNames(name).map(removeMetadataRow);
}

export function removeMetadataRow(name: string): StoreChange {
  return { key: nodeMetadataKey(name), row: undefined, previous: undefined };
}

/**
 * Returns the first intact copy, or undefined if neither exists. Throws an `IdentityError` if only
 * corrupt copies exist. It also repairs the other copy, so call it before anything else writes this
 * row.
 */
export async function readMirrored<T>(
  store: Store,
  name: string,
  decode: (bytes: Buffer) => T,
  system: System,
): Promise<T | undefined> {
  const read = (bytes: Buffer) => ({ bytes, value: decode(bytes) });
  const copies = await Promise.all(
    metadataCopyNames(name).map((copy) => readMetadataRow(store, nodeMetadataKey(copy), read)),
  );
  const [intact, second] = copies.filter((copy) => copy !== undefined && copy !== corruptRow);
  if (copies.includes(corruptRow)) {
    if (intact === undefined) throw metadataLostError(name);
    system.log.warning('one of the two copies of a metadata row is damaged', { row: name });
  }
  if (intact !== undefined && second?.bytes.equals(intact.bytes) !== true) {
    // If the disk is full, the repair is retried on the next start.
    await store.write(sealMirrored(name, intact.bytes, system)).then(noop, noop);
  }
  return intact?.value;
}

export async function readMetadataRow<T>(
  store: Store,
  key: Buffer,
  decode: (bytes: Buffer) => T,
): Promise<T | typeof corruptRow | undefined> {
  try {
    const bytes = await readMetadataValue(store, key);
    return bytes && decode(bytes);
  } catch (error) {
    const isCorrupt = error instanceof StoreError && error.code === 'corrupt';
    if (!isCorrupt && !(error instanceof CodecError)) throw error;
    return corruptRow;
  }
}

export function metadataLostError(name: string): MetadataLostError {
  return new MetadataLostError(`the ${name} of this node is damaged: restore the data directory`);
}

/**
 * Writes and syncs in the same tick, so that the batch itself is synced. A batch that was
 * acknowledged before its sync could be lost in a power failure, and an empty node with a missing
 * batch refuses to start.
 */
export function writeSynced(store: Store, changes: readonly StoreChange[]): Deferred<void> {
  store.write(changes).listen(noop, noop);
  return store.sync();
}
