/** List commands. Each item is stored as a collection element, ordered by its position. */

import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { nullArray } from '../../redis/resp/reply.ts';
import { numkeysRewriter, popFirstNonEmptyHandler } from '../collections/cross-shard.ts';
import {
  collectionReader,
  collectionWriter,
  type ElementsHandler,
  elementNamesFrom,
  longCollectionReader,
  toBulkOrNull,
  toBulks,
  withArgumentCheck,
} from '../collections/elements.ts';
import { parseMultiPopRequest } from '../collections/pop-request.ts';
import type { Command, Handler } from '../core/command.ts';
import { firstArgumentKey, firstTwoArgumentKeys } from '../metadata/command-metadata.ts';
import { argument, parseClampedInteger, parseIntegerInRange } from '../protocol/arguments.ts';
import { wrongArgumentCount } from '../protocol/errors.ts';
import { blockingListCommands } from './blocking-lists.ts';
import { createListMoveHandler, type ListEndsParser } from './list-move.ts';
import {
  type ListEnd,
  listEnds,
  parseListEnd,
  popFromFirstList,
  popItems,
  pushItems,
} from './list-operations.ts';
import { lindex, lpos, lrange, parseListRange, parseLposOptions } from './list-reads.ts';
import { isInsertBefore, linsert, lrem, lset, ltrim } from './list-writes.ts';

/** Implements LPUSH and RPUSH or, with `mustExist`, LPUSHX and RPUSHX. */
function pushHandler(end: ListEnd, mustExist = false): ElementsHandler {
  return (items, call, args) => {
    if (mustExist && items.size === 0) return 0;
    pushItems(call, argument(args, 1), items, end, elementNamesFrom(args, 2));
    return items.size;
  };
}

function parsePopCount(args: readonly Buffer[]): number {
  const count = args[2];
  if (count === undefined) return 1;
  const text = 'ERR value is out of range, must be positive';
  return parseIntegerInRange(count, 0, Number.MAX_SAFE_INTEGER, text);
}

/** LPOP and RPOP. */
function popHandler(end: ListEnd): Handler {
  const run = collectionWriter('list', (items, call, args) => {
    const hasCount = args.length > 2;
    if (items.size === 0) return hasCount ? nullArray : null;
    const popped = popItems(call, argument(args, 1), items, end, parsePopCount(args));
    return hasCount ? toBulks(popped) : toBulkOrNull(popped[0]);
  });
  return withArgumentCheck((args) => {
    if (args.length > 3) throw new RedisError(wrongArgumentCount(`${end[0]}pop`));
    parsePopCount(args);
  }, run);
}

/** Creates the handler of LMOVE or RPOPLPUSH. `parseEnds` selects the end of each list. */
function moveHandler(parseEnds: ListEndsParser): Handler {
  return withArgumentCheck(parseEnds, createListMoveHandler(parseEnds));
}

const lmpopKeys = (args: readonly Buffer[]): readonly Buffer[] =>
  parseMultiPopRequest(args, 1, listEnds).keys;

const lmpop = popFirstNonEmptyHandler(
  lmpopKeys,
  (call, args) => {
    const popped = popFromFirstList(call, parseMultiPopRequest(args, 1, listEnds));
    return popped === undefined ? nullArray : [ownedCopy(popped.key), toBulks(popped.items)];
  },
  numkeysRewriter(1),
);

const validateRange = (args: readonly Buffer[]): unknown => parseListRange(args, 0);

const multiKeyDefaults = { group: 'list', overlaps: 'after-execution' } as const;
const singleKeyDefaults = {
  ...multiKeyDefaults,
  keys: firstArgumentKey,
  overlaps: true,
  path: 'transaction',
} as const;
const pushDefaults = {
  ...singleKeyDefaults,
  arity: -3,
  flags: ['write', 'denyoom', 'fast'],
} as const;
const popDefaults = {
  ...singleKeyDefaults,
  arity: -2,
  flags: ['write', 'fast'],
  since: '1.0.0',
} as const;
const writeDefaults = { ...singleKeyDefaults, flags: ['write', 'denyoom'] } as const;
const readDefaults = { ...singleKeyDefaults, flags: ['readonly'] } as const;

