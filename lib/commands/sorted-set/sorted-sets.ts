/**
 * Sorted set commands. Each member is stored as the name of a collection element. The element's
 * value is the score, encoded so that values sort in score order (`model/collections/scores.ts`).
 */

import {
  collectionReader,
  collectionWriter,
  pointAccess,
  pointReader,
  withArgumentCheck,
} from '../collections/elements.ts';
import { checkSampleArgs } from '../collections/sampling.ts';
import type { Command } from '../core/command.ts';
import { firstArgumentKey, firstTwoArgumentKeys } from '../metadata/command-metadata.ts';
import { blockingSortedSetCommands } from './blocking-pops.ts';
import { zmscore, zrandmember, zrank, zrem, zscan, zscore } from './members.ts';
import { zmpop, zpop } from './pops.ts';
import { zcount, zrange, zrangestore, zremrange } from './ranges.ts';
import {
  createZsetOperationHandler,
  createZsetStoreHandler,
  zintercard,
} from './sorted-set-operations.ts';
import { sloppyEffectOfZadd, zadd, zincrby } from './zadd.ts';

const group = 'sorted-set';
const onKey = { group, keys: firstArgumentKey, overlaps: true, path: 'transaction' } as const;
const onKeys = { group, overlaps: 'after-execution' } as const;
const write = { ...onKey, flags: ['write', 'denyoom', 'fast'] } as const;
const remove = { ...onKey, flags: ['write', 'fast'] } as const;
const read = { ...onKey, flags: ['readonly', 'fast'] } as const;
const readMany = { ...onKey, flags: ['readonly'] } as const;

const memberCommands: readonly Command[] = [
  {
    ...write,
    name: 'zadd',
    arity: -4,
    sloppy: sloppyEffectOfZadd,
    since: '1.2.0',
    summary: 'Add one or more members to a sorted set, or update their scores',
    syntax: 'key [NX | XX] [GT | LT] [CH] [INCR] score member [score member ...]',
    ...pointAccess('writes', zadd),
  },
  {
    ...write,
    name: 'zincrby',
    arity: 4,
    sloppy: 'increments',
    since: '1.2.0',
    summary: 'Increment the score of a member in a sorted set',
    syntax: 'key increment member',
    ...pointAccess('writes', zincrby),
  },
  {
    ...remove,
    name: 'zrem',
    arity: -3,
    sloppy: 'removes',
    since: '1.2.0',
    summary: 'Remove one or more members from a sorted set',
    syntax: 'key member [member ...]',
    handler: collectionWriter('sortedSet', zrem),
  },
  {
    ...read,
    name: 'zscore',
    arity: 3,
    since: '1.2.0',
    summary: 'Get the score of a member in a sorted set',
    syntax: 'key member',
    ...pointReader('sortedSet', zscore),
  },
  {
    ...read,
    name: 'zmscore',
    arity: -3,
    since: '6.2.0',
    summary: 'Get the scores of the given members in a sorted set',
    syntax: 'key member [member ...]',
    ...pointReader('sortedSet', zmscore),
  },
  {
    ...read,
    name: 'zcard',
    arity: 2,
    since: '1.2.0',
    summary: 'Get the number of members in a sorted set',
    syntax: 'key',
    handler: collectionReader('sortedSet', ({ size }) => size),
  },
  {
    ...read,
    name: 'zrank',
    arity: -3,
    since: '2.0.0',
    summary: 'Get the rank of a member in a sorted set, the lowest score being 0',
    syntax: 'key member [WITHSCORE]',
    handler: zrank('zrank'),
  },
  {
    ...read,
    name: 'zrevrank',
    arity: -3,
    since: '2.0.0',
    summary: 'Get the rank of a member in a sorted set, the highest score being 0',
    syntax: 'key member [WITHSCORE]',
    handler: zrank('zrevrank'),
  },
  {
    ...readMany,
    name: 'zrandmember',
    arity: -2,
    since: '6.2.0',
    summary: 'Get one or multiple random members from a sorted set',
    syntax: 'key [count [WITHSCORES]]',
    handler: withArgumentCheck(
      (args) => checkSampleArgs(args, 'withscores'),
      collectionReader('sortedSet', zrandmember),
    ),
  },
  {
    ...readMany,
    name: 'zscan',
    arity: -3,
    since: '2.8.0',
    summary: 'Incrementally iterate the members of a sorted set and their scores',
    syntax: 'key cursor [MATCH pattern] [COUNT count]',
    handler: zscan,
  },
];

