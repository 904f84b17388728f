/** MGET, MSET, MSETNX and MSETEX. The last two are refused where they cannot be atomic. */

import { RedisError } from '../../base/errors.ts';
import { hashableKey } from '../../base/hashable.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { ok } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { peekKey, updateKey } from '../keyspace/access.ts';
import { readEach, writeEach } from '../keyspace/fan-out.ts';
import { allArgumentKeys, alternateArgumentKeys } from '../metadata/command-metadata.ts';
import { keyEvents } from '../notifications/notifier.ts';
import { argument, OptionReader, parseIntegerInRange } from '../protocol/arguments.ts';
import { wrongArgumentCount } from '../protocol/errors.ts';
import { atomicOnlyHandler } from '../transactions/atomic-handler.ts';
import { type MultiKeyWrite, writeAtomically } from '../transactions/multi-key.ts';
import { mget } from './mget.ts';
import { parseSetOptions } from './set-options.ts';

function exists(call: CommandContext, key: Buffer): MaybePromise<boolean> {
  return andThen(peekKey(call, key, true), (stored) => stored !== undefined);
}

/** Parses the key-value pairs of MSET and MSETNX. If a key is repeated, its last value wins. */
function parsePairs(
  args: readonly Buffer[],
  command: string,
): { keys: Buffer[]; values: Buffer[] } {
  if (args.length % 2 === 0) throw new RedisError(wrongArgumentCount(command));
  const last = new Map<string, number>();
  for (let at = 1; at < args.length; at += 2) last.set(hashableKey(argument(args, at)), at);
  const indexes = [...last.values()];
  return {
    keys: indexes.map((at) => argument(args, at)),
    values: indexes.map((at) => argument(args, at + 1)),
  };
}

function setEach(
  call: CommandContext,
  keys: readonly Buffer[],
  values: readonly Buffer[],
): MaybePromise<unknown> {
  return writeEach(call, keys, (key, index) =>
    updateKey(call, key, { kind: 'set', bytes: argument(values, index), expireAtMs: 0 }),
  );
}

const setKeys: MultiKeyWrite = {
  step: 2,
  traits: { overwrites: true, declaresAllKeys: true },
  handler: (call, args) => {
    const { keys, values } = parsePairs(args, 'mset');
    return andThen(setEach(call, keys, values), () => ok);
  },
  combine: () => ok,
};

const mset: Handler = (call, args) => {
  if (args.length % 2 === 0) throw new RedisError(wrongArgumentCount('mset'));
  return writeAtomically(call, args, setKeys);
};

/** Sets all keys if none of them exists. */
const msetnx: Handler = (call, args) => {
  const { keys, values } = parsePairs(args, 'msetnx');
  return andThen(
    readEach(call, keys, (key) => exists(call, key)),
    (found) => {
      if (found.includes(true)) return 0;
      return andThen(setEach(call, keys, values), () => 1);
    },
  );
};

function parseMsetexPairs(args: readonly Buffer[]): readonly Buffer[] {
  const count = parseIntegerInRange(argument(args, 1), 1, 2 ** 31 - 1, 'ERR invalid numkeys value');
  if (2 + 2 * count > args.length) throw new RedisError('ERR wrong number of key-value pairs');
  return args.slice(2, 2 + 2 * count);
}

const msetexKeys = (args: readonly Buffer[]): readonly Buffer[] =>
  parseMsetexPairs(args).filter((_, at) => at % 2 === 0);

const msetex: Handler = (call, args) => {
  const keys = msetexKeys(args);
  const options = new OptionReader(args, 2 + 2 * keys.length);
  const { condition, expireAtMs } = parseSetOptions(call, options, 'msetex');
  // Redis publishes the `expire` event before `set` here, the reverse of the order for SET.
  const events =
    expireAtMs === 'keep' || expireAtMs === 0 ? undefined : [keyEvents.expire, keyEvents.set];
  const setKey = (key: Buffer, at: number): MaybePromise<unknown> =>
    updateKey(
      call,
      key,
      { kind: 'set', bytes: argument(args, 3 + 2 * at), expireAtMs },
      call.session.db,
      events,
    );
  return andThen(
    readEach(call, condition === undefined ? [] : keys, (key) => exists(call, key)),
    (found) =>
      found.includes(condition === 'nx') ? 0 : andThen(writeEach(call, keys, setKey), () => 1),
  );
};

const onKeys = { group: 'string', overlaps: true } as const;
const write = ['write', 'denyoom'] as const;

export const multiKeyStringCommands: readonly Command[] = [
  {
    ...onKeys,
    name: 'mget',
    arity: -2,
    flags: ['readonly', 'fast'],
    keys: allArgumentKeys,
    since: '1.0.0',
    summary: 'Get the values of all the given keys',
    syntax: 'key [key ...]',
    handler: mget,
  },
  {
    ...onKeys,
    name: 'mset',
    arity: -3,
    flags: write,
    keys: alternateArgumentKeys,
    since: '1.0.1',
    summary: 'Set multiple keys to multiple values',
    syntax: 'key value [key value ...]',
    path: 'overwrite',
    handler: mset,
  },
  {
    name: 'msetnx',
    arity: -3,
    flags: write,
    keys: alternateArgumentKeys,
    group: 'string',
    since: '1.0.1',
    summary: 'Set multiple keys to multiple values, only if none of the keys exist',
    syntax: 'key value [key value ...]',
    handler: atomicOnlyHandler(msetnx, (args) => parsePairs(args, 'msetnx').keys),
  },
  {
    name: 'msetex',
    arity: -4,
    flags: [...write, 'movablekeys'],
    keyCountAt: 1,
    countedKeyStep: 2,
    group: 'string',
    since: '8.4.0',
    summary: 'Set multiple keys to multiple values, with a shared expiration',
    syntax:
      'numkeys key value [key value ...] [NX | XX] [EX seconds | PX milliseconds | ' +
      'EXAT unix-time-seconds | PXAT unix-time-milliseconds | KEEPTTL]',
    handler: atomicOnlyHandler(msetex, msetexKeys),
  },
];
