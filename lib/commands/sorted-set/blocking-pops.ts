/** Blocking sorted set commands, which wait until a sorted set has a member. */
import { nullArray } from '../../redis/resp/reply.ts';
import { popsFromCountedKeys, popsFromKeys } from '../collections/blocking.ts';
import { checked } from '../collections/elements.ts';
import { popRequest } from '../collections/pop-request.ts';
import type { Command, Handler } from '../core/command.ts';
import { allButLast } from '../metadata/command-metadata.ts';
import { type PopEnd, popEnds, popFirst, popFrom } from './pops.ts';
import { memberWithScore } from './replies.ts';

/** Name of the wait queue. Clients blocked on another data type wait in a separate queue. */
const line = 'sorted set';

/** BZPOPMIN and BZPOPMAX. */
function popAnd(end: PopEnd): Handler {
  return popsFromKeys(line, (call, keys) => {
    for (const key of keys) {
      const [member] = popFrom(call, key, end, 1);
      if (member !== undefined) return [key, ...memberWithScore(member)];
    }
    return nullArray;
  });
}

const bzmpop = checked(
  (args) => void popRequest(args, 2, popEnds),
  popsFromCountedKeys(line, (call, args) => popFirst(call, popRequest(args, 2, popEnds))),
);

const row = { group: 'sorted-set', path: 'unit' } as const;
const flags = ['write', 'noscript', 'fast', 'blocking'] as const;

export const blockingSortedSetCommands: readonly Command[] = [
  {
    ...row,
    name: 'bzpopmin',
    arity: -3,
    flags,
    keys: allButLast,
    since: '5.0.0',
    summary: 'Remove and get the member with the lowest score, or block until one is available',
    syntax: 'key [key ...] timeout',
    handler: popAnd('min'),
  },
  {
    ...row,
    name: 'bzpopmax',
    arity: -3,
    flags,
    keys: allButLast,
    since: '5.0.0',
    summary: 'Remove and get the member with the highest score, or block until one is available',
    syntax: 'key [key ...] timeout',
    handler: popAnd('max'),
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
