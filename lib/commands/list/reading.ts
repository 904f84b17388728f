/** Commands that show items of a list and leave it as it is. */
import { mapKey } from '../../base/bytes.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { Bulk } from '../../redis/resp/reply.ts';
import { bulkOf, type OnElements } from '../collections/elements.ts';
import { mapPaced, slicePaced } from '../collections/pacing.ts';
import { argument, clampedInteger, integerWithin, Options } from '../protocol/arguments.ts';

const rankMax = Number.MAX_SAFE_INTEGER;

/** The ranks that `start` and `stop` mean, `to` not included; both may count from the end. */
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

/** The item of an index, which counts from the end if it is negative. */
export function itemAt(items: Parameters<OnElements>[0], index: Buffer): Element | undefined {
  const rank = clampedInteger(index);
  return items.ranked('name').at(rank < 0 ? items.size + rank : rank);
}

export const lindex: OnElements = (items, _, args) =>
  items.size === 0 ? null : bulkOf(itemAt(items, argument(args, 2))?.value);

export interface Search {
  /** The first match that counts; negative: from the end of the list. */
  readonly rank: number;
  /** How many matches are shown, 0: all; undefined: one, not in an array. */
  readonly count: number | undefined;
  /** How many items are compared; 0: all. */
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
