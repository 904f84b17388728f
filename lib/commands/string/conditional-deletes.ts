/** DELEX and Valkey's DELIFEQ, which delete a string that has a given value, and DIGEST. */
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { atomicOnFirstKey } from '../collections/elements.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import {
  deleteKey,
  isCollection,
  lookUpForWrite,
  lookUpString,
  peekWhole,
} from '../keyspace/access.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import { argument, isKeyword } from '../protocol/arguments.ts';
import { wrongArgumentCount } from '../protocol/errors.ts';
import { comparisons, digestOf, isSatisfied } from './value-conditions.ts';

function deleteIf(call: CommandContext, key: Buffer, isDue: boolean): MaybePromise<Reply> {
  return isDue ? andThen(deleteKey(call, key), (before) => (before === undefined ? 0 : 1)) : 0;
}

const delexIf = atomicOnFirstKey((call, args) => {
  const key = argument(args, 1);
  return andThen(peekWhole(call, key), (current) => {
    if (current === undefined) return 0;
    if (isCollection(current))
      throw new RedisError('ERR Key should be of string type if conditions are specified');
    const comparison = comparisons.find((word) => isKeyword(args[2], word));
    if (comparison === undefined)
      throw new RedisError('ERR Invalid condition. Use IFEQ, IFNE, IFDEQ, or IFDNE');
    const condition = { comparison, operand: argument(args, 3) };
    return deleteIf(call, key, isSatisfied(condition, current.bytes));
  });
});

const delex: Handler = (call, args) => {
  if (args.length === 2) return deleteIf(call, argument(args, 1), true);
  if (args.length !== 4) throw new RedisError(wrongArgumentCount('delex'));
  return delexIf(call, args);
};

const delifeq = atomicOnFirstKey((call, args) => {
  const key = argument(args, 1);
  return andThen(lookUpForWrite(call, key), (current) =>
    deleteIf(call, key, current?.bytes.equals(argument(args, 2)) === true),
  );
});

const digest: Handler = (call, args) =>
  andThen(lookUpString(call, argument(args, 1), true), (current) =>
    current === undefined ? null : digestOf(current.bytes),
  );

const onKey = {
  group: 'string',
  keys: firstArgumentKey,
  overlaps: true,
  since: '8.4.0',
} as const;

export const conditionalDeleteCommands: readonly Command[] = [
  {
    ...onKey,
    name: 'delex',
    arity: -2,
    flags: ['write', 'fast'],
    summary: 'Delete a key, optionally depending on its value or digest',
    syntax: 'key [IFEQ value | IFNE value | IFDEQ digest | IFDNE digest]',
    path: (args) => (args.length === 2 ? 'change' : 'transaction'),
    sloppy: (args) => (args.length === 2 ? 'removes' : undefined),
    handler: delex,
  },
  {
    ...onKey,
    name: 'delifeq',
    arity: 3,
    flags: ['write', 'fast'],
    since: '9.0.0',
    summary: 'Delete a string if it has the given value',
    syntax: 'key value',
    path: 'transaction',
    handler: delifeq,
  },
  {
    ...onKey,
    name: 'digest',
    arity: 2,
    flags: ['readonly', 'fast'],
    summary: 'Get the XXH3 hash of a string',
    syntax: 'key',
    handler: digest,
  },
];