const rangeCommands: readonly Command[] = [
  {
    ...readMany,
    name: 'zrange',
    arity: -4,
    since: '1.2.0',
    summary: 'Get a range of members in a sorted set',
    syntax: 'key start stop [BYSCORE | BYLEX] [REV] [LIMIT offset count] [WITHSCORES]',
    handler: zrange(),
  },
  {
    ...readMany,
    name: 'zrevrange',
    arity: -4,
    since: '1.2.0',
    summary: 'Get a range of members in a sorted set by rank, from the highest score down',
    syntax: 'key start stop [WITHSCORES]',
    handler: zrange({ by: 'rank', isReverse: true }),
  },
  {
    ...readMany,
    name: 'zrangebyscore',
    arity: -4,
    since: '1.0.5',
    summary: 'Get a range of members in a sorted set by score',
    syntax: 'key min max [WITHSCORES] [LIMIT offset count]',
    handler: zrange({ by: 'score', isReverse: false }),
  },
  {
    ...readMany,
    name: 'zrevrangebyscore',
    arity: -4,
    since: '2.2.0',
    summary: 'Get a range of members in a sorted set by score, from the highest down',
    syntax: 'key max min [WITHSCORES] [LIMIT offset count]',
    handler: zrange({ by: 'score', isReverse: true }),
  },
  {
    ...readMany,
    name: 'zrangebylex',
    arity: -4,
    since: '2.8.9',
    summary: 'Get a lexicographical range of members in a sorted set',
    syntax: 'key min max [LIMIT offset count]',
    handler: zrange({ by: 'lex', isReverse: false }),
  },
  {
    ...readMany,
    name: 'zrevrangebylex',
    arity: -4,
    since: '2.8.9',
    summary: 'Get a lexicographical range of members in a sorted set, in reverse order',
    syntax: 'key max min [LIMIT offset count]',
    handler: zrange({ by: 'lex', isReverse: true }),
  },
  {
    ...onKeys,
    name: 'zrangestore',
    arity: -5,
    keys: firstTwoArgumentKeys,
    flags: ['write', 'denyoom'],
    since: '6.2.0',
    summary: 'Store a range of members from a sorted set in another key',
    syntax: 'dst src min max [BYSCORE | BYLEX] [REV] [LIMIT offset count]',
    handler: zrangestore,
  },
  {
    ...read,
    name: 'zcount',
    arity: 4,
    since: '2.0.0',
    summary: 'Count the members in a sorted set with scores within the given values',
    syntax: 'key min max',
    handler: zcount('score'),
  },
  {
    ...read,
    name: 'zlexcount',
    arity: 4,
    since: '2.8.9',
    summary: 'Count the members in a sorted set within a lexicographical range',
    syntax: 'key min max',
    handler: zcount('lex'),
  },
  {
    ...onKey,
    name: 'zremrangebyrank',
    arity: 4,
    flags: ['write'],
    since: '2.0.0',
    summary: 'Remove all members in a sorted set within the given ranks',
    syntax: 'key start stop',
    handler: zremrange('rank'),
  },
  {
    ...onKey,
    name: 'zremrangebyscore',
    arity: 4,
    flags: ['write'],
    since: '1.2.0',
    summary: 'Remove all members in a sorted set within the given scores',
    syntax: 'key min max',
    handler: zremrange('score'),
  },
  {
    ...onKey,
    name: 'zremrangebylex',
    arity: 4,
    flags: ['write'],
    since: '2.8.9',
    summary: 'Remove all members in a sorted set within a lexicographical range',
    syntax: 'key min max',
    handler: zremrange('lex'),
  },
];

