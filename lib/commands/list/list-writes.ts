/** List writes other than pushes and pops: LSET, LINSERT, LREM and LTRIM. */

import { mapKey } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import {
  positionAfter,
  positionBefore,
  positionBetween,
} from '../../model/collections/list-positions.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { ranksOfValue } from '../../model/collections/pages/ordering.ts';
import { ok } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { type ElementsHandler, notifyCollectionChanged } from '../collections/elements.ts';
import { type CommandContext, listTiebreakers, wallMsOf } from '../core/command.ts';
import { listEvent } from '../notifications/notifier.ts';
import { argument, isKeyword, parseClampedInteger } from '../protocol/arguments.ts';
import { mayBeWatched } from '../transactions/content-stamps.ts';
import { removeItemSpans, removeItems } from './list-operations.ts';
import { listItemAt, parseListRange } from './list-reads.ts';

export const lset: ElementsHandler = (items, call, args) => {
  if (items.size === 0) throw new RedisError('ERR no such key');
  const item = listItemAt(items, argument(args, 2));
  if (item === undefined) throw new RedisError('ERR index out of range');
  items.set(item.name, mapKey(argument(args, 3)));
  notifyCollectionChanged(call, argument(args, 1), listEvent('lset'), items);
  return ok;
};

/** Parses the direction of LINSERT: true for BEFORE, false for AFTER. */
export function isInsertBefore(args: readonly Buffer[]): boolean {
  if (isKeyword(args[2], 'before')) return true;
  if (isKeyword(args[2], 'after')) return false;
  throw new RedisError(syntaxError);
}

export const linsert: ElementsHandler = (items, call, args) => {
  if (items.size === 0) return 0;
  const [pivot] = ranksOfValue(items.ranked('name'), mapKey(argument(args, 3)));
  if (pivot === undefined) return -1;
  const position = positionAt(items, isInsertBefore(args) ? pivot : pivot + 1, call);
  items.add(position, mapKey(argument(args, 4)));
  notifyCollectionChanged(call, argument(args, 1), listEvent('linsert'), items);
  return items.size;
};

/** Generates a position (sort key) that places a new item at index `rank`. */
function positionAt(items: KeyElements, rank: number, call: CommandContext): string {
  const ranked = items.ranked('name');
  const tiebreaker = listTiebreakers(call)();
  const left = ranked.at(rank - 1)?.name;
  const right = ranked.at(rank)?.name;
  if (left === undefined) return positionBefore(right, wallMsOf(call), tiebreaker);
  if (right === undefined) return positionAfter(left, wallMsOf(call), tiebreaker);
  return positionBetween(left, right, tiebreaker);
}

export const lrem: ElementsHandler = (items, call, args) => {
  const count = parseClampedInteger(argument(args, 2));
  const wanted = mapKey(argument(args, 3));
  const removed: Element[] = [];
  const ranked = items.ranked('name');
  for (const rank of ranksOfValue(ranked, wanted, count < 0)) {
    call.deps.health.heartbeat();
    if (removed.push(ranked.at(rank) as Element) === Math.abs(count)) break;
  }
  removeItems({ call, key: argument(args, 1), elements: items }, removed);
  if (removed.length > 0)
    notifyCollectionChanged(call, argument(args, 1), listEvent('lrem'), items);
  return removed.length;
};

/**
 * Makes WATCH see a modification, as Redis does for an LTRIM that removes nothing. Rewriting an
 * existing item instead would undo a concurrent pop on the other side of a network partition.
 */
function advanceVersion(items: KeyElements, call: CommandContext): void {
  const position = positionAt(items, items.size, call);
  items.add(position, '');
  items.delete(position);
}

export const ltrim: ElementsHandler = (items, call, args) => {
  const { size } = items;
  if (size === 0) return ok;
  const { from, to } = parseListRange(args, size);
  removeItemSpans({ call, key: argument(args, 1), elements: items }, [
    [0, from],
    [to, size],
  ]);
  if (items.size === size && mayBeWatched(items)) advanceVersion(items, call);
  notifyCollectionChanged(call, argument(args, 1), listEvent('ltrim'), items);
  return ok;
};
