/** Blocking list commands, which wait until a list has an element. */
import { nullArray } from '../../redis/resp/reply.ts';
import { listQueue } from '../../replication/blocking/wait-queues.ts';
import type { UnblockErrorResolver } from '../collections/blocked-command.ts';
import {
  blockingHandler,
  blockingMultiPopHandler,
  blockingPopHandler,
  parseTrailingTimeout,
} from '../collections/blocking.ts';
import { toBulks, withArgumentCheck } from '../collections/elements.ts';
import { parseMultiPopRequest } from '../collections/pop-request.ts';
import type { Command, Handler } from '../core/command.ts';
import { collectionKindOf, peekKey } from '../keyspace/access.ts';
import { allButLastArgumentKeys, firstTwoArgumentKeys } from '../metadata/command-metadata.ts';
import { argument, firstKey } from '../protocol/arguments.ts';
import { createListMoveHandler, type ListEndsParser } from './list-move.ts';
import { type ListEnd, listEnds, parseListEnd, popFromFirstList } from './list-operations.ts';

/** BLPOP and BRPOP. */
function createPopHandler(end: ListEnd): Handler {
  return blockingPopHandler(listQueue, (call, keys) => {
    const popped = popFromFirstList(call, { keys, end, count: 1 });
    return popped === undefined ? nullArray : [popped.key, ...toBulks(popped.items)];
  });
}

const blmpop = withArgumentCheck(
  (args) => void parseMultiPopRequest(args, 2, listEnds),
  blockingMultiPopHandler(listQueue, (call, args) => {
    const popped = popFromFirstList(call, parseMultiPopRequest(args, 2, listEnds));
    return popped === undefined ? nullArray : [popped.key, toBulks(popped.items)];
  }),
);

/**
 * Unblocks the client with an error if the destination has the wrong type. A source of the wrong
 * type keeps it blocked, because that key may become a list again.
 */
const failOnWrongTargetType: UnblockErrorResolver = async (refusal, call, args) => {
  const source = await peekKey(call, argument(args, 1));
  const target = await peekKey(call, argument(args, 2));
  const isWrongType = target !== undefined && collectionKindOf(target) !== 'list';
  return collectionKindOf(source) === 'list' && isWrongType ? refusal : undefined;
};

/** Creates the handler of BLMOVE or BRPOPLPUSH. `parseEnds` selects the end of each list. */
function blockingMoveHandler(parseEnds: ListEndsParser): Handler {
  const handler = blockingHandler({
    attempt: createListMoveHandler(parseEnds),
    keysOf: firstKey,
    forKeys: (args) => args,
    needsKey: true,
    timeoutOf: parseTrailingTimeout,
    timeoutReply: nullArray,
    queueOf: () => listQueue,
    consumedKey: (_, args) => args[1],
    unblockError: failOnWrongTargetType,
  });
  return withArgumentCheck((args) => void parseEnds(args), handler);
}

const row = { group: 'list', path: 'transaction' } as const;
const flags = ['write', 'noscript', 'blocking'] as const;

export const blockingListCommands: readonly Command[] = [
  {
    ...row,
    name: 'blpop',
    arity: -3,
    flags,
    keys: allButLastArgumentKeys,
    since: '2.0.0',
    summary: 'Remove and get the first element of a list, or block until one is available',
    syntax: 'key [key ...] timeout',
    handler: createPopHandler('left'),
  },
  {
    ...row,
    name: 'brpop',
    arity: -3,
    flags,
    keys: allButLastArgumentKeys,
    since: '2.0.0',
    summary: 'Remove and get the last element of a list, or block until one is available',
    syntax: 'key [key ...] timeout',
    handler: createPopHandler('right'),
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
    keys: firstTwoArgumentKeys,
    since: '6.2.0',
    summary: 'Move an element from one list to another, or block until one is available',
    syntax: 'source destination <LEFT | RIGHT> <LEFT | RIGHT> timeout',
    handler: blockingMoveHandler((args) => [parseListEnd(args[3]), parseListEnd(args[4])]),
  },
  {
    ...row,
    name: 'brpoplpush',
    arity: 4,
    flags: ['write', 'denyoom', 'noscript', 'blocking'],
    keys: firstTwoArgumentKeys,
    since: '2.2.0',
    summary:
      'Move the last element of a list to the head of another, or block until one is available',
    syntax: 'source destination timeout',
    handler: blockingMoveHandler(() => ['right', 'left']),
  },
];
