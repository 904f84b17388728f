/** Read-only list commands: LRANGE, LINDEX and LPOS. */
import { mapKey } from '../../base/bytes.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { Bulk } from '../../redis/resp/reply.ts';
import { bulkOf, type OnElements } from '../collections/elements.ts';
import { mapPaced, slicePaced } from '../collections/pacing.ts';
import { argument, clampedInteger, integerWithin, Options } from '../protocol/arguments.ts';

const rankMax = Number.MAX_SAFE_INTEGER;

/** Converts `start` and `stop`, which may be negative, to the index range [from, to). */
export function ranksOf(
  args: readonly Buffer[],
  size: number,
): { readonly from: number; readonly to: number } {
  const [start, stop] = [clampedInteger(argument(args, 2)), clampedInteger(argument(args, 3))];
  const from = Math.max(start < 0 ? size + start : start, 0);
  const to = Math.min(stop < 0 ? size + stop : stop, size - 1) + 1;
  return from < to ? { from, to } : { from: 0, to: 0 };
}

export const lrange: OnElements = (items, call, args) => {
  const { from, to } = ranksOf(args, items.size);
  const shown = slicePaced(call, items.ranked('name'), [from, to]);
  return mapPaced(call, shown, ({ value }) => new Bulk(value));
};

/** Returns the item at `index`. A negative index counts from the tail. */
export function itemAt(items: Parameters<OnElements>[0], index: Buffer): Element | undefined {
  const rank = clampedInteger(index);
  return items.ranked('name').at(rank < 0 ? items.size + rank : rank);
}

export const lindex: OnElements = (items, _, args) =>
  items.size === 0 ? null : bulkOf(itemAt(items, argument(args, 2))?.value);

export interface Search {
  /** RANK: the first match to return. A negative rank searches from the tail. */
  readonly rank: number;
  /**
   * COUNT: the number of matches to return, or 0 for all. If undefined, the reply is a single index
   * instead of an array.
   */
  readonly count: number | undefined;
  /** MAXLEN: the maximum number of items to compare, or 0 for no limit. */
  readonly itemsMax: number;
}

export function searchOf(args: readonly Buffer[]): Search {
  const options = new Options(args, 3);
  let rank = 1;
  let count: number | undefined;
  let itemsMax = 0;
  while (!options.done) {
    if (options.take('rank')) {
      rank = clampedInteger(options.value());
      if (rank === 0) options.refuse(rankZero);
    } else if (options.take('count')) {
      count = integerWithin(options.value(), 0, rankMax, "ERR COUNT can't be negative");
    } else if (options.take('maxlen')) {
      itemsMax = integerWithin(options.value(), 0, rankMax, "ERR MAXLEN can't be negative");
    } else options.refuse();
  }
  return { rank, count, itemsMax };
}

const rankZero =
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
  'or use negative to start from the end of the list';

export const lpos: OnElements = (items, _, args) => {
  const value = mapKey(argument(args, 2));
  const { rank, count, itemsMax } = searchOf(args);
  const found: number[] = [];
  let skipped = 1;
  for (const at of items.ranked('name').ranksOf(value, rank < 0, itemsMax || items.size)) {
    if (skipped < Math.abs(rank)) skipped += 1;
    else if (found.push(at) === (count ?? 1)) break;
  }
  return count === undefined ? (found[0] ?? null) : found;
};
