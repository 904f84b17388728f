/**
 * Facts of this node that it must not lose: each lies in two rows, written in one batch, so that a
 * damaged copy is no loss. Where both are damaged only the operator can help: what a node has
 * promised or been is never guessed (rule: no guessing).
 */
import { CodecError } from '../../base/byte-reader.ts';
import { StoreError } from '../../base/errors.ts';
import { type Deferred, nothing } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Change } from '../../storage/engine/batch-row.ts';
import { metaKey } from '../../storage/engine/keys.ts';
import { copiesOf, readFact, sealCopies } from '../../storage/engine/meta.ts';
import type { Store } from '../../storage/engine/store.ts';
import { IdentityError } from './identity.ts';

export class LostFact extends IdentityError {}

/** A row that is there and cannot be read. */
export const damaged = Symbol('damaged');

export function sealKept(name: string, bytes: Buffer, { hashes }: System): readonly Change[] {
  return sealCopies(name, bytes, hashes.crc32);
}

export function removeKept(name: string): readonly Change[] {
  return copiesOf(name).map(removeRow);
}

export function removeRow(name: string): Change {
  return { key: metaKey(name), row: undefined, previous: undefined };
}

/**
 * The first copy that is sound; undefined: neither is there. Throws an IdentityError. The other one
 * is written anew unless it is the same, so call this before anything else writes the fact.
 */
export async function readKept<T>(
  store: Store,
  name: string,
  decode: (bytes: Buffer) => T,
  system: System,
): Promise<T | undefined> {
  const read = (bytes: Buffer) => ({ bytes, fact: decode(bytes) });
  const copies = await Promise.all(
    copiesOf(name).map((copy) => readRow(store, metaKey(copy), read)),
  );
  const [sound, second] = copies.filter((copy) => copy !== undefined && copy !== damaged);
  if (copies.includes(damaged)) {
    if (sound === undefined) throw damageOf(name);
    system.log.warning('one of two copies is damaged', { row: name });
  }
  if (sound !== undefined && second?.bytes.equals(sound.bytes) !== true) {
    // On a full disk the next start tries again.
    await store.write(sealKept(name, sound.bytes, system)).then(nothing, nothing);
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
 * Both in one turn, so that the batch is a synced one. A batch that is acknowledged first could be
 * missed after a power cut, and an empty node that misses something refuses to start.
 */
export function writeSynced(store: Store, changes: readonly Change[]): Deferred<void> {
  store.write(changes).listen(nothing, nothing);
  return store.sync();
}
