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

/** For a short row, a loop is faster than the call into native code. */
function mayHaveHeader(row: Buffer): boolean {
  if (row.length > maxShortRowBytes) return row.includes(fieldHeaderPrefix);
  const [first, second] = [fieldHeaderPrefix[0], fieldHeaderPrefix[1]];
  for (let at = row.length - fieldHeaderPrefix.length; at >= 0; at -= 1)
    if (row[at] === first && row[at + 1] === second) return true;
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
