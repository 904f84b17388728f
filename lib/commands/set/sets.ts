/** Set commands. Each member is stored as the name of a collection element with an empty value. */

import { mapKey } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { Bulk, type Reply, SetReply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { removeElements, removeNamed } from '../collections/bulk-removal.ts';
import {
  atomicOnKeys,
  collectionReader,
  collectionScanHandler,
  collectionWriter,
  type ElementsHandler,
  elementNamesFrom,
  elementsAt,
  elementsToChange,
  longCollectionReader,
  namesToBulks,
  notifyCollectionChanged,
  pointReader,
  pointWriter,
  toBulkOrNull,
  withArgumentCheck,
} from '../collections/elements.ts';
import { handleIfLarge } from '../collections/long-replies.ts';
import {
  checkSampleArgs,
  sampleDistinct,
  sampleElements,
  sampleWithReplacement,
} from '../collections/sampling.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { firstArgumentKey, firstTwoArgumentKeys } from '../metadata/command-metadata.ts';
import { setEvent } from '../notifications/notifier.ts';
import {
  argument,
  firstTwoKeys,
  parseClampedInteger,
  parseInt64Argument,
} from '../protocol/arguments.ts';
import { writeSilently } from '../transactions/content-stamps.ts';
import { keyOperation } from '../transactions/key-operations.ts';
import { orderedSetMembers } from './member-order.ts';
import { setOperationCommands } from './set-operations.ts';

const notPositive = 'ERR value is out of range, must be positive';

/**
 * Adds a member and returns true if it is new. In a ring an existing member is written again, so
 * that this add wins over a concurrent removal on the other side of a network partition.
 */
function add(set: KeyElements, member: string, { deps }: CommandContext): boolean {
  const isNew = !set.has(member);
  if (isNew) set.set(member, '');
  else if (deps.cluster.isMultiNode) writeSilently(set, member, '');
  return isNew;
}

const sadd: ElementsHandler = (set, call, args) => {
  let added = 0;
  for (const member of elementNamesFrom(args, 2)) if (add(set, member, call)) added += 1;
  if (added > 0) notifyCollectionChanged(call, argument(args, 1), setEvent('sadd'), set);
  return added;
};

const srem: ElementsHandler = (set, call, args) => {
  const removed = removeNamed(
    { call, key: argument(args, 1), elements: set },
    elementNamesFrom(args, 2),
  );
  if (removed > 0) notifyCollectionChanged(call, argument(args, 1), setEvent('srem'), set);
  return removed;
};

const isMember = (set: KeyElements, member: Buffer): number => (set.has(mapKey(member)) ? 1 : 0);

const smembers: ElementsHandler = (set, call, args) =>
  handleIfLarge(call, argument(args, 1), set, 'set', ({ name }) => new Bulk(name)) ??
  new SetReply(namesToBulks(orderedSetMembers(set)));

const spop: ElementsHandler = (set, call, args) => {
  if (args.length > 2) return popMany(set, call, args);
  const [picked] = sampleWithReplacement({ call, args, elements: set }, 1);
  if (picked === undefined) return null;
  set.pop([picked], () => set.delete(picked.name));
  notifyCollectionChanged(call, argument(args, 1), setEvent('spop'), set);
  return new Bulk(picked.name);
};

function popMany(set: KeyElements, call: CommandContext, args: readonly Buffer[]): Reply {
  const count = parseClampedInteger(argument(args, 2));
  if (count === 0 || set.size === 0) return new SetReply([]);
  const isAll = count >= set.size;
  const members = isAll
    ? orderedSetMembers(set)
    : sampleDistinct({ call, args, elements: set }, count);
  const target = { call, key: argument(args, 1), elements: set };
  set.pop(members, () => removeElements(target, members, Number.POSITIVE_INFINITY));
  notifyCollectionChanged(call, argument(args, 1), setEvent('spop'), set);
  return new SetReply(namesToBulks(members));
}

const srandmember: ElementsHandler = (set, call, args) => {
  const picking = { call, args, elements: set };
  if (args.length === 2) return toBulkOrNull(sampleWithReplacement(picking, 1)[0]?.name);
  const isAll = parseClampedInteger(argument(args, 2)) >= set.size;
  return namesToBulks(isAll ? orderedSetMembers(set) : sampleElements(picking));
};

/**
 * Returns 0 for a missing source without checking the destination. Otherwise both keys must be
 * sets.
 */
const smove: Handler = (call, args) => {
  const [source, target] = [argument(args, 1), argument(args, 2)];
  const member = mapKey(argument(args, 3));
  const found = findMember(call, source, member);
  if (found === null) return 0;
  // The target's type is checked even if there is nothing to move.
  findMember(call, target, member);
  if (!found || source.equals(target)) return Number(found);
  removeMovedMember(call, source, member);
  addMovedMember(call, target, member);
  return 1;
};

/** Returns null if the set does not exist. */
const findMember = keyOperation('smove-find', (call, key, member: string) => {
  const set = elementsAt(call, key, 'set');
  return set.size === 0 ? null : set.has(member);
});

const removeMovedMember = keyOperation('smove-remove', (call, key, member: string) => {
  const set = elementsToChange(call, key, 'set');
  set.delete(member);
  notifyCollectionChanged(call, key, setEvent('srem'), set);
  return null;
});

const addMovedMember = keyOperation('smove-add', (call, key, member: string) => {
  const set = elementsToChange(call, key, 'set');
  if (add(set, member, call)) notifyCollectionChanged(call, key, setEvent('sadd'), set);
  return null;
});

const sscan = collectionScanHandler('set', (set) => ({
  source: set,
  all: () => orderedSetMembers(set),
  toReplies: ({ name }) => [new Bulk(name)],
}));

function checkPop(args: readonly Buffer[]): void {
  if (args.length > 3) throw new RedisError(syntaxError);
  if (args.length === 3 && parseInt64Argument(argument(args, 2), notPositive) < 0n) {
    throw new RedisError(notPositive);
  }
}

function checkRandom(args: readonly Buffer[]): void {
  if (args.length > 3) throw new RedisError(syntaxError);
  checkSampleArgs(args);
}

const onSet = {
  group: 'set',
  keys: firstArgumentKey,
  overlaps: true,
  path: 'transaction',
} as const;
const read = { ...onSet, flags: ['readonly', 'fast'] } as const;

export const setCommands: readonly Command[] = [
  {
    ...onSet,
    name: 'sadd',
    arity: -3,
    sloppy: 'adds',
    flags: ['write', 'denyoom', 'fast'],
    since: '1.0.0',
    summary: 'Add one or more members to a set',
    syntax: 'key member [member ...]',
    ...pointWriter('set', sadd),
  },
  {
    ...onSet,
    name: 'srem',
    arity: -3,
    sloppy: 'removes',
    flags: ['write', 'fast'],
    since: '1.0.0',
    summary: 'Remove one or more members from a set',
    syntax: 'key member [member ...]',
    handler: collectionWriter('set', srem),
  },
  {
    ...read,
    name: 'sismember',
    arity: 3,
    since: '1.0.0',
    summary: 'Determine if a given value is a member of a set',
    syntax: 'key member',
    ...pointReader('set', (set, _, args) => isMember(set, argument(args, 2))),
  },
  {
    ...read,
    name: 'smismember',
    arity: -3,
    since: '6.2.0',
    summary: 'Returns the membership associated with the given elements for a set',
    syntax: 'key member [member ...]',
    ...pointReader('set', (set, _, args) => args.slice(2).map((member) => isMember(set, member))),
  },
  {
    ...onSet,
    name: 'smembers',
    arity: 2,
    flags: ['readonly'],
    since: '1.0.0',
    summary: 'Get all the members in a set',
    syntax: 'key',
    handler: longCollectionReader('set', smembers),
  },
  {
    ...read,
    name: 'scard',
    arity: 2,
    since: '1.0.0',
    summary: 'Get the number of members in a set',
    syntax: 'key',
    handler: collectionReader('set', (set) => set.size),
  },
  {
    ...onSet,
    name: 'spop',
    arity: -2,
    flags: ['write', 'fast'],
    since: '1.0.0',
    summary: 'Remove and return one or multiple random members from a set',
    syntax: 'key [count]',
    handler: withArgumentCheck(checkPop, collectionWriter('set', spop)),
  },
  {
    ...onSet,
    name: 'srandmember',
    arity: -2,
    flags: ['readonly'],
    since: '1.0.0',
    summary: 'Get one or multiple random members from a set',
    syntax: 'key [count]',
    handler: withArgumentCheck(checkRandom, collectionReader('set', srandmember)),
  },
  {
    name: 'smove',
    arity: 4,
    flags: ['write', 'fast'],
    keys: firstTwoArgumentKeys,
    overlaps: 'after-execution',
    group: 'set',
    since: '1.0.0',
    summary: 'Move a member from one set to another',
    syntax: 'source destination member',
    handler: atomicOnKeys(firstTwoKeys, smove),
  },
  {
    ...onSet,
    name: 'sscan',
    arity: -3,
    flags: ['readonly'],
    since: '2.8.0',
    summary: 'Incrementally iterate Set elements',
    syntax: 'key cursor [MATCH pattern] [COUNT count]',
    handler: sscan,
  },
  ...setOperationCommands,
];
