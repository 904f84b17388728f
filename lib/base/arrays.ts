/**
 * Array helpers for the hot path, where `flatMap` is ten times slower on a few items, and for
 * arrays that are too long to spread as arguments.
 */

/**
 * Appends an item and returns the array. An empty array is replaced, because `push` would allocate
 * capacity for 17 elements.
 */
export function appendItem<T>(list: T[], item: T): T[] {
  if (list.length === 0) return [item];
  list.push(item);
  return list;
}

/** A faster `flatMap` that accepts any iterable. */
export function fastFlatMap<T, U>(items: Iterable<T>, select: (item: T) => Iterable<U>): U[] {
  let results: U[] = [];
  for (const item of items) for (const value of select(item)) results = appendItem(results, value);
  return results;
}

/** Maps each item and drops the undefined results. */
export function mapDefined<T, U>(items: Iterable<T>, select: (item: T) => U | undefined): U[] {
  let results: U[] = [];
  for (const item of items) {
    const value = select(item);
    if (value !== undefined) results = appendItem(results, value);
  }
  return results;
}

/** Returns the largest value of `select` over the items, but at least 0. */
export function maxValueOf<T>(items: Iterable<T>, select: (item: T) => number): number {
  let highest = 0;
  for (const item of items) highest = Math.max(highest, select(item));
  return highest;
}
