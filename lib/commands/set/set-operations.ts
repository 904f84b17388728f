/** Set intersection, union and difference: SINTER, SUNION, SDIFF and their variants. */

import { RedisError } from '../../base/errors.ts';
import { toHashableString } from '../../base/hashable.ts';
import { andThen } from '../../base/maybe-promise.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { type Reply, SetReply } from '../../redis/resp/reply.ts';
import { crossShardStoreHandler } from '../collections/cross-shard.ts';
import { atomicOnKeys, namesToBulks } from '../collections/elements.ts';
import {
  costOf,
  countIntersection,
  fetchSetSources,
  readSetSources,
  type SetOperation,
  type SetView,
  setDifference,
  setIntersection,
} from '../collections/set-sources.ts';
import { type ComputedResult, storeResult } from '../collections/stored-results.ts';
import type { Command, Handler } from '../core/command.ts';
import { allArgumentKeys } from '../metadata/command-metadata.ts';
import { setEvent } from '../notifications/notifier.ts';
import { argument, OptionReader, parseIntegerInRange } from '../protocol/arguments.ts';
import { sortIfIntset } from './member-order.ts';

type Operation = (sets: readonly SetView[]) => Iterable<Element | undefined>;

/** May yield a member several times. */
function* allMembers(sets: readonly SetView[]): Iterable<Element> {
  for (const set of sets) yield* set;
}

const operations: { readonly [name in SetOperation]: Operation } = {
  union: allMembers,
  inter: setIntersection,
  diff: setDifference,
};

const keysOf = (args: readonly Buffer[]): readonly Buffer[] => args.slice(1);

function readHandler(name: SetOperation): Handler {
  const operation = operations[name];
  const toReply = (sets: readonly SetView[]): Reply => {
    const members = new Map<string, Element>();
    for (const member of operation(sets))
      if (member) members.set(toHashableString(member.name), member);
    return new SetReply(namesToBulks(sortIfIntset([...members.values()])));
  };
  return atomicOnKeys(
    keysOf,
    (call, args) => toReply(readSetSources(call, keysOf(args), name, 'sets')),
    (call, args) => andThen(fetchSetSources(call, keysOf(args), name, 'sets'), toReply),
  );
}

function storeHandler(algebra: SetOperation): Handler {
  const operation = operations[algebra];
  const resultOf = (sources: readonly SetView[]): ComputedResult => ({
    kind: 'set',
    event: setEvent(`s${algebra}store`),
    sources,
    cost: costOf(algebra, sources),
    *compute(into) {
      for (const member of operation(sources)) yield member && into.add(member.name, '');
    },
  });
  return atomicOnKeys(
    keysOf,
    (call, args) => {
      const sources = readSetSources(call, args.slice(2), algebra, 'sets');
      return storeResult(call, argument(args, 1), resultOf(sources));
    },
    crossShardStoreHandler(keysOf, async (call, args) =>
      resultOf(await fetchSetSources(call, args.slice(2), algebra, 'sets')),
    ),
  );
}

/** Parses `SINTERCARD numkeys key [key ...] [LIMIT limit]`. A limit of 0 means unlimited. */
function parseSintercard(args: readonly Buffer[]): { keys: readonly Buffer[]; limit: number } {
  const max = Number.MAX_SAFE_INTEGER;
  const noKeys = 'ERR numkeys should be greater than 0';
  const keysEnd = 2 + parseIntegerInRange(argument(args, 1), 1, max, noKeys);
  if (keysEnd > args.length) {
    throw new RedisError("ERR Number of keys can't be greater than number of args");
  }
  const options = new OptionReader(args, keysEnd);
  let limit = 0;
  while (!options.done) {
    if (!options.take('limit')) options.reject();
    limit = parseIntegerInRange(options.value(), 0, max, "ERR LIMIT can't be negative");
  }
  return { keys: args.slice(2, keysEnd), limit };
}

const sintercard: Handler = atomicOnKeys(
  (args) => parseSintercard(args).keys,
  (call, args) => {
    const { keys, limit } = parseSintercard(args);
    return countIntersection(readSetSources(call, keys, 'inter', 'sets'), limit);
  },
  async (call, args) => {
    const { keys, limit } = parseSintercard(args);
    return countIntersection(await fetchSetSources(call, keys, 'inter', 'sets'), limit);
  },
);

const onSets = {
  group: 'set',
  keys: allArgumentKeys,
  overlaps: 'after-execution',
  since: '1.0.0',
} as const;
const read = { ...onSets, arity: -2, flags: ['readonly'], syntax: 'key [key ...]' } as const;
const store = {
  ...onSets,
  arity: -3,
  flags: ['write', 'denyoom'],
  syntax: 'destination key [key ...]',
} as const;

export const setOperationCommands: readonly Command[] = [
  {
    ...read,
    name: 'sinter',
    summary: 'Intersect multiple sets',
    handler: readHandler('inter'),
  },
  {
    ...store,
    name: 'sinterstore',
    summary: 'Intersect multiple sets and store the resulting set in a key',
    handler: storeHandler('inter'),
  },
  {
    name: 'sintercard',
    arity: -3,
    flags: ['readonly', 'movablekeys'],
    keyCountAt: 1,
    overlaps: 'after-execution',
    group: 'set',
    since: '7.0.0',
    summary: 'Intersect multiple sets and return the cardinality of the result',
    syntax: 'numkeys key [key ...] [LIMIT limit]',
    handler: sintercard,
  },
  { ...read, name: 'sunion', summary: 'Add multiple sets', handler: readHandler('union') },
  {
    ...store,
    name: 'sunionstore',
    summary: 'Add multiple sets and store the resulting set in a key',
    handler: storeHandler('union'),
  },
  { ...read, name: 'sdiff', summary: 'Subtract multiple sets', handler: readHandler('diff') },
  {
    ...store,
    name: 'sdiffstore',
    summary: 'Subtract multiple sets and store the resulting set in a key',
    handler: storeHandler('diff'),
  },
];
