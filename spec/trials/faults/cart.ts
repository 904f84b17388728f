/**
 * Checker for the shopping cart workload of the Dynamo paper. A value is a list of items. A client
 * takes the union of all siblings, adds or removes an item, and writes back with their context. An
 * added item must remain until a client removes it. A removed item can reappear through a sibling
 * that still contains it (section 4.4 of the paper); that is counted but is not a violation.
 */
import type { Operation } from './history.ts';

const separator = ' ';

export function encodeCart(items: Iterable<string>): string {
  return [...items].join(separator);
}

export function mergeCartItems(siblings: readonly string[]): Set<string> {
  return new Set(siblings.flatMap((value) => (value === '' ? [] : value.split(separator))));
}

export interface CartVerdict {
  readonly lost: readonly string[];
  readonly back: readonly string[];
}

export function checkCart(live: readonly string[], writes: readonly Operation[]): CartVerdict {
  const found = mergeCartItems(live);
  const added = new Set<string>();
  /** Maps each removed item to whether its removal was acknowledged. */
  const removed = new Map<string, boolean>();
  for (const { value = '', seen = [], outcome } of writes) {
    if (outcome === 'refused') continue;
    const [before, after] = [mergeCartItems(seen), mergeCartItems([value])];
    for (const item of after) if (outcome === 'ok' && !before.has(item)) added.add(item);
    for (const item of before) {
      if (!after.has(item)) removed.set(item, outcome === 'ok' || removed.get(item) === true);
    }
  }
  return {
    lost: [...added].filter((item) => !found.has(item) && !removed.has(item)),
    back: [...removed].flatMap(([item, isAcknowledged]) =>
      isAcknowledged && found.has(item) ? [item] : [],
    ),
  };
}
