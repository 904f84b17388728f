/** Blocking sorted set commands, which wait until a sorted set has a member. */
import { nullArray } from '../../redis/resp/reply.ts';
import { sortedSetQueue } from '../../replication/blocking/wait-queues.ts';
import { blockingMultiPopHandler, blockingPopHandler } from '../collections/blocking.ts';
import { withArgumentCheck } from '../collections/elements.ts';
import { parseMultiPopRequest } from '../collections/pop-request.ts';
import type { Command, Handler } from '../core/command.ts';
import { allButLastArgumentKeys } from '../metadata/command-metadata.ts';
import { popFromFirstSortedSet, popMembers, type SortedSetEnd, sortedSetEnds } from './pops.ts';
import { memberWithScore } from './replies.ts';

/** BZPOPMIN and BZPOPMAX. */
function createPopHandler(end: SortedSetEnd): Handler {
  return blockingPopHandler(sortedSetQueue, (call, keys) => {
    for (const key of keys) {
      const [member] = popMembers(call, key, end, 1);
      if (member !== undefined) return [key, ...memberWithScore(member)];
    }
    return nullArray;
  });
}

const bzmpop = withArgumentCheck(
  (args) => void parseMultiPopRequest(args, 2, sortedSetEnds),
  blockingMultiPopHandler(sortedSetQueue, (call, args) =>
    popFromFirstSortedSet(call, parseMultiPopRequest(args, 2, sortedSetEnds)),
  ),
);

const row = { group: 'sorted-set', path: 'transaction' } as const;
const flags = ['write', 'noscript', 'fast', 'blocking'] as const;

export const blockingSortedSetCommands: readonly Command[] = [
  {
    ...row,
    name: 'bzpopmin',
    arity: -3,
    flags,
    keys: allButLastArgumentKeys,
    since: '5.0.0',
    summary: 'Remove and get the member with the lowest score, or block until one is available',
    syntax: 'key [key ...] timeout',
    handler: createPopHandler('min'),
  },
  {
    ...row,
    name: 'bzpopmax',
    arity: -3,
    flags,
    keys: allButLastArgumentKeys,
    since: '5.0.0',
    summary: 'Remove and get the member with the highest score, or block until one is available',
    syntax: 'key [key ...] timeout',
    handler: createPopHandler('max'),
  },
  {
    ...row,
    name: 'bzmpop',
    arity: -5,
    flags: ['write', 'blocking', 'movablekeys'],
    keyCountAt: 2,
    since: '7.0.0',
    summary: 'Pop members from the first non-empty sorted set, or block until one is available',
    syntax: 'timeout numkeys key [key ...] <MIN | MAX> [COUNT count]',
    handler: bzmpop,
  },
];
