/**
 * Many whole values in one command: MGET, MSET, MSETNX. The first two are one operation per key;
 * MSETNX is all or nothing.
 */

import { RedisError } from '../../base/errors.ts';
import { hashableKey } from '../../base/hashable.ts';
import { after, type Later } from '../../base/later.ts';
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

function exists(call: Call, key: Buffer): Later<boolean> {
  return after(glance(call, key, true), (shown) => shown !== undefined);
}

/** The pairs of MSET and MSETNX; of a key that is named several times, the last. */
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

function setEach(call: Call, keys: readonly Buffer[], values: readonly Buffer[]): Later<unknown> {
  return writeEach(call, keys, (key, index) =>
    update(call, key, { kind: 'set', bytes: argument(values, index), expireAtMs: 0 }),
  );
}

const mset: Handler = (call, args) => {
  const { keys, values } = pairsOf(args, 'mset');
  return after(setEach(call, keys, values), () => ok);
};

/** All or nothing. */
const msetnx: Handler = (call, args) => {
  const { keys, values } = pairsOf(args, 'msetnx');
  return after(
    readEach(call, keys, (key) => exists(call, key)),
    (found) => {
      if (found.includes(true)) return 0;
      return after(setEach(call, keys, values), () => 1);
    },
  );
};

/** Where no node can change all the keys together: refused, unless one coordinates all of them. */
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
 * Checks and writes all keys while other clients wait for them. They wait only until the writes
 * have begun, not for the disk. For a large request they wait until its writes are committed,
 * because it begins them in slices.
 */
function setNewTogether(call: Call, args: readonly Buffer[]): Later<Reply> {
  const { keys, values } = pairsOf(args, 'msetnx');
  const started = call.coordinator.exclusive(call.session.db, keys, (inside) => {
    const within = { ...call, coordinator: inside };
    return after(
      readEach(within, keys, (key) => exists(within, key)),
      (found) => {
        const free = !found.includes(true);
        const outcome = { free, done: free ? setEach(within, keys, values) : undefined };
        return args.length > largeRequestArguments ? after(outcome.done, () => outcome) : outcome;
      },
    );
  });
  return after(started, ({ free, done }) => after(done, () => (free ? 1 : 0)));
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
