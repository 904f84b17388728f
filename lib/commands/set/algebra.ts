/** Set intersection, union and difference: SINTER, SUNION, SDIFF and their variants. */

import { RedisError } from '../../base/errors.ts';
import { toHashableString } from '../../base/hashable.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { type Reply, SetReply } from '../../redis/resp/reply.ts';
import { bulksOfNames, elementsToRead, storeElements, together } from '../collections/elements.ts';
import { type Algebra, difference, gathered, type Members } from '../collections/gathering.ts';
import { type Made, storesGathered } from '../collections/key-by-key.ts';
import { mapPaced } from '../collections/pacing.ts';
import type { Call, Command, Handler } from '../core/command.ts';
import { everyArgument } from '../metadata/command-metadata.ts';
import { setEvent } from '../notifications/notifier.ts';
import { argument, integerWithin, Options } from '../protocol/arguments.ts';
import { inOrder } from './members.ts';

type Operation = (sets: readonly Members[]) => Iterable<Element>;

/** Iterates over the smallest set and yields the members that all other sets contain. */
function* intersection(sets: readonly Members[]): Iterable<Element> {
  const [smallest, ...others] = sets.toSorted((a, b) => a.size - b.size);
  for (const member of smallest ?? []) {
    if (others.every((set) => set.has(member.name))) yield member;
  }
}

function union(sets: readonly Members[]): Iterable<Element> {
  const members = new Map<string, Element>();
  for (const set of sets)
    for (const member of set) members.set(toHashableString(member.name), member);
  return members.values();
}

const operations: { readonly [name in Algebra]: Operation } = {
  union,
  inter: intersection,
  diff: difference,
};

function setsOf(call: Call, keys: readonly Buffer[]): readonly Members[] {
  return keys.map((key) => elementsToRead(call, key, 'set'));
}

const keysOf = (args: readonly Buffer[]): readonly Buffer[] => args.slice(1);

function answers(name: Algebra): Handler {
  const operation = operations[name];
  const answer = (sets: readonly Members[]): Reply =>
    new SetReply(bulksOfNames(inOrder([...operation(sets)])));
  return together(
    keysOf,
    (call, args) => answer(setsOf(call, keysOf(args))),
    (call, args) => gathered(call, keysOf(args), name, 'sets').then(answer),
  );
}

function stores(algebra: Algebra): Handler {
  const operation = operations[algebra];
  const make = (call: Call, sets: readonly Members[]): Made => {
    const elements = mapPaced(call, operation(sets), ({ name }) => [name, ''] as const);
    return { kind: 'set', elements, event: setEvent(`s${algebra}store`) };
  };
  return together(
    keysOf,
    (call, args) => {
      const made = make(call, setsOf(call, args.slice(2)));
      return storeElements(call, argument(args, 1), made.kind, made.elements, made.event);
    },
    storesGathered(keysOf, async (call, args) =>
      make(call, await gathered(call, args.slice(2), algebra, 'sets')),
    ),
  );
}

/** Parses `SINTERCARD numkeys key [key ...] [LIMIT limit]`. A limit of 0 means unlimited. */
function counted(args: readonly Buffer[]): { keys: readonly Buffer[]; limit: number } {
  const most = Number.MAX_SAFE_INTEGER;
  const noKeys = 'ERR numkeys should be greater than 0';
  const keysEnd = 2 + integerWithin(argument(args, 1), 1, most, noKeys);
  if (keysEnd > args.length) {
    throw new RedisError("ERR Number of keys can't be greater than number of args");
  }
  const options = new Options(args, keysEnd);
  let limit = 0;
  while (!options.done) {
    if (!options.take('limit')) options.refuse();
    limit = integerWithin(options.value(), 0, most, "ERR LIMIT can't be negative");
  }
  return { keys: args.slice(2, keysEnd), limit };
}

function countShared(sets: readonly Members[], limit: number): number {
  const members = intersection(sets)[Symbol.iterator]();
  let count = 0;
  while (members.next().done !== true) {
    count += 1;
    if (count === limit) break;
  }
  return count;
}

const sintercard: Handler = together(
  (args) => counted(args).keys,
  (call, args) => {
    const { keys, limit } = counted(args);
    return countShared(setsOf(call, keys), limit);
  },
  async (call, args) => {
    const { keys, limit } = counted(args);
    return countShared(await gathered(call, keys, 'inter', 'sets'), limit);
  },
);

const onSets = {
  group: 'set',
  keys: everyArgument,
  overlaps: 'when decided',
  since: '1.0.0',
} as const;
const read = { ...onSets, arity: -2, flags: ['readonly'], syntax: 'key [key ...]' } as const;
const store = {
  ...onSets,
  arity: -3,
  flags: ['write', 'denyoom'],
  syntax: 'destination key [key ...]',
} as const;

export const algebraCommands: readonly Command[] = [
  {
    ...read,
    name: 'sinter',
    summary: 'Intersect multiple sets',
    handler: answers('inter'),
  },
  {
    ...store,
    name: 'sinterstore',
    summary: 'Intersect multiple sets and store the resulting set in a key',
    handler: stores('inter'),
  },
  {
    name: 'sintercard',
    arity: -3,
    flags: ['readonly', 'movablekeys'],
    keyCountAt: 1,
    overlaps: 'when decided',
    group: 'set',
    since: '7.0.0',
    summary: 'Intersect multiple sets and return the cardinality of the result',
    syntax: 'numkeys key [key ...] [LIMIT limit]',
    handler: sintercard,
  },
  { ...read, name: 'sunion', summary: 'Add multiple sets', handler: answers('union') },
  {
    ...store,
    name: 'sunionstore',
    summary: 'Add multiple sets and store the resulting set in a key',
    handler: stores('union'),
  },
  { ...read, name: 'sdiff', summary: 'Subtract multiple sets', handler: answers('diff') },
  {
    ...store,
    name: 'sdiffstore',
    summary: 'Subtract multiple sets and store the resulting set in a key',
    handler: stores('diff'),
  },
];
