/** ZREM, ZSCORE, ZMSCORE, ZRANK, ZRANDMEMBER and ZSCAN. */

import { mapKey } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { decodeScore } from '../../model/collections/scores.ts';
import { Bulk, nullArray } from '../../redis/resp/reply.ts';
import type { RedisVersion } from '../../redis/version.ts';
import { removeNamed } from '../collections/bulk-removal.ts';
import {
  collectionReader,
  collectionScanHandler,
  type ElementsHandler,
  elementNamesFrom,
  notifyCollectionChanged,
  toBulkOrNull,
} from '../collections/elements.ts';
import { sampleElements, sampleWithReplacement } from '../collections/sampling.ts';
import type { Handler } from '../core/command.ts';
import { sortedSetEvent } from '../notifications/notifier.ts';
import { argument, isKeyword, parseClampedInteger } from '../protocol/arguments.ts';
import { wrongArgumentCount } from '../protocol/errors.ts';
import { isRedis74, redisVersionOf } from '../protocol/redis-version.ts';
import { membersReply, scoreReply } from './replies.ts';

export const zrem: ElementsHandler = (members, call, args) => {
  const removed = removeNamed(
    { call, key: argument(args, 1), elements: members },
    elementNamesFrom(args, 2),
  );
  if (removed > 0)
    notifyCollectionChanged(call, argument(args, 1), sortedSetEvent('zrem'), members);
  return removed;
};

export const zscore: ElementsHandler = (members, _, args) =>
  scoreReply(members.get(mapKey(argument(args, 2))));

export const zmscore: ElementsHandler = (members, _, args) =>
  elementNamesFrom(args, 2).map((name) => scoreReply(members.get(name)));

export function zrank(command: 'zrank' | 'zrevrank'): Handler {
  const run: ElementsHandler = (members, _, args) => {
    const withScore = args.length === 4;
    const name = mapKey(argument(args, 2));
    const value = members.get(name);
    if (value === undefined) return withScore ? nullArray : null;
    const ascending = members.ranked('value').rankOf({ name, value });
    const rank = command === 'zrank' ? ascending : members.size - 1 - ascending;
    return withScore ? [rank, scoreReply(value)] : rank;
  };
  const read = collectionReader('sortedSet', run);
  return (call, args) => {
    if (args.length === 3 || (args.length === 4 && isKeyword(args[3], 'withscore')))
      return read(call, args);
    const isSyntaxError = args.length === 4 && isRedis74(call.deps);
    throw new RedisError(isSyntaxError ? syntaxError : wrongArgumentCount(command));
  };
}

/** If the count covers the whole set, members are returned by descending score, as in Redis. */
export const zrandmember: ElementsHandler = (members, call, args) => {
  const picking = { call, args, elements: members };
  if (args.length === 2) return toBulkOrNull(sampleWithReplacement(picking, 1)[0]?.name);
  const isAll = parseClampedInteger(argument(args, 2)) >= members.size;
  const picked = isAll
    ? members.ranked('value').range(0, members.size, true)
    : sampleElements(picking);
  return membersReply(call, picked, args.length > 3);
};

export const zscan: Handler = collectionScanHandler('sortedSet', (members, { deps }) => ({
  source: members,
  all: () => members.ranked('value').range(),
  toReplies: ({ name, value }) => [
    new Bulk(name),
    formatScanScore(decodeScore(value), redisVersionOf(deps)),
  ],
}));

/** Formats a ZSCAN score. Large integers have no exponent, matching small sorted sets in Redis. */
function formatScanScore(score: number, version: RedisVersion): string {
  const isInteger = Number.isInteger(score) && Math.abs(score) <= 2 ** 62;
  return isInteger ? BigInt(score).toString() : version.formatDouble(score);
}
