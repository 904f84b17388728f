/** ZRANGE and its legacy variants, ZRANGESTORE, and the commands that count or remove a range. */
import { RedisError } from '../../base/errors.ts';
import type { Element } from '../../model/collections/ordering.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import {
  changed,
  elementsToChange,
  elementsToRead,
  onFirstKey,
  storeElements,
  together,
} from '../collections/elements.ts';
import { mapPaced, slicePaced } from '../collections/pacing.ts';
import type { Call, Handler } from '../core/command.ts';
import { sortedSetEvent } from '../notifications/notifier.ts';
import { argument, clampedInteger, firstTwoKeys, Options } from '../protocol/arguments.ts';
import { type Range, type RangeKind, rangeKinds } from './bounds.ts';
import { takeOut } from './pops.ts';
import { membersReply } from './replies.ts';

/**
 * Options implied by the command name, as in ZREVRANGEBYSCORE. Unset ones come from the arguments.
 */
interface Form {
  readonly by?: RangeKind;
  readonly isReverse?: boolean;
}

interface Query {
  readonly range: Range;
  readonly isReverse: boolean;
  readonly offset: number;
  /** Negative means no limit. */
  readonly count: number;
  readonly withScores: boolean;
}

/**
 * Parses `min max [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]`, starting at `from`.
 */
function readQuery(args: readonly Buffer[], from: number, form: Form, mayShow = true): Query {
  const options = new Options(args, from + 2);
  let { by, isReverse } = form;
  let [offset, count] = [0, -1];
  let withScores = false;
  while (!options.done) {
    if (mayShow && options.take('withscores')) withScores = true;
    else if (options.take('limit')) {
      const [first, second] = [options.value(), options.value()];
      offset = clampedInteger(first);
      count = clampedInteger(second);
    } else if (isReverse === undefined && options.take('rev')) isReverse = true;
    else if (by === undefined && options.take('byscore')) by = 'score';
    else if (by === undefined && options.take('bylex')) by = 'lex';
    else options.refuse();
  }
  by ??= 'rank';
  isReverse ??= false;
  if (count !== -1 && by === 'rank') throw new RedisError(limitOfRanks);
  if (by === 'rank') offset = 0;
  if (withScores && by === 'lex') throw new RedisError(scoresOfNames);
  const bounds = [argument(args, from), argument(args, from + 1)] as const;
  const [least, most] = isReverse && by !== 'rank' ? [bounds[1], bounds[0]] : bounds;
  return { range: rangeKinds[by](least, most, isReverse), isReverse, offset, count, withScores };
}

const limitOfRanks =
  'ERR syntax error, LIMIT is only supported in combination with either BYSCORE or BYLEX';
const scoresOfNames = 'ERR syntax error, WITHSCORES not supported in combination with BYLEX';

function membersIn(call: Call, members: KeyElements, query: Query): readonly Element[] {
  const { range, isReverse, offset, count } = query;
  const ranked = members.ranked('value');
  const [from, to] = range(ranked);
  if (offset < 0) return [];
  const left = count < 0 ? Number.POSITIVE_INFINITY : count;
  return isReverse
    ? slicePaced(call, ranked, [Math.max(from, to - offset - left), to - offset], true)
    : slicePaced(call, ranked, [from + offset, Math.min(to, from + offset + left)]);
}

export function zrange(form: Form = {}): Handler {
  return onFirstKey((call, args) => {
    const query = readQuery(args, 2, form);
    const members = elementsToRead(call, argument(args, 1), 'sortedSet');
    return membersReply(call, membersIn(call, members, query), query.withScores);
  });
}

export const zrangestore: Handler = together(firstTwoKeys, (call, args) => {
  const query = readQuery(args, 3, {}, false);
  const members = elementsToRead(call, argument(args, 2), 'sortedSet');
  const found = mapPaced(
    call,
    membersIn(call, members, query),
    ({ name, value }) => [name, value] as const,
  );
  const event = sortedSetEvent('zrangestore');
  return storeElements(call, argument(args, 1), 'sortedSet', found, event);
});

export function zcount(by: RangeKind): Handler {
  return onFirstKey((call, args) => {
    const range = rangeKinds[by](argument(args, 2), argument(args, 3));
    const members = elementsToRead(call, argument(args, 1), 'sortedSet');
    const [from, to] = range(members.ranked('value'));
    return Math.max(to - from, 0);
  });
}

export function zremrange(by: RangeKind): Handler {
  return onFirstKey((call, args) => {
    const range = rangeKinds[by](argument(args, 2), argument(args, 3));
    const key = argument(args, 1);
    const members = elementsToChange(call, key, 'sortedSet');
    const { length } = takeOut(call, members, range(members.ranked('value')));
    if (length > 0) changed(call, key, sortedSetEvent(`zremrangeby${by}`), members);
    return length;
  });
}