const popCommands: readonly Command[] = [
  {
    ...remove,
    name: 'zpopmin',
    arity: -2,
    since: '5.0.0',
    summary: 'Remove and return members with the lowest scores in a sorted set',
    syntax: 'key [count]',
    handler: zpop('min'),
  },
  {
    ...remove,
    name: 'zpopmax',
    arity: -2,
    since: '5.0.0',
    summary: 'Remove and return members with the highest scores in a sorted set',
    syntax: 'key [count]',
    handler: zpop('max'),
  },
  {
    ...onKeys,
    name: 'zmpop',
    arity: -4,
    keyCountAt: 1,
    flags: ['write', 'movablekeys'],
    since: '7.0.0',
    summary: 'Remove and return members from the first non-empty sorted set',
    syntax: 'numkeys key [key ...] <MIN | MAX> [COUNT count]',
    handler: zmpop,
  },
];

const operationDefaults = {
  ...onKeys,
  arity: -3,
  keyCountAt: 1,
  flags: ['readonly', 'movablekeys'],
} as const;
const storeDefaults = {
  ...onKeys,
  arity: -4,
  keys: firstArgumentKey,
  keyCountAt: 2,
  flags: ['write', 'denyoom', 'movablekeys'],
} as const;
const weightsSyntax = '[WEIGHTS weight [weight ...]] [AGGREGATE <SUM | MIN | MAX>]';

const operationCommands: readonly Command[] = [
  {
    ...operationDefaults,
    name: 'zunion',
    since: '6.2.0',
    summary: 'Add multiple sorted sets',
    syntax: `numkeys key [key ...] ${weightsSyntax} [WITHSCORES]`,
    handler: createZsetOperationHandler('union'),
  },
  {
    ...operationDefaults,
    name: 'zinter',
    since: '6.2.0',
    summary: 'Intersect multiple sorted sets',
    syntax: `numkeys key [key ...] ${weightsSyntax} [WITHSCORES]`,
    handler: createZsetOperationHandler('inter'),
  },
  {
    ...operationDefaults,
    name: 'zdiff',
    since: '6.2.0',
    summary: 'Subtract multiple sorted sets',
    syntax: 'numkeys key [key ...] [WITHSCORES]',
    handler: createZsetOperationHandler('diff'),
  },
  {
    ...operationDefaults,
    name: 'zintercard',
    since: '7.0.0',
    summary: 'Intersect multiple sorted sets and return the cardinality of the result',
    syntax: 'numkeys key [key ...] [LIMIT limit]',
    handler: zintercard,
  },
  {
    ...storeDefaults,
    name: 'zunionstore',
    since: '2.0.0',
    summary: 'Add multiple sorted sets and store the resulting sorted set in a key',
    syntax: `destination numkeys key [key ...] ${weightsSyntax}`,
    handler: createZsetStoreHandler('union'),
  },
  {
    ...storeDefaults,
    name: 'zinterstore',
    since: '2.0.0',
    summary: 'Intersect multiple sorted sets and store the resulting sorted set in a key',
    syntax: `destination numkeys key [key ...] ${weightsSyntax}`,
    handler: createZsetStoreHandler('inter'),
  },
  {
    ...storeDefaults,
    name: 'zdiffstore',
    since: '6.2.0',
    summary: 'Subtract multiple sorted sets and store the resulting sorted set in a key',
    syntax: 'destination numkeys key [key ...]',
    handler: createZsetStoreHandler('diff'),
  },
];

export const sortedSetCommands: readonly Command[] = [
  ...memberCommands,
  ...rangeCommands,
  ...popCommands,
  ...blockingSortedSetCommands,
  ...operationCommands,
];
