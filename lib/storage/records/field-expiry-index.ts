/**
 * Maintains the cleanup index of hash fields (storage/engine/keys.ts). A row has one entry, at the
 * earliest expiry time that it contains, so the row alone determines its entry.
 */
import { emptyBytes, mapKey } from '../../base/bytes.ts';
import { chunkKind, decodeChunk } from '../../model/collections/chunks.ts';
import { fieldExpiryOf, fieldHeaderPrefix } from '../../model/collections/hash-fields.ts';
import type { StoreChange } from '../engine/batch-row.ts';
import { elementKinds, isChunkKey } from '../engine/element-keys.ts';
import { cleanupIndexKey, topLevelKeyLength } from '../engine/keys.ts';
import { readRecord } from './stored-record.ts';

const never = Number.POSITIVE_INFINITY;
const maxShortRowBytes = 160;

/** Appends the updates for a changed element or chunk row. Returns the time of its new entry. */
export function addFieldIndexChanges(
  changes: StoreChange[],
  key: Buffer,
  previous: Buffer | undefined,
  row: Buffer | undefined,
): number {
  const metaKeyBytes = topLevelKeyLength(key);
  const isChunk = isChunkKey(key, metaKeyBytes);
  if (!isChunk && key[metaKeyBytes] !== elementKinds.hash) return never;
  const before = earliestExpiryIn(previous, isChunk);
  const after = earliestExpiryIn(row, isChunk);
  if (before !== never && before !== after)
    changes.push({ ...fieldIndexEntry(before, key), row: undefined });
  if (after !== never) changes.push(fieldIndexEntry(after, key));
  return after;
}

export function fieldIndexEntry(atMs: number, key: Buffer): StoreChange {
  return { key: cleanupIndexKey('fields', atMs, key), row: emptyBytes, previous: undefined };
}

const { indexOf } = Uint8Array.prototype;

/** For a short row, searching for one byte is faster than `Buffer.includes`. */
function mayHaveHeader(row: Buffer): boolean {
  if (row.length > maxShortRowBytes) return row.includes(fieldHeaderPrefix);
  const first = fieldHeaderPrefix[0] as number;
  for (let at = indexOf.call(row, first); at >= 0; at = indexOf.call(row, first, at + 1))
    if (row[at + 1] === fieldHeaderPrefix[1]) return true;
  return false;
}

function earliestExpiryIn(row: Buffer | undefined, isChunk: boolean): number {
  if (row === undefined || !mayHaveHeader(row)) return never;
  let earliest = never;
  const consider = (stored: string): void => {
    earliest = Math.min(earliest, fieldExpiryOf(stored) || never);
  };
  for (const { bytes } of readRecord(row).siblings) {
    if (!isChunk) consider(mapKey(bytes.subarray(0, 2 * fieldHeaderPrefix.length)));
    else if (chunkKind(bytes) === elementKinds.hash)
      for (const { value } of decodeChunk(bytes)) consider(value);
  }
  return earliest;
}
