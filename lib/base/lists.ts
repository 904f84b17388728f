/**
 * Array helpers for the hot path, where `flatMap` is ten times slower on a few items, and for
 * arrays that are too long to spread as arguments.
 */

/**
 * Appends an item and returns the array. An empty array is replaced, because `push` would allocate
 * capacity for 17 elements.
 */
export function pushed<T>(list: T[], item: T): T[] {
  if (list.length === 0) return [item];
  list.push(item);
  return list;
}

/** A faster `flatMap` that accepts any iterable. */
export function flatOf<T, U>(items: Iterable<T>, of: (item: T) => Iterable<U>): U[] {
  let all: U[] = [];
  for (const item of items) for (const one of of(item)) all = pushed(all, one);
  return all;
}

/** Maps each item and drops the undefined results. */
export function foundOf<T, U>(items: Iterable<T>, of: (item: T) => U | undefined): U[] {
  let all: U[] = [];
  for (const item of items) {
    const one = of(item);
    if (one !== undefined) all = pushed(all, one);
  }
  return all;
}

/** Returns the largest value of `select` over the items, but at least 0. */
export function highestOf<T>(items: Iterable<T>, of: (item: T) => number): number {
  let highest = 0;
  for (const item of items) highest = Math.max(highest, of(item));
  return highest;
}
