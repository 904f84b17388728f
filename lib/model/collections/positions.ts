/**
 * The positions of the items of a list: the names of its elements, whose bytes sort as the items
 * do. Part of the stored format.
 *
 *   position = step, or several      `abc` comes before `abcdef`, and that before `abd`
 *   step     = number | mark         7 and 6 bytes
 *
 * What is pushed to the right end has the time as its number, and to the left end minus the time.
 * So positions stay short however long a queue is in use, and what was pushed on two sides of a
 * split lies in the order in which it came. The mark is random, like an actor: two items never have
 * the same position.
 *
 * An item between two others takes a free number between theirs, or else one more step behind the
 * left one. Numbers are taken at a distance, so going on at the same place needs no further steps.
 */
import { mapKey, room, stampBytes, writeStamp, writeU48 } from '../../base/bytes.ts';

const stepBytes = stampBytes + 6;
/** Numbers lie between this and its negative. */
const numberMax = 2 ** 52;
/** A node would have to push 256 items in each millisecond to be ahead of the clock. */
const numbersPerMs = 256;
/** Between an item and the next one inserted beside it, where there is room. */
const distance = 2 ** 20;

/** The position of an item that is pushed behind the last one; undefined: the list is empty. */
export function positionAfter(last: string | undefined, nowMs: number, mark: number): string {
  const now = nowMs * numbersPerMs;
  return step(last === undefined ? now : Math.max(now, numberAt(last, 0) + 1), mark);
}

/** The elements of a new list with these items. `mark` draws one for each. */
export function* itemsFrom(
  items: readonly string[],
  nowMs: number,
  mark: () => number,
): Generator<readonly [position: string, item: string]> {
  let last: string | undefined;
  for (const item of items) {
    last = positionAfter(last, nowMs, mark());
    yield [last, item];
  }
}

/** The position of an item that is pushed before the first one. */
export function positionBefore(first: string | undefined, nowMs: number, mark: number): string {
  const now = -nowMs * numbersPerMs;
  return step(first === undefined ? now : Math.min(now, numberAt(first, 0) - 1), mark);
}

/** A position between two different ones. */
export function positionBetween(left: string, right: string, mark: number): string {
  let at = 0;
  while (left.length > at && left.startsWith(right.slice(at, at + stepBytes), at)) at += stepBytes;
  const path = left.slice(0, at);
  const to = numberAt(right, at);
  if (left.length === at) return path + step(to - distance, mark);
  const from = numberAt(left, at);
  const free = Math.floor((to - from) / 2);
  if (free > 0) return path + step(from + Math.min(free, distance), mark);
  const next = at + stepBytes;
  const number = left.length === next ? 0 : numberAt(left, next) + distance;
  return left.slice(0, next) + step(number, mark);
}

function step(number: number, mark: number): string {
  const bytes = room(stepBytes);
  writeU48(bytes, mark, writeStamp(bytes, number + numberMax, 0));
  return mapKey(bytes);
}

function numberAt(position: string, at: number): number {
  let number = 0;
  for (let next = at; next < at + stampBytes; next += 1) {
    number = number * 256 + position.charCodeAt(next);
  }
  return number - numberMax;
}
