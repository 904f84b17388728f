/** What the row of a key says about its elements. */
import { stampBytes } from '../../base/bytes.ts';
import { siblingKind } from '../../model/causal/record.ts';
import { dotBytes, kindMask, newWinnerView, peekWinner } from '../../model/causal/record-codec.ts';
import type { Stamp } from '../../model/causal/stamp-clock.ts';
import { covered, nothingSeen, type VersionVector } from '../../model/causal/version-vector.ts';
import { isExpired } from '../../model/causal/visible.ts';
import { fillsIn } from './fills.ts';
import { readRecord, recordStart, versionVectorIn } from './stored-record.ts';

/**
 * The code of the collection that the key shows, or did before it expired; 0: none. Called for
 * every write, so the usual row is not decoded.
 */
export function collectionIn(row: Buffer): number {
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
 * The code of the collection that readers are shown; 0: they are shown something else or nothing,
 * or the row has to be decoded to tell.
 */
export function collectionShownIn(row: Buffer, flushStamp: Stamp, nowMs: number): number {
  const code = collectionIn(row);
  if (code === 0) return 0;
  const { order, expireAtMs } = winnerView;
  return order > flushStamp && !isExpired(expireAtMs, nowMs) ? code : 0;
}

/** See `fillsIn`. The usual row is not decoded. */
export function fillsOf(row: Buffer): VersionVector {
  if (collectionIn(row) === 0) return nothingSeen;
  const { siblings, valueStart, valueEnd } = winnerView;
  if (siblings === 1 && valueEnd - valueStart === 1) return nothingSeen;
  return fillsIn(readRecord(row));
}

/** Whether the key has several values, of writes that have not seen each other. */
export function hasSiblings(row: Buffer): boolean {
  return peekWinner(row, recordStart(row), winnerView).siblings > 1;
}

/** Whether the key still has the collection that it had, whatever its expiry is by now. */
export function isSameLife(before: Buffer, row: Buffer | undefined): boolean {
  if (row === undefined || collectionIn(row) === 0) return false;
  const { order } = peekWinner(row, recordStart(row), winnerView);
  return peekWinner(before, recordStart(before), winnerView).order === order;
}

/** Whether the row of a key has seen all that the row of an element has since this flush. */
export function covers(head: Buffer, element: Buffer, flushStamp: Stamp = 0): boolean {
  const vv = versionVectorIn(head);
  return versionVectorIn(element).every((dot) => dot.stamp <= flushStamp || covered(vv, dot));
}

/** Whether the key has come to cover writes other than the one that it shows. */
export function coversMore(before: Buffer, row: Buffer): boolean {
  const { dotActor: own } = peekWinner(row, recordStart(row), winnerView);
  const known = versionVectorIn(before);
  return versionVectorIn(row).some((dot) => dot.actor !== own && !covered(known, dot));
}

/** Format, two counts of one byte, place and stamp of the sibling. */
const soleKindAt = 3 + 1 + stampBytes;
const winnerView = newWinnerView();
