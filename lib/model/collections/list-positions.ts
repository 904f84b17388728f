/**
 * List positions. Each list item is an element whose name is its position, and positions sort
 * bytewise in list order. This encoding is part of the storage format.
 *
 *   position = one or more segments    `abc` sorts before `abcdef`, which sorts before `abd`
 *   segment  = number | nonce          7 and 6 bytes
 *
 * A push to the right uses the current time as the number, and a push to the left uses the negated
 * time. Positions therefore stay short however long a queue is in use, and items pushed on both
 * sides of a network partition merge in time order. The random nonce keeps positions unique.
 *
 * An item inserted between two others takes a free number between theirs or, if there is none,
 * extends the left position by a segment. Numbers are spaced out so that repeated inserts at the
 * same point need no more segments.
 */

import { allocPooled, mapKey, timestampBytes, writeTimestamp, writeU48 } from '../../base/bytes.ts';

const segmentBytes = timestampBytes + 6;
/** Upper bound on the absolute value of a segment number. */
const maxNumber = 2 ** 52;
/** Positions run ahead of the clock only if a node pushes more than 256 items per millisecond. */
const numbersPerMs = 256;
const maxListLength = 2 ** 36;
/** Preferred gap between an inserted item and its neighbour. */
const insertGap = 2 ** 20;

/**
 * Returns the position for an item pushed at the tail. `last` is undefined if the list is empty.
 */
export function positionAfter(last: string | undefined, nowMs: number, nonce: number): string {
  const now = nowMs * numbersPerMs;
  return encodeSegment(last === undefined ? now : Math.max(now, numberAt(last, 0) + 1), nonce);
}

/**
 * Assigns positions to the items of a new list, calling `nonce` once per item. They end before the
 * current time, so that a node that has not seen them still pushes beyond them. For a list
 * that arrives in pieces, `preceding` is the number of earlier items.
 */
export function* assignListPositions(
  items: readonly string[],
  nowMs: number,
  nonce: () => number,
  preceding?: number,
): Generator<readonly [position: string, item: string]> {
  let number =
    nowMs * numbersPerMs - (preceding === undefined ? items.length : maxListLength - preceding);
  for (const item of items) {
    yield [encodeSegment(number, nonce()), item];
    number += 1;
  }
}

/** Returns the position for an item pushed at the head. */
export function positionBefore(first: string | undefined, nowMs: number, nonce: number): string {
  const now = -nowMs * numbersPerMs;
  return encodeSegment(first === undefined ? now : Math.min(now, numberAt(first, 0) - 1), nonce);
}

/** Returns a position that sorts strictly between `left` and `right`, which must differ. */
export function positionBetween(left: string, right: string, nonce: number): string {
  let at = 0;
  while (left.length > at && left.startsWith(right.slice(at, at + segmentBytes), at))
    at += segmentBytes;
  const path = left.slice(0, at);
  const to = numberAt(right, at);
  if (left.length === at) return path + encodeSegment(to - insertGap, nonce);
  const from = numberAt(left, at);
  const free = Math.floor((to - from) / 2);
  if (free > 0) return path + encodeSegment(from + Math.min(free, insertGap), nonce);
  const next = at + segmentBytes;
  const number = left.length === next ? 0 : numberAt(left, next) + insertGap;
  return left.slice(0, next) + encodeSegment(number, nonce);
}

function encodeSegment(number: number, nonce: number): string {
  const bytes = allocPooled(segmentBytes);
  writeU48(bytes, nonce, writeTimestamp(bytes, number + maxNumber, 0));
  return mapKey(bytes);
}

function numberAt(position: string, at: number): number {
  let number = 0;
  for (let next = at; next < at + timestampBytes; next += 1) {
    number = number * 256 + position.charCodeAt(next);
  }
  return number - maxNumber;
}
