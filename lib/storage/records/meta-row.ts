/** Reads collection metadata from a key's stored row, usually without decoding the record. */
import { timestampBytes } from '../../base/bytes.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import { siblingKind } from '../../model/causal/record.ts';
import { dotBytes, kindMask, newWinnerView, peekWinner } from '../../model/causal/record-codec.ts';
import {
  coversDot,
  emptyVersionVector,
  type VersionVector,
} from '../../model/causal/version-vector.ts';
import { isExpired, withoutFlushed } from '../../model/causal/visibility.ts';
import { activeSnapshots } from './base-snapshots.ts';
import { activePacks, includesPack, storedPacks } from './packed-elements.ts';
import { noPacks, type Pack, PackCursor } from './packs.ts';
import { isPackedRow, readRecord, recordStart, versionVectorIn } from './stored-record.ts';

/**
 * Returns the collection kind code of the winning sibling, even if it has expired, or 0 if it is
 * not a collection. This runs on every write, so the common case avoids decoding.
 */
export function storedCollectionKind(row: Buffer): number {
  const at = recordStart(row);
  const actors = row[at + 1] as number;
  const siblings = row[at + 2] as number;
  if (actors < 128 && siblings < 2) {
    const kind =
      siblings === 0 ? 0 : (row[at + soleKindAt + actors * dotBytes] as number) & kindMask;
    if (kind !== siblingKind.collection) return 0;
  }
  const { kind, valueStart } = peekWinner(row, at, winnerView);
  return kind === siblingKind.collection && winnerView.siblings > 0
    ? (row[valueStart] as number)
    : 0;
}

/**
 * Returns the kind code of the collection that readers see. Returns 0 if they see no collection, or
 * if the row must be decoded to find out.
 */
export function visibleCollectionKind(
  row: Buffer,
  flushTimestamp: Timestamp,
  nowMs: number,
): number {
  const code = storedCollectionKind(row);
  if (code === 0) return 0;
  const { order, expireAtMs } = winnerView;
  return order > flushTimestamp && !isExpired(expireAtMs, nowMs) ? code : 0;
}

/** Like `activeSnapshots`, but takes a stored row and usually avoids decoding it. */
export function activeSnapshotsInRow(row: Buffer): VersionVector {
  if (storedCollectionKind(row) === 0) return emptyVersionVector;
  const { siblings, valueStart, valueEnd } = winnerView;
  if (siblings === 1 && valueEnd - valueStart === 1) return emptyVersionVector;
  return activeSnapshots(readRecord(row));
}

/** Like `activePacks`, but takes a stored row and decodes it only if it has packs. */
export function activePacksInRow(row: Buffer, flushTimestamp: Timestamp = 0): readonly Pack[] {
  if (!isPackedRow(row)) return noPacks;
  return activePacks(withoutFlushed(readRecord(row), flushTimestamp), flushTimestamp);
}

/** Counts the elements in the packs that `row` adds to `previous`. */
export function countNewPackedElements(previous: Buffer | undefined, row: Buffer): number {
  const known = previous === undefined ? noPacks : storedPacks(readRecord(previous));
  let count = 0;
  for (const pack of activePacksInRow(row)) {
    if (includesPack(known, pack)) continue;
    for (const cursor = new PackCursor(pack); cursor.next();) count += 1;
  }
  return count;
}

/** True if the key has more than one concurrent value. */
export function hasSiblings(row: Buffer): boolean {
  return peekWinner(row, recordStart(row), winnerView).siblings > 1;
}

/**
 * True if both rows describe the same generation of a collection. Changing the TTL does not start a
 * new generation.
 */
export function isSameGeneration(before: Buffer, row: Buffer | undefined): boolean {
  if (row === undefined || storedCollectionKind(row) === 0) return false;
  const { order } = peekWinner(row, recordStart(row), winnerView);
  return peekWinner(before, recordStart(before), winnerView).order === order;
}

/**
 * True if every write to the element is covered by the metadata row's version vector or hidden by
 * the flush timestamp.
 */
export function supersedesElement(
  meta: Buffer,
  element: Buffer,
  flushTimestamp: Timestamp = 0,
): boolean {
  const vv = versionVectorIn(meta);
  return versionVectorIn(element).every(
    (dot) => dot.timestamp <= flushTimestamp || coversDot(vv, dot),
  );
}

/**
 * True if the version vector has advanced since `before` for any actor other than that of the
 * winning sibling.
 */
export function supersedesMoreWrites(before: Buffer, row: Buffer): boolean {
  const { dotActor: own } = peekWinner(row, recordStart(row), winnerView);
  const known = versionVectorIn(before);
  return versionVectorIn(row).some((dot) => dot.actor !== own && !coversDot(known, dot));
}

/**
 * Offset of a sole sibling's kind byte, not counting the version vector: format, two one-byte
 * counts, actor index and timestamp.
 */
const soleKindAt = 3 + 1 + timestampBytes;
const winnerView = newWinnerView();
