/**
 * ZPOPMIN, ZPOPMAX and ZMPOP. The blocking variants reuse `popMembers` and `popFromFirstSortedSet`.
 */
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { nullArray, type Reply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { changed, elementsToChange, onFirstKey } from '../collections/elements.ts';
import { aloneOfCounted, popsFromFirst } from '../collections/key-by-key.ts';
import { slicePaced } from '../collections/pacing.ts';
import { type PopRequest, popRequest } from '../collections/pop-request.ts';
import type { Call, Handler } from '../core/command.ts';
import { countedKeys } from '../metadata/command-metadata.ts';
import { sortedSetEvent } from '../notifications/notifier.ts';
import { argument, integerWithin } from '../protocol/arguments.ts';
import type { Span } from './bounds.ts';
import { membersReply, memberWithScore } from './replies.ts';

/** The ends of a sorted set from which members can be popped. */
export const popEnds = ['min', 'max'] as const;
export type PopEnd = (typeof popEnds)[number];

const popEvents = { min: sortedSetEvent('zpopmin'), max: sortedSetEvent('zpopmax') } as const;

/** Above this many members, deleting them one by one takes seconds. See `KeyElements.deleteAll`. */
const spareWrites = 50_000;

/** Removes and returns the members in a range of ranks. */
export function takeOut(call: Call, members: KeyElements, span: Span): readonly Element[] {
  const taken = slicePaced(call, members.ranked('value'), span);
  members.deleteAll(taken, spareWrites);
  return taken;
}

/** Pops up to `count` members from the given end. */
export function popFrom(call: Call, key: Buffer, end: PopEnd, count: number): readonly Element[] {
  const members = elementsToChange(call, key, 'sortedSet');
  const { size } = members;
  const [from, to] = end === 'min' ? [0, count] : [size - count, size];
  const popped = members.ranked('value').slice(from, to, end === 'max');
  members.pop(popped, () => members.deleteAll(popped, spareWrites));
  if (popped.length > 0) changed(call, key, popEvents[end], members);
  return popped;
}

/**
 * Pops from the first non-empty sorted set. The reply has its key and the members with their
 * scores.
 */
export function popFirst(call: Call, { keys, end, count }: PopRequest<PopEnd>): Reply {
  for (const key of keys) {
    const popped = popFrom(call, key, end, count);
    if (popped.length > 0) return [ownedCopy(key), popped.map(memberWithScore)];
  }
  return nullArray;
}

const keysOfPop = (args: readonly Buffer[]): readonly Buffer[] => countedKeys(args, 1);

export const zmpop: Handler = popsFromFirst(
  keysOfPop,
  (call, args) => popFirst(call, popRequest(args, 1, popEnds)),
  aloneOfCounted(1),
);

export function zpop(end: PopEnd): Handler {
  return onFirstKey((call, args) => {
    if (args.length > 3) throw new RedisError(syntaxError);
    const [, , given] = args;
    const notPositive = 'ERR value is out of range, must be positive';
    const count = given && integerWithin(given, 0, Number.MAX_SAFE_INTEGER, notPositive);
    const popped = popFrom(call, argument(args, 1), end, count ?? 1);
    if (count !== undefined) return membersReply(call, popped, true);
    return popped[0] === undefined ? [] : memberWithScore(popped[0]);
  });
}
