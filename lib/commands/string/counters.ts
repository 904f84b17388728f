/**
 * INCR and the other commands on numeric strings. They reply with the new value. The arithmetic,
 * its limits and its errors are in `model/strings/`.
 */

import { assert } from '../../base/assert.ts';
import { RedisError } from '../../base/errors.ts';
import { type MaybePromise, mapResult } from '../../base/maybe-promise.ts';
import { int64Min, parseInteger } from '../../model/strings/integers.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { UpdateResult } from '../../replication/operations/coordinator.ts';
import type { Command, CommandContext } from '../core/command.ts';
import { updateKey } from '../keyspace/access.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import { argument, parseInt64Argument } from '../protocol/arguments.ts';

function increment(call: CommandContext, key: Buffer, by: bigint): MaybePromise<Reply> {
  return mapResult(updateKey(call, key, { kind: 'increment', by }), integerReply);
}

function integerReply(result: UpdateResult): Reply {
  const value = result.after && parseInteger(result.after.bytes);
  assert(value !== undefined, 'an increment must produce an integer');
  return value;
}

function decrementBy(call: CommandContext, args: readonly Buffer[]): MaybePromise<Reply> {
  const by = parseInt64Argument(argument(args, 2));
  if (by === int64Min) throw new RedisError('ERR decrement would overflow');
  return increment(call, argument(args, 1), -by);
}

function incrementByFloat(call: CommandContext, args: readonly Buffer[]): MaybePromise<Reply> {
  const by = argument(args, 2).toString('latin1');
  return mapResult(
    updateKey(call, argument(args, 1), { kind: 'increment-float', by }),
    (result) => {
      assert(result.after !== undefined, 'a float increment must produce a value');
      return result.after.bytes;
    },
  );
}

const counter = {
  group: 'string',
  flags: ['write', 'denyoom', 'fast'],
  keys: firstArgumentKey,
  overlaps: true,
  sloppy: 'increments',
} as const;

export const counterCommands: readonly Command[] = [
  {
    ...counter,
    name: 'incr',
    arity: 2,
    since: '1.0.0',
    summary: 'Increment the integer value of a key by one',
    syntax: 'key',
    handler: (call, args) => increment(call, argument(args, 1), 1n),
  },
  {
    ...counter,
    name: 'decr',
    arity: 2,
    since: '1.0.0',
    summary: 'Decrement the integer value of a key by one',
    syntax: 'key',
    handler: (call, args) => increment(call, argument(args, 1), -1n),
  },
  {
    ...counter,
    name: 'incrby',
    arity: 3,
    since: '1.0.0',
    summary: 'Increment the integer value of a key by the given amount',
    syntax: 'key increment',
    handler: (call, args) =>
      increment(call, argument(args, 1), parseInt64Argument(argument(args, 2))),
  },
  {
    ...counter,
    name: 'decrby',
    arity: 3,
    since: '1.0.0',
    summary: 'Decrement the integer value of a key by the given number',
    syntax: 'key decrement',
    handler: decrementBy,
  },
  {
    ...counter,
    name: 'incrbyfloat',
    arity: 3,
    since: '2.6.0',
    summary: 'Increment the float value of a key by the given amount',
    syntax: 'key increment',
    handler: incrementByFloat,
  },
];
