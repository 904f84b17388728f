/**
 * Critical node metadata, stored in two rows that are written in one batch so that either copy can
 * be lost. If both are corrupt, the operator must intervene: a node never guesses its identity or
 * its Paxos promises (rule: corruption is not absence).
 */
import { CodecError } from '../../base/byte-reader.ts';
import { StoreError } from '../../base/errors.ts';
import { type Deferred, noop } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { StoreChange } from '../../storage/engine/batch-row.ts';
import { nodeMetadataKey } from '../../storage/engine/keys.ts';
import { encodeMetadataCopies, metadataCopyNames, readFact } from '../../storage/engine/meta.ts';
import type { Store } from '../../storage/engine/store.ts';
import { IdentityError } from './identity.ts';

export class LostFact extends IdentityError {}

/** Marks a row that exists but cannot be read. */
export const damaged = Symbol('damaged');

export function sealKept(name: string, bytes: Buffer, { hashes }: System): readonly StoreChange[] {
  return encodeMetadataCopies(name, bytes, hashes.crc32);
}

export function removeKept(name: string): readonly StoreChange[] {
  return metadataCopyNames(name).map(removeRow);
}

export function removeRow(name: string): StoreChange {
  return { key: nodeMetadataKey(name), row: undefined, previous: undefined };
}

/**
 * Returns the first intact copy, or undefined if neither exists. Throws an `IdentityError` if only
 * corrupt copies exist. It also repairs the other copy, so call it before anything else writes this
 * row.
 */
export async function readKept<T>(
  store: Store,
  name: string,
  decode: (bytes: Buffer) => T,
  system: System,
): Promise<T | undefined> {
  const read = (bytes: Buffer) => ({ bytes, fact: decode(bytes) });
  const copies = await Promise.all(
    metadataCopyNames(name).map((copy) => readRow(store, nodeMetadataKey(copy), read)),
  );
  const [sound, second] = copies.filter((copy) => copy !== undefined && copy !== damaged);
  if (copies.includes(damaged)) {
    if (sound === undefined) throw damageOf(name);
    system.log.warning('one of the two copies of a metadata row is damaged', { row: name });
  }
  if (sound !== undefined && second?.bytes.equals(sound.bytes) !== true) {
    // If the disk is full, the repair is retried on the next start.
    await store.write(sealKept(name, sound.bytes, system)).then(noop, noop);
  }
  return sound?.fact;
}

export async function readRow<T>(
  store: Store,
  key: Buffer,
  decode: (bytes: Buffer) => T,
): Promise<T | typeof damaged | undefined> {
  try {
    const bytes = await readFact(store, key);
    return bytes && decode(bytes);
  } catch (error) {
    const isCorrupt = error instanceof StoreError && error.code === 'corrupt';
    if (!isCorrupt && !(error instanceof CodecError)) throw error;
    return damaged;
  }
}

export function damageOf(what: string): LostFact {
  return new LostFact(`the ${what} of this node is damaged: restore the data directory`);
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
