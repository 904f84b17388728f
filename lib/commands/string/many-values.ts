/** MGET, MSET and MSETNX. MGET and MSET perform one operation per key, while MSETNX is atomic. */

import { RedisError } from '../../base/errors.ts';
import { hashableKey } from '../../base/hashable.ts';
import { andThen, type MaybePromise } from '../../base/later.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { Call, Command, Handler } from '../core/command.ts';
import { glance, update } from '../keyspace/access.ts';
import { readEach, writeEach } from '../keyspace/fan-out.ts';
import {
  everyArgument,
  everySecondArgument,
  largeRequestArguments,
} from '../metadata/command-metadata.ts';
import { argument, ownAll } from '../protocol/arguments.ts';
import { wrongArgumentCount } from '../protocol/errors.ts';
import { noOwnerOfAll, refuseApart } from '../transactions/apart.ts';
import { asUnit, delegateOne } from '../transactions/together.ts';
import { mget } from './mget.ts';

function exists(call: Call, key: Buffer): MaybePromise<boolean> {
  return andThen(glance(call, key, true), (shown) => shown !== undefined);
}

/** Parses the key-value pairs of MSET and MSETNX. If a key is repeated, its last value wins. */
function pairsOf(args: readonly Buffer[], command: string): { keys: Buffer[]; values: Buffer[] } {
  if (args.length % 2 === 0) throw new RedisError(wrongArgumentCount(command));
  const last = new Map<string, number>();
  for (let at = 1; at < args.length; at += 2) last.set(hashableKey(argument(args, at)), at);
  const places = [...last.values()];
  return {
    keys: places.map((at) => argument(args, at)),
    values: places.map((at) => argument(args, at + 1)),
  };
}

function setEach(
  call: Call,
  keys: readonly Buffer[],
  values: readonly Buffer[],
): MaybePromise<unknown> {
  return writeEach(call, keys, (key, index) =>
    update(call, key, { kind: 'set', bytes: argument(values, index), expireAtMs: 0 }),
  );
}

const mset: Handler = (call, args) => {
  const { keys, values } = pairsOf(args, 'mset');
  return andThen(setEach(call, keys, values), () => ok);
};

/** Sets all keys if none of them exists. */
const msetnx: Handler = (call, args) => {
  const { keys, values } = pairsOf(args, 'msetnx');
  return andThen(
    readEach(call, keys, (key) => exists(call, key)),
    (found) => {
      if (found.includes(true)) return 0;
      return andThen(setEach(call, keys, values), () => 1);
    },
  );
};

/**
 * Fallback for when MSETNX cannot run as a transaction. It is rejected unless a single node
 * coordinates all keys.
 */
const msetnxOfOneCoordinator: Handler = (call, args) => {
  const { keys } = pairsOf(args, 'msetnx');
  const { db } = call.session;
  const place = call.settledHere ? 'here' : call.coordinator.coordinatorOf(db, keys);
  if (place === 'here') return setNewTogether(call, ownAll(args));
  if (place === 'several') {
    return refuseApart(
      call,
      keys.map((key) => ({ db, key })),
      noOwnerOfAll('command'),
    );
  }
  return delegateOne(call, place, args, keys);
};

/**
 * Checks and writes all keys under slot locks. The locks are released once the writes have started,
 * without waiting for the disk. A large request starts its writes in slices, so it holds the locks
 * until they are committed.
 */
function setNewTogether(call: Call, args: readonly Buffer[]): MaybePromise<Reply> {
  const { keys, values } = pairsOf(args, 'msetnx');
  const started = call.coordinator.exclusive(call.session.db, keys, (inside) => {
    const within = { ...call, coordinator: inside };
    return andThen(
      readEach(within, keys, (key) => exists(within, key)),
      (found) => {
        const free = !found.includes(true);
        const outcome = { free, done: free ? setEach(within, keys, values) : undefined };
        return args.length > largeRequestArguments ? andThen(outcome.done, () => outcome) : outcome;
      },
    );
  });
  return andThen(started, ({ free, done }) => andThen(done, () => (free ? 1 : 0)));
}

const onKeys = { group: 'string', overlaps: true } as const;
const write = ['write', 'denyoom'] as const;

export const manyValueCommands: readonly Command[] = [
  {
    ...onKeys,
    name: 'mget',
    arity: -2,
    flags: ['readonly', 'fast'],
    keys: everyArgument,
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
    keys: everySecondArgument,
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
    keys: everySecondArgument,
    group: 'string',
    since: '1.0.1',
    summary: 'Set multiple keys to multiple values, only if none of the keys exist',
    syntax: 'key value [key value ...]',
    handler: asUnit(msetnx, (args) => pairsOf(args, 'msetnx').keys, msetnxOfOneCoordinator),
  },
];
