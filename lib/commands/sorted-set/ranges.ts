/** ZRANGE and its legacy variants, ZRANGESTORE, and the commands that count or remove a range. */

import { RedisError } from '../../base/errors.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import type { RankSpan } from '../../model/collections/selection.ts';
import { Bulk } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import {
  atomicOnFirstKey,
  atomicOnKeys,
  elementsToChange,
  elementsToRead,
  notifyCollectionChanged,
  storeElements,
} from '../collections/elements.ts';
import { sliceWithHeartbeats } from '../collections/heartbeat-loops.ts';
import { handleIfLong, longReplyHandler } from '../collections/long-replies.ts';
import {
  type ComputedResult,
  computeInMemory,
  storeResult,
} from '../collections/stored-results.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { sortedSetEvent } from '../notifications/notifier.ts';
import {
  argument,
  firstTwoKeys,
  OptionReader,
  parseClampedInteger,
} from '../protocol/arguments.ts';
import { anyKeyIsRemote, keyOperation } from '../transactions/key-operations.ts';
import { type RangeKind, type RangeResolver, rangeParsers } from './bounds.ts';
import { removeRankRange } from './pops.ts';
import { membersReply, memberWithScore } from './replies.ts';

/**
 * Options implied by the command name, as in ZREVRANGEBYSCORE. Unset ones come from the arguments.
 */
interface RangeVariant {
  readonly by?: RangeKind;
  readonly isReverse?: boolean;
}

interface Query {
  readonly range: RangeResolver;
  readonly isReverse: boolean;
  readonly offset: number;
  /** Negative means no limit. */
  readonly count: number;
  readonly withScores: boolean;
}

/**
 * Parses `min max [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`, starting at `from`.
 */
function parseQuery(
  args: readonly Buffer[],
  from: number,
  variant: RangeVariant,
  allowWithScores = true,
): Query {
  const options = new OptionReader(args, from + 2);
  let { by, isReverse } = variant;
  let [offset, count] = [0, -1];
  let withScores = false;
  while (!options.done) {
    if (allowWithScores && options.take('withscores')) withScores = true;
    else if (options.take('limit')) {
      const [first, second] = [options.value(), options.value()];
      offset = parseClampedInteger(first);
      count = parseClampedInteger(second);
    } else if (isReverse === undefined && options.take('rev')) isReverse = true;
    else if (by === undefined && options.take('byscore')) by = 'score';
    else if (by === undefined && options.take('bylex')) by = 'lex';
    else options.reject();
  }
  by ??= 'rank';
  isReverse ??= false;
  if (count !== -1 && by === 'rank') throw new RedisError(limitByRankError);
  if (by === 'rank') offset = 0;
  if (withScores && by === 'lex') throw new RedisError(withScoresByLexError);
  const bounds = [argument(args, from), argument(args, from + 1)] as const;
  const [min, max] = isReverse && by !== 'rank' ? [bounds[1], bounds[0]] : bounds;
  return { range: rangeParsers[by](min, max, isReverse), isReverse, offset, count, withScores };
}

const limitByRankError =
  'ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX';
const withScoresByLexError = 'ERR syntax error, WITHSCORES not supported in combination with BYLEX';

function ranksIn(members: KeyElements, query: Query): RankSpan {
  const { range, isReverse, offset, count } = query;
  const [from, to] = range(members.ranked('value'));
  if (offset < 0) return [0, 0];
  const limit = count < 0 ? Number.POSITIVE_INFINITY : count;
  return isReverse
    ? [Math.max(from, to - offset - limit), to - offset]
    : [from + offset, Math.min(to, from + offset + limit)];
}

const memberReply = ({ name }: Element): Bulk => new Bulk(name);

export function zrange(variant: RangeVariant = {}): Handler {
  return longReplyHandler((call, args) => {
    const query = parseQuery(args, 2, variant);
    const { isReverse, withScores } = query;
    const key = argument(args, 1);
    const members = elementsToRead(call, key, 'sortedSet');
    const ranks = ranksIn(members, query);
    const handle = handleIfLong(call, key, members, {
      range: { from: ranks[0], to: ranks[1], isByValue: true, isReverse },
      shape: withScores ? 'pairs' : 'array',
      toReply: withScores ? memberWithScore : memberReply,
    });
    if (handle !== undefined) return handle;
    const found = sliceWithHeartbeats(call, members.ranked('value'), ranks, isReverse);
    return membersReply(call, found, withScores);
  });
}

function rangeToStore(call: CommandContext, key: Buffer, args: readonly Buffer[]): ComputedResult {
  const query = parseQuery(args, 3, {}, false);
  const members = elementsToRead(call, key, 'sortedSet');
  const [from, to] = ranksIn(members, query);
  return {
    kind: 'sortedSet',
    event: zrangestoreEvent,
    sources: [members],
    cost: to - from,
    *compute(into) {
      for (const { name, value } of members.ranked('value').range(from, to, query.isReverse))
        yield into.add(name, value);
    },
  };
}

const zrangestoreEvent = sortedSetEvent('zrangestore');
const remoteRangeToStore = keyOperation('zrangestore', (call, key, args: readonly Buffer[]) =>
  computeInMemory(call, rangeToStore(call, key, args)),
);

export const zrangestore: Handler = atomicOnKeys(firstTwoKeys, (call, args) => {
  const [target, source] = [argument(args, 1), argument(args, 2)];
  if (!anyKeyIsRemote(call, [source]))
    return storeResult(call, target, rangeToStore(call, source, args));
  const found = remoteRangeToStore(call, source, args);
  return storeElements(call, target, 'sortedSet', found, zrangestoreEvent);
});

export function zcount(by: RangeKind): Handler {
  return atomicOnFirstKey((call, args) => {
    const range = rangeParsers[by](argument(args, 2), argument(args, 3));
    const members = elementsToRead(call, argument(args, 1), 'sortedSet');
    const [from, to] = range(members.ranked('value'));
    return Math.max(to - from, 0);
  });
}

export function zremrange(by: RangeKind): Handler {
  return atomicOnFirstKey((call, args) => {
    const range = rangeParsers[by](argument(args, 2), argument(args, 3));
    const key = argument(args, 1);
    const members = elementsToChange(call, key, 'sortedSet');
    const count = removeRankRange({ call, key, elements: members }, range(members.ranked('value')));
    if (count > 0) notifyCollectionChanged(call, key, sortedSetEvent(`zremrangeby${by}`), members);
    return count;
  });
}
