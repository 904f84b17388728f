/**
 * Node metadata rows, such as the node's identity and flush timestamps. They are not counted as
 * records.
 */
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { StoreChange } from './batch-row.ts';
import { nodeMetadataKey } from './keys.ts';
import { buildChecksummedRow, type Crc32, rowBodyEnd, rowBodyStart } from './row.ts';

interface RowSource {
  get(key: Buffer): MaybePromise<Buffer | undefined>;
}

/**
 * Returns the row names for metadata that is stored twice to survive the corruption of one copy.
 */
export function metadataCopyNames(name: string): readonly [first: string, second: string] {
  return [name, `${name}-1`];
}

export function encodeMetadataCopies(
  name: string,
  bytes: Buffer,
  crc32: Crc32,
): readonly StoreChange[] {
  return metadataCopyNames(name).map((copy) => encodeNodeMetadata(copy, bytes, crc32));
}

export function encodeNodeMetadata(name: string, bytes: Buffer, crc32: Crc32): StoreChange {
  return encodeMetadataRow(nodeMetadataKey(name), bytes, crc32);
}

export function encodeMetadataRow(key: Buffer, bytes: Buffer, crc32: Crc32): StoreChange {
  const row = buildChecksummedRow(
    key,
    bytes.length,
    (target, offset) => target.set(bytes, offset),
    crc32,
  );
  return { key, row, previous: undefined };
}

/** Reads the node metadata stored under `name`. Throws `corrupt` if the row fails its checksum. */
export function readNodeMetadata(store: RowSource, name: string): Promise<Buffer | undefined> {
  return readMetadataValue(store, nodeMetadataKey(name));
}

/** Like `readNodeMetadata`, but takes a full storage key. */
export async function readMetadataValue(
  store: RowSource,
  key: Buffer,
): Promise<Buffer | undefined> {
  const row = await store.get(key);
  return row?.subarray(rowBodyStart, rowBodyEnd(row));
}