const pushPopCommands: readonly Command[] = [
  {
    ...pushDefaults,
    name: 'lpush',
    sloppy: 'adds',
    since: '1.0.0',
    summary: 'Prepend one or multiple elements to a list',
    syntax: 'key element [element ...]',
    handler: collectionWriter('list', pushHandler('left')),
  },
  {
    ...pushDefaults,
    name: 'rpush',
    sloppy: 'adds',
    since: '1.0.0',
    summary: 'Append one or multiple elements to a list',
    syntax: 'key element [element ...]',
    handler: collectionWriter('list', pushHandler('right')),
  },
  {
    ...pushDefaults,
    name: 'lpushx',
    since: '2.2.0',
    summary: 'Prepend an element to a list, only if the list exists',
    syntax: 'key element [element ...]',
    handler: collectionWriter('list', pushHandler('left', true)),
  },
  {
    ...pushDefaults,
    name: 'rpushx',
    since: '2.2.0',
    summary: 'Append an element to a list, only if the list exists',
    syntax: 'key element [element ...]',
    handler: collectionWriter('list', pushHandler('right', true)),
  },
  {
    ...popDefaults,
    name: 'lpop',
    summary: 'Remove and get the first elements in a list',
    syntax: 'key [count]',
    handler: popHandler('left'),
  },
  {
    ...popDefaults,
    name: 'rpop',
    summary: 'Remove and get the last elements in a list',
    syntax: 'key [count]',
    handler: popHandler('right'),
  },
  {
    ...multiKeyDefaults,
    name: 'lmove',
    arity: 5,
    flags: ['write', 'denyoom'],
    keys: firstTwoArgumentKeys,
    since: '6.2.0',
    summary: 'Pop an element from a list, push it to another list and return it',
    syntax: 'source destination <LEFT | RIGHT> <LEFT | RIGHT>',
    handler: moveHandler((args) => [parseListEnd(args[3]), parseListEnd(args[4])]),
  },
  {
    ...multiKeyDefaults,
    name: 'rpoplpush',
    arity: 3,
    flags: ['write', 'denyoom'],
    keys: firstTwoArgumentKeys,
    since: '1.2.0',
    summary: 'Remove the last element in a list, prepend it to another list and return it',
    syntax: 'source destination',
    handler: moveHandler(() => ['right', 'left']),
  },
  {
    ...multiKeyDefaults,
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
    ...readDefaults,
    name: 'llen',
    arity: 2,
    flags: ['readonly', 'fast'],
    since: '1.0.0',
    summary: 'Get the length of a list',
    syntax: 'key',
    handler: collectionReader('list', (items) => items.size),
  },
  {
    ...readDefaults,
    name: 'lrange',
    arity: 4,
    since: '1.0.0',
    summary: 'Get a range of elements from a list',
    syntax: 'key start stop',
    handler: withArgumentCheck(validateRange, longCollectionReader('list', lrange)),
  },
  {
    ...readDefaults,
    name: 'lindex',
    arity: 3,
    since: '1.0.0',
    summary: 'Get an element from a list by its index',
    syntax: 'key index',
    handler: collectionReader('list', lindex),
  },
  {
    ...readDefaults,
    name: 'lpos',
    arity: -3,
    since: '6.0.6',
    summary: 'Return the index of matching elements on a list',
    syntax: 'key element [RANK rank] [COUNT num-matches] [MAXLEN len]',
    handler: withArgumentCheck(parseLposOptions, collectionReader('list', lpos)),
  },
  {
    ...writeDefaults,
    name: 'lset',
    arity: 4,
    since: '1.0.0',
    summary: 'Set the value of an element in a list by its index',
    syntax: 'key index element',
    handler: collectionWriter('list', lset),
  },
  {
    ...writeDefaults,
    name: 'linsert',
    arity: 5,
    since: '2.2.0',
    summary: 'Insert an element before or after another element in a list',
    syntax: 'key <BEFORE | AFTER> pivot element',
    handler: withArgumentCheck(isInsertBefore, collectionWriter('list', linsert)),
  },
  {
    ...writeDefaults,
    name: 'lrem',
    arity: 4,
    flags: ['write'],
    since: '1.0.0',
    summary: 'Remove elements from a list',
    syntax: 'key count element',
    handler: withArgumentCheck(
      (args) => parseClampedInteger(argument(args, 2)),
      collectionWriter('list', lrem),
    ),
  },
  {
    ...writeDefaults,
    name: 'ltrim',
    arity: 4,
    flags: ['write'],
    since: '1.0.0',
    summary: 'Trim a list to the specified range',
    syntax: 'key start stop',
    handler: withArgumentCheck(validateRange, collectionWriter('list', ltrim)),
  },
];

export const listCommands: readonly Command[] = [
  ...pushPopCommands,
  ...itemCommands,
  ...blockingListCommands,
];
