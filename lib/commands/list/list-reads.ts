/** Read-only list commands: LRANGE, LINDEX and LPOS. */

import { mapKey } from '../../base/bytes.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { ranksOfValue } from '../../model/collections/pages/ordering.ts';
import { Bulk } from '../../redis/resp/reply.ts';
import { type ElementsHandler, toBulkOrNull } from '../collections/elements.ts';
import { mapWithHeartbeats, sliceWithHeartbeats } from '../collections/heartbeat-loops.ts';
import { handleIfLong } from '../collections/long-replies.ts';
import {
  argument,
  OptionReader,
  parseClampedInteger,
  parseIntegerInRange,
} from '../protocol/arguments.ts';

const maxRank = Number.MAX_SAFE_INTEGER;

/** Converts `start` and `stop`, which may be negative, to the index range [from, to). */
export function parseListRange(
  args: readonly Buffer[],
  size: number,
): { readonly from: number; readonly to: number } {
  const [start, stop] = [
    parseClampedInteger(argument(args, 2)),
    parseClampedInteger(argument(args, 3)),
  ];
  const from = Math.max(start < 0 ? size + start : start, 0);
  const to = Math.min(stop < 0 ? size + stop : stop, size - 1) + 1;
  return from < to ? { from, to } : { from: 0, to: 0 };
}

export const lrange: ElementsHandler = (items, call, args) => {
  const range = parseListRange(args, items.size);
  const toReply = ({ value }: Element): Bulk => new Bulk(value);
  return (
    handleIfLong(call, argument(args, 1), items, { range, shape: 'array', toReply }) ??
    mapWithHeartbeats(
      call,
      sliceWithHeartbeats(call, items.ranked('name'), [range.from, range.to]),
      toReply,
    )
  );
};

/** Returns the item at `index`. A negative index counts from the tail. */
export function listItemAt(
  items: Parameters<ElementsHandler>[0],
  index: Buffer,
): Element | undefined {
  const rank = parseClampedInteger(index);
  return items.ranked('name').at(rank < 0 ? items.size + rank : rank);
}

export const lindex: ElementsHandler = (items, _, args) =>
  items.size === 0 ? null : toBulkOrNull(listItemAt(items, argument(args, 2))?.value);

export interface LposOptions {
  /** RANK: the first match to return. A negative rank searches from the tail. */
  readonly rank: number;
  /**
   * COUNT: the number of matches to return, or 0 for all. If undefined, the reply is a single index
   * instead of an array.
   */
  readonly count: number | undefined;
  /** MAXLEN: the maximum number of items to compare, or 0 for no limit. */
  readonly maxItems: number;
}

export function parseLposOptions(args: readonly Buffer[]): LposOptions {
  const options = new OptionReader(args, 3);
  let rank = 1;
  let count: number | undefined;
  let maxItems = 0;
  while (!options.done) {
    if (options.take('rank')) {
      rank = parseClampedInteger(options.value());
      if (rank === 0) options.reject(zeroRankError);
    } else if (options.take('count')) {
      count = parseIntegerInRange(options.value(), 0, maxRank, "ERR COUNT can't be negative");
    } else if (options.take('maxlen')) {
      maxItems = parseIntegerInRange(options.value(), 0, maxRank, "ERR MAXLEN can't be negative");
    } else options.reject();
  }
  return { rank, count, maxItems };
}

const zeroRankError =
  "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
  'or use negative to start from the end of the list';

export const lpos: ElementsHandler = (items, _, args) => {
  const value = mapKey(argument(args, 2));
  const { rank, count, maxItems } = parseLposOptions(args);
  const found: number[] = [];
  let skipped = 1;
  for (const at of ranksOfValue(items.ranked('name'), value, rank < 0, maxItems || items.size)) {
    if (skipped < Math.abs(rank)) skipped += 1;
    else if (found.push(at) === (count ?? 1)) break;
  }
  return count === undefined ? (found[0] ?? null) : found;
};
