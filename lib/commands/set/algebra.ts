/** What several sets have together: intersections, unions and differences, answered or stored. */
import { RedisError } from '../../base/errors.ts';
import type { Element } from '../../collections/ordering.ts';
import { type Reply, SetReply } from '../../protocol/reply.ts';
import { argument, integerWithin, Options } from '../arguments.ts';
import type { Call, Command, Handler } from '../command.ts';
import { difference } from '../difference.ts';
import { bulksOfNames, elementsToRead, storeElements, together } from '../elements.ts';
import { type Made, type Members, membersIn, storesGathered } from '../key-by-key.ts';
import { everyArgument } from '../key-positions.ts';
import { setEvent } from '../notifier.ts';
import { mapPaced } from '../pacing.ts';
import { inOrder } from './members.ts';

type Operation = (sets: readonly Members[]) => Iterable<Element>;

/** The members of the smallest set that are in all others. */
function* intersection(sets: readonly Members[]): Iterable<Element> {
  const [smallest, ...others] = sets.toSorted((a, b) => a.size - b.size);
  for (const member of smallest ?? []) {
    if (others.every((set) => set.has(member.name))) yield member;
  }
}

function union(sets: readonly Members[]): Iterable<Element> {
  const members = new Map<string, Element>();
  for (const set of sets) for (const member of set) members.set(member.name, member);
  return members.values();
}

function setsOf(call: Call, keys: readonly Buffer[]): readonly Members[] {
  return keys.map((key) => elementsToRead(call, key, 'set'));
}

/** The same from the owners of each, where no node owns them all. */
function gathered(call: Call, keys: readonly Buffer[]): Promise<readonly Members[]> {
  const name = Buffer.from('SUNION');
  return Promise.all(
    keys.map(async (key) => {
      const { items } = (await sunion(call, [name, key])) as SetReply;
      return membersIn(items.map((member) => [member, '']));
    }),
  );
}

const keysOf = (args: readonly Buffer[]): readonly Buffer[] => args.slice(1);

function answers(operation: Operation): Handler {
  const answer = (sets: readonly Members[]): Reply =>
    new SetReply(bulksOfNames(inOrder([...operation(sets)])));
  return together(
    keysOf,
    (call, args) => answer(setsOf(call, keysOf(args))),
    (call, args) => gathered(call, keysOf(args)).then(answer),
  );
}

const sunion = answers(union);

function stores(operation: Operation, event: string): Handler {
  const make = (call: Call, sets: readonly Members[]): Made => {
    const elements = mapPaced(call, operation(sets), ({ name }) => [name, ''] as const);
    return { kind: 'set', elements, event: setEvent(event) };
  };
  return together(
    keysOf,
    (call, args) => {
      const made = make(call, setsOf(call, args.slice(2)));
      return storeElements(call, argument(args, 1), made.kind, made.elements, made.event);
    },
    storesGathered(keysOf, async (call, args) => make(call, await gathered(call, args.slice(2)))),
  );
}

/** `SINTERCARD numkeys key [key ...] [LIMIT limit]`; a limit of 0 is none. */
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
    return countShared(await gathered(call, keys), limit);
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
    handler: answers(intersection),
  },
  {
    ...store,
    name: 'sinterstore',
    summary: 'Intersect multiple sets and store the resulting set in a key',
    handler: stores(intersection, 'sinterstore'),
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
  { ...read, name: 'sunion', summary: 'Add multiple sets', handler: sunion },
  {
    ...store,
    name: 'sunionstore',
    summary: 'Add multiple sets and store the resulting set in a key',
    handler: stores(union, 'sunionstore'),
  },
  { ...read, name: 'sdiff', summary: 'Subtract multiple sets', handler: answers(difference) },
  {
    ...store,
    name: 'sdiffstore',
    summary: 'Subtract multiple sets and store the resulting set in a key',
    handler: stores(difference, 'sdiffstore'),
  },
];
