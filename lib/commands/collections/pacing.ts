/**
 * Loop helpers for commands on very large collections. They send heartbeats (`HealthPort.goesOn`)
 * while they run, so that other ring members do not mark this node as down.
 */
import { heartbeatMinItems } from '../../base/long-turns.ts';
import type { Element } from '../../model/collections/ordering.ts';
import type { RankIndex } from '../../model/collections/ranked.ts';
import type { Call } from '../core/command.ts';

/** Like `Array.from`, but sends heartbeats during long loops. */
export function mapPaced<T, U>({ ports }: Call, items: Iterable<T>, make: (item: T) => U): U[] {
  const made: U[] = [];
  for (const item of items) if (made.push(make(item)) >= heartbeatMinItems) ports.health.goesOn();
  return made;
}

export function listPaced<T>(call: Call, items: Iterable<T>): T[] {
  return mapPaced(call, items, (item) => item);
}

/** Like `RankIndex.slice`, but sends heartbeats for large ranges. */
export function slicePaced(
  call: Call,
  ranked: RankIndex,
  [from, to]: readonly [from: number, to: number],
  reverse = false,
): readonly Element[] {
  if (to - from < heartbeatMinItems) return ranked.slice(from, to, reverse);
  return listPaced(call, ranked.range(from, to, reverse));
}

/**
 * A comparison is much cheaper than a typical loop iteration, so sorts call the heartbeat hook less
 * often.
 */
const comparisonsPerStep = 64;

/** Like `toSorted`, but sends heartbeats while sorting large arrays. */
export function sortedPaced<T>(
  { ports }: Call,
  items: readonly T[],
  compare: (a: T, b: T) => number,
): T[] {
  if (items.length < heartbeatMinItems) return items.toSorted(compare);
  let count = 0;
  return items.toSorted((a, b) => {
    count += 1;
    if (count % comparisonsPerStep === 0) ports.health.goesOn();
    return compare(a, b);
  });
}
