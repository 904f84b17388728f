/** Blocking list commands, which wait until a list has an element. */
import { nullArray } from '../../redis/resp/reply.ts';
import {
  blocking,
  type EndOfWait,
  popsFromCountedKeys,
  popsFromKeys,
  timeoutAtEnd,
} from '../collections/blocking.ts';
import { bulksOf, checked } from '../collections/elements.ts';
import { popRequest } from '../collections/pop-request.ts';
import type { Command, Handler } from '../core/command.ts';
import { elementsIn, glance } from '../keyspace/access.ts';
import { allButLast, firstTwoArguments } from '../metadata/command-metadata.ts';
import { argument, firstKey } from '../protocol/arguments.ts';
import { type End, endOf, ends, popFirst } from './items.ts';
import { type EndsOf, moves } from './moving.ts';

/** Name of the wait queue. Clients blocked on another data type wait in a separate queue. */
const line = 'list';

/** BLPOP and BRPOP. */
function popAnd(end: End): Handler {
  return popsFromKeys(line, (call, keys) => {
    const popped = popFirst(call, { keys, end, count: 1 });
    return popped === undefined ? nullArray : [popped.key, ...bulksOf(popped.items)];
  });
}

const blmpop = checked(
  (args) => void popRequest(args, 2, ends),
  popsFromCountedKeys(line, (call, args) => {
    const popped = popFirst(call, popRequest(args, 2, ends));
    return popped === undefined ? nullArray : [popped.key, bulksOf(popped.items)];
  }),
);

/**
 * Unblocks the client with an error if the destination has the wrong type. A source of the wrong
 * type keeps it blocked, because that key may become a list again.
 */
const endOfMove: EndOfWait = async (refusal, call, args) => {
  const source = await glance(call, argument(args, 1));
  const target = await glance(call, argument(args, 2));
  const hasNoPlace = target !== undefined && elementsIn(target) !== 'list';
  return elementsIn(source) === 'list' && hasNoPlace ? refusal : undefined;
};

/** Creates the handler of BLMOVE or BRPOPLPUSH. `parseEnds` selects the end of each list. */
function moveAnd(endsOf: EndsOf): Handler {
  const waits = blocking({
    attempt: moves(endsOf),
    keysOf: firstKey,
    alone: (args) => args,
    timeoutOf: timeoutAtEnd,
    nothing: nullArray,
    lineOf: () => line,
    takenFrom: (_, args) => args[1],
    endOf: endOfMove,
  });
  return checked((args) => void endsOf(args), waits);
}

const row = { group: 'list', path: 'unit' } as const;
const flags = ['write', 'noscript', 'blocking'] as const;

export const blockingListCommands: readonly Command[] = [
  {
    ...row,
    name: 'blpop',
    arity: -3,
    flags,
    keys: allButLast,
    since: '2.0.0',
    summary: 'Remove and get the first element of a list, or block until one is available',
    syntax: 'key [key ...] timeout',
    handler: popAnd('left'),
  },
  {
    ...row,
    name: 'brpop',
    arity: -3,
    flags,
    keys: allButLast,
    since: '2.0.0',
    summary: 'Remove and get the last element of a list, or block until one is available',
    syntax: 'key [key ...] timeout',
    handler: popAnd('right'),
  },
  {
    ...row,
    name: 'blmpop',
    arity: -5,
    flags: ['write', 'blocking', 'movablekeys'],
    keyCountAt: 2,
    since: '7.0.0',
    summary: 'Pop elements from the first non-empty list, or block until one is available',
    syntax: 'timeout numkeys key [key ...] <LEFT | RIGHT> [COUNT count]',
    handler: blmpop,
  },
  {
    ...row,
    name: 'blmove',
    arity: 6,
    flags: ['write', 'denyoom', 'noscript', 'blocking'],
    keys: firstTwoArguments,
    since: '6.2.0',
    summary: 'Move an element from one list to another, or block until one is available',
    syntax: 'source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout',
    handler: moveAnd((args) => [endOf(args[3]), endOf(args[4])]),
  },
  {
    ...row,
    name: 'brpoplpush',
    arity: 4,
    flags: ['write', 'denyoom', 'noscript', 'blocking'],
    keys: firstTwoArguments,
    since: '2.2.0',
    summary:
      'Move the last element of a list to the head of another, or block until one is available',
    syntax: 'source destination timeout',
    handler: moveAnd(() => ['right', 'left']),
  },
];
