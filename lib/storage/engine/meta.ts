/**
 * Node metadata rows, such as the node's identity and flush timestamps. They are not counted as
 * records.
 */
import type { Change } from './batch-row.ts';
import { metaKey } from './keys.ts';
import { bodyEnd, bodyStart, type Crc32, sealRow } from './row.ts';
import type { Store } from './store.ts';

/**
 * Returns the row names for metadata that is stored twice to survive the corruption of one copy.
 */
export function copiesOf(name: string): readonly [first: string, second: string] {
  return [name, `${name}-1`];
}

export function sealCopies(name: string, bytes: Buffer, crc32: Crc32): readonly Change[] {
  return copiesOf(name).map((copy) => sealMeta(copy, bytes, crc32));
}

export function sealMeta(name: string, bytes: Buffer, crc32: Crc32): Change {
  return sealFact(metaKey(name), bytes, crc32);
}

export function sealFact(key: Buffer, bytes: Buffer, crc32: Crc32): Change {
  const row = sealRow(key, bytes.length, (target, offset) => target.set(bytes, offset), crc32);
  return { key, row, previous: undefined };
}

/** Reads the node metadata stored under `name`. Throws `corrupt` if the row fails its checksum. */
export function readMeta(store: Store, name: string): Promise<Buffer | undefined> {
  return readFact(store, metaKey(name));
}

/** Like `readNodeMetadata`, but takes a full storage key. */
export async function readFact(store: Store, key: Buffer): Promise<Buffer | undefined> {
  const row = await store.get(key);
  return row?.subarray(bodyStart, bodyEnd(row));
}
