/** List commands. Each item is stored as a collection element, ordered by its position. */
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { nullArray } from '../../redis/resp/reply.ts';
import {
  bulkOf,
  bulksOf,
  checked,
  namesFrom,
  type OnElements,
  reads,
  writes,
} from '../collections/elements.ts';
import { aloneOfCounted, popsFromFirst } from '../collections/key-by-key.ts';
import { popRequest } from '../collections/pop-request.ts';
import type { Command, Handler } from '../core/command.ts';
import { firstArgument, firstTwoArguments } from '../metadata/command-metadata.ts';
import { argument, clampedInteger, integerWithin } from '../protocol/arguments.ts';
import { wrongArgumentCount } from '../protocol/errors.ts';
import { blockingListCommands } from './blocking-lists.ts';
import { goesBefore, linsert, lrem, lset, ltrim } from './changing.ts';
import { type End, endOf, ends, pop, popFirst, push } from './items.ts';
import { type EndsOf, moves } from './moving.ts';
import { lindex, lpos, lrange, ranksOf, searchOf } from './reading.ts';

/** Implements LPUSH and RPUSH or, with `mustExist`, LPUSHX and RPUSHX. */
function pushing(end: End, needsList = false): OnElements {
  return (items, call, args) => {
    if (needsList && items.size === 0) return 0;
    push(call, argument(args, 1), items, end, namesFrom(args, 2));
    return items.size;
  };
}

function popCount(args: readonly Buffer[]): number {
  const count = args[2];
  if (count === undefined) return 1;
  const text = 'ERR value is out of range, must be positive';
  return integerWithin(count, 0, Number.MAX_SAFE_INTEGER, text);
}

/** LPOP and RPOP. */
function popping(end: End): Handler {
  const run = writes('list', (items, call, args) => {
    const isCounted = args.length > 2;
    if (items.size === 0) return isCounted ? nullArray : null;
    const popped = pop(call, argument(args, 1), items, end, popCount(args));
    return isCounted ? bulksOf(popped) : bulkOf(popped[0]);
  });
  return checked((args) => {
    if (args.length > 3) throw new RedisError(wrongArgumentCount(`${end[0]}pop`));
    popCount(args);
  }, run);
}

/** Creates the handler of LMOVE or RPOPLPUSH. `parseEnds` selects the end of each list. */
function moving(endsOf: EndsOf): Handler {
  return checked(endsOf, moves(endsOf));
}

const keysOfPop = (args: readonly Buffer[]): readonly Buffer[] => popRequest(args, 1, ends).keys;

const lmpop = popsFromFirst(
  keysOfPop,
  (call, args) => {
    const popped = popFirst(call, popRequest(args, 1, ends));
    return popped === undefined ? nullArray : [ownedCopy(popped.key), bulksOf(popped.items)];
  },
  aloneOfCounted(1),
);

const checkRanks = (args: readonly Buffer[]): unknown => ranksOf(args, 0);

const onLists = { group: 'list', overlaps: 'when decided' } as const;
const onList = { ...onLists, keys: firstArgument, overlaps: true, path: 'unit' } as const;
const pushes = { ...onList, arity: -3, flags: ['write', 'denyoom', 'fast'] } as const;
const pops = { ...onList, arity: -2, flags: ['write', 'fast'], since: '1.0.0' } as const;
const changes = { ...onList, flags: ['write', 'denyoom'] } as const;
const shows = { ...onList, flags: ['readonly'] } as const;

