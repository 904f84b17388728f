/**
 * ZPOPMIN, ZPOPMAX and ZMPOP. The blocking variants reuse `popMembers` and `popFromFirstSortedSet`.
 */

import { ownedCopy } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import type { RankSpan } from '../../model/collections/selection.ts';
import { nullArray, type Reply } from '../../redis/resp/reply.ts';
import { type RemovalTarget, removeElements, removeSpans } from '../collections/bulk-removal.ts';
import { numkeysRewriter, popFirstNonEmptyHandler } from '../collections/cross-shard.ts';
import {
  atomicOnFirstKey,
  elementsToChange,
  notifyCollectionChanged,
} from '../collections/elements.ts';
import { type MultiPopRequest, parseMultiPopRequest } from '../collections/pop-request.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { keysAfterNumkeys } from '../metadata/command-metadata.ts';
import { sortedSetEvent } from '../notifications/notifier.ts';
import { argument, parseIntegerInRange } from '../protocol/arguments.ts';
import { membersReply, memberWithScore } from './replies.ts';

/** The ends of a sorted set from which members can be popped. */
export const sortedSetEnds = ['min', 'max'] as const;
export type SortedSetEnd = (typeof sortedSetEnds)[number];

const popEvents = { min: sortedSetEvent('zpopmin'), max: sortedSetEvent('zpopmax') } as const;

/** Above this many members, deleting them one by one takes seconds. See `KeyElements.deleteAll`. */
const rewriteThreshold = 50_000;

/** Removes the members in a range of ranks, and returns their number. */
export function removeRankRange(target: RemovalTarget, span: RankSpan): number {
  return removeSpans(target, 'value', [span], rewriteThreshold);
}

/** Pops up to `count` members from the given end. */
export function popMembers(
  call: CommandContext,
  key: Buffer,
  end: SortedSetEnd,
  count: number,
): readonly Element[] {
  const members = elementsToChange(call, key, 'sortedSet');
  const { size } = members;
  const [from, to] = end === 'min' ? [0, count] : [size - count, size];
  const popped = members.ranked('value').slice(from, to, end === 'max');
  members.pop(popped, () =>
    removeElements({ call, key, elements: members }, popped, rewriteThreshold),
  );
  if (popped.length > 0) notifyCollectionChanged(call, key, popEvents[end], members);
  return popped;
}

/**
 * Pops from the first non-empty sorted set. The reply has its key and the members with their
 * scores.
 */
export function popFromFirstSortedSet(
  call: CommandContext,
  { keys, end, count }: MultiPopRequest<SortedSetEnd>,
): Reply {
  for (const key of keys) {
    const popped = popMembers(call, key, end, count);
    if (popped.length > 0) return [ownedCopy(key), popped.map(memberWithScore)];
  }
  return nullArray;
}

const zmpopKeys = (args: readonly Buffer[]): readonly Buffer[] => keysAfterNumkeys(args, 1);

export const zmpop: Handler = popFirstNonEmptyHandler(
  zmpopKeys,
  (call, args) => popFromFirstSortedSet(call, parseMultiPopRequest(args, 1, sortedSetEnds)),
  numkeysRewriter(1),
);

export function zpop(end: SortedSetEnd): Handler {
  return atomicOnFirstKey((call, args) => {
    if (args.length > 3) throw new RedisError(syntaxError);
    const [, , countArgument] = args;
    const notPositive = 'ERR value is out of range, must be positive';
    const count =
      countArgument && parseIntegerInRange(countArgument, 0, Number.MAX_SAFE_INTEGER, notPositive);
    const popped = popMembers(call, argument(args, 1), end, count ?? 1);
    if (count !== undefined) return membersReply(call, popped, true);
    return popped[0] === undefined ? [] : memberWithScore(popped[0]);
  });
}
