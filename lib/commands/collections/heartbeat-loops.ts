/**
 * Loop helpers for commands on very large collections. They send heartbeats (`HealthDeps.heartbeat`)
 * while they run, so that other ring members do not mark this node as down.
 */
import { heartbeatMinItems } from '../../base/heartbeat-thresholds.ts';
import type { Element, RankIndex } from '../../model/collections/pages/ordering.ts';
import type { CommandContext } from '../core/command.ts';

/** Like `Array.from`, but sends heartbeats during long loops. */
export function mapWithHeartbeats<T, U>(
  { deps }: CommandContext,
  items: Iterable<T>,
  transform: (item: T) => U,
): U[] {
  const results: U[] = [];
  for (const item of items)
    if (results.push(transform(item)) >= heartbeatMinItems) deps.health.heartbeat();
  return results;
}

export function collectWithHeartbeats<T>(call: CommandContext, items: Iterable<T>): T[] {
  return mapWithHeartbeats(call, items, (item) => item);
}

/** Like `RankIndex.slice`, but sends heartbeats for large ranges. */
export function sliceWithHeartbeats(
  call: CommandContext,
  ranked: RankIndex,
  [from, to]: readonly [from: number, to: number],
  reverse = false,
): readonly Element[] {
  if (to - from < heartbeatMinItems) return ranked.slice(from, to, reverse);
  return collectWithHeartbeats(call, ranked.range(from, to, reverse));
}

/**
 * A comparison is much cheaper than a typical loop iteration, so sorts call the heartbeat hook less
 * often.
 */
const comparisonsPerStep = 64;

/** Like `toSorted`, but sends heartbeats while sorting large arrays. */
export function sortWithHeartbeats<T>(
  { deps }: CommandContext,
  items: readonly T[],
  compare: (a: T, b: T) => number,
): T[] {
  if (items.length < heartbeatMinItems) return items.toSorted(compare);
  let count = 0;
  return items.toSorted((a, b) => {
    count += 1;
    if (count % comparisonsPerStep === 0) deps.health.heartbeat();
    return compare(a, b);
  });
}