const endCommands: readonly Command[] = [
  {
    ...pushes,
    name: 'lpush',
    since: '1.0.0',
    summary: 'Prepend one or multiple elements to a list',
    syntax: 'key element [element ...]',
    handler: writes('list', pushing('left')),
  },
  {
    ...pushes,
    name: 'rpush',
    since: '1.0.0',
    summary: 'Append one or multiple elements to a list',
    syntax: 'key element [element ...]',
    handler: writes('list', pushing('right')),
  },
  {
    ...pushes,
    name: 'lpushx',
    since: '2.2.0',
    summary: 'Prepend an element to a list, only if the list exists',
    syntax: 'key element [element ...]',
    handler: writes('list', pushing('left', true)),
  },
  {
    ...pushes,
    name: 'rpushx',
    since: '2.2.0',
    summary: 'Append an element to a list, only if the list exists',
    syntax: 'key element [element ...]',
    handler: writes('list', pushing('right', true)),
  },
  {
    ...pops,
    name: 'lpop',
    summary: 'Remove and get the first elements in a list',
    syntax: 'key [count]',
    handler: popping('left'),
  },
  {
    ...pops,
    name: 'rpop',
    summary: 'Remove and get the last elements in a list',
    syntax: 'key [count]',
    handler: popping('right'),
  },
  {
    ...onLists,
    name: 'lmove',
    arity: 5,
    flags: ['write', 'denyoom'],
    keys: firstTwoArguments,
    since: '6.2.0',
    summary: 'Pop an element from a list, push it to another list and return it',
    syntax: 'source destination <LEFT | RIGHT> <LEFT | RIGHT>',
    handler: moving((args) => [endOf(args[3]), endOf(args[4])]),
  },
  {
    ...onLists,
    name: 'rpoplpush',
    arity: 3,
    flags: ['write', 'denyoom'],
    keys: firstTwoArguments,
    since: '1.2.0',
    summary: 'Remove the last element in a list, prepend it to another list and return it',
    syntax: 'source destination',
    handler: moving(() => ['right', 'left']),
  },
  {
    ...onLists,
    name: 'lmpop',
    arity: -4,
    flags: ['write', 'movablekeys'],
    keyCountAt: 1,
    since: '7.0.0',
    summary: 'Pop elements from the first non-empty list',
    syntax: 'numkeys key [key ...] <LEFT | RIGHT> [COUNT count]',
    handler: lmpop,
  },
];

const itemCommands: readonly Command[] = [
  {
    ...shows,
    name: 'llen',
    arity: 2,
    flags: ['readonly', 'fast'],
    since: '1.0.0',
    summary: 'Get the length of a list',
    syntax: 'key',
    handler: reads('list', (items) => items.size),
  },
  {
    ...shows,
    name: 'lrange',
    arity: 4,
    since: '1.0.0',
    summary: 'Get a range of elements from a list',
    syntax: 'key start stop',
    handler: checked(checkRanks, reads('list', lrange)),
  },
  {
    ...shows,
    name: 'lindex',
    arity: 3,
    since: '1.0.0',
    summary: 'Get an element from a list by its index',
    syntax: 'key index',
    handler: reads('list', lindex),
  },
  {
    ...shows,
    name: 'lpos',
    arity: -3,
    since: '6.0.6',
    summary: 'Return the index of matching elements on a list',
    syntax: 'key element [RANK rank] [COUNT num-matches] [MAXLEN len]',
    handler: checked(searchOf, reads('list', lpos)),
  },
  {
    ...changes,
    name: 'lset',
    arity: 4,
    since: '1.0.0',
    summary: 'Set the value of an element in a list by its index',
    syntax: 'key index element',
    handler: writes('list', lset),
  },
  {
    ...changes,
    name: 'linsert',
    arity: 5,
    since: '2.2.0',
    summary: 'Insert an element before or after another element in a list',
    syntax: 'key <BEFORE | AFTER> pivot element',
    handler: checked(goesBefore, writes('list', linsert)),
  },
  {
    ...changes,
    name: 'lrem',
    arity: 4,
    flags: ['write'],
    since: '1.0.0',
    summary: 'Remove elements from a list',
    syntax: 'key count element',
    handler: checked((args) => clampedInteger(argument(args, 2)), writes('list', lrem)),
  },
  {
    ...changes,
    name: 'ltrim',
    arity: 4,
    flags: ['write'],
    since: '1.0.0',
    summary: 'Trim a list to the specified range',
    syntax: 'key start stop',
    handler: checked(checkRanks, writes('list', ltrim)),
  },
];

export const listCommands: readonly Command[] = [
  ...endCommands,
  ...itemCommands,
  ...blockingListCommands,
];
