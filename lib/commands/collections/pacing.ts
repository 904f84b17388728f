/**
 * Loops of a command over very many elements. Their steps are signs of life (`HealthPort.goesOn`), so
 * that the other members of a ring do not take this node for down.
 */
import { longMin } from '../../base/long-turns.ts';
import type { Element } from '../../model/collections/ordering.ts';
import type { Ranked } from '../../model/collections/ranked.ts';
import type { Call } from '../core/command.ts';

/** As `Array.from`. */
export function mapPaced<T, U>({ ports }: Call, items: Iterable<T>, make: (item: T) => U): U[] {
  const made: U[] = [];
  for (const item of items) if (made.push(make(item)) >= longMin) ports.health.goesOn();
  return made;
}

export function listPaced<T>(call: Call, items: Iterable<T>): T[] {
  return mapPaced(call, items, (item) => item);
}

/** As `Ranked.slice`. */
export function slicePaced(
  call: Call,
  ranked: Ranked,
  [from, to]: readonly [from: number, to: number],
  reverse = false,
): readonly Element[] {
  if (to - from < longMin) return ranked.slice(from, to, reverse);
  return listPaced(call, ranked.range(from, to, reverse));
}

/** A comparison is far shorter than a step. */
const comparisonsPerStep = 64;

/** As `toSorted`. */
export function sortedPaced<T>(
  { ports }: Call,
  items: readonly T[],
  compare: (a: T, b: T) => number,
): T[] {
  if (items.length < longMin) return items.toSorted(compare);
  let count = 0;
  return items.toSorted((a, b) => {
    count += 1;
    if (count % comparisonsPerStep === 0) ports.health.goesOn();
    return compare(a, b);
  });
}
