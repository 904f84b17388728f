/**
 * Lists on the hot path, where `flatMap` would take ten times as long for a handful of items, and
 * lists of any length, which no call takes as its arguments.
 */

/** The list with one more item. An empty one is replaced: `push` would make room for seventeen. */
export function pushed<T>(list: T[], item: T): T[] {
  if (list.length === 0) return [item];
  list.push(item);
  return list;
}

/** All that `of` finds for each item, in order. */
export function flatOf<T, U>(items: Iterable<T>, of: (item: T) => Iterable<U>): U[] {
  let all: U[] = [];
  for (const item of items) for (const one of of(item)) all = pushed(all, one);
  return all;
}

/** What `of` finds for each item, without those for which there is none. */
export function foundOf<T, U>(items: Iterable<T>, of: (item: T) => U | undefined): U[] {
  let all: U[] = [];
  for (const item of items) {
    const one = of(item);
    if (one !== undefined) all = pushed(all, one);
  }
  return all;
}

/** The highest number that `of` finds for an item, and 0 at least. */
export function highestOf<T>(items: Iterable<T>, of: (item: T) => number): number {
  let highest = 0;
  for (const item of items) highest = Math.max(highest, of(item));
  return highest;
}
