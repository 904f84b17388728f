/** Set commands. Each member is stored as the name of a collection element with an empty value. */
import { mapKey } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { Bulk, type Reply, SetReply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import {
  bulkOf,
  bulksOfNames,
  changed,
  checked,
  elementsToChange,
  namesFrom,
  type OnElements,
  reads,
  readsByName,
  scans,
  together,
  writes,
  writesByName,
} from '../collections/elements.ts';
import { checkPick, pick, pickDistinct, pickRepeating } from '../collections/picks.ts';
import type { Call, Command, Handler } from '../core/command.ts';
import { firstArgument, firstTwoArguments } from '../metadata/command-metadata.ts';
import { setEvent } from '../notifications/notifier.ts';
import { argument, clampedInteger, firstTwoKeys, integer64 } from '../protocol/arguments.ts';
import { algebraCommands } from './algebra.ts';
import { isSorted, membersOf } from './members.ts';

const notPositive = 'ERR value is out of range, must be positive';

/**
 * Adds a member and returns true if it is new. In a ring an existing member is written again, so
 * that this add wins over a concurrent removal on the other side of a network partition.
 */
function add(set: KeyElements, member: string, { ports }: Call): boolean {
  const isNew = !set.has(member);
  if (isNew || ports.cluster.severalMembers) set.set(member, '');
  return isNew;
}

const sadd: OnElements = (set, call, args) => {
  let added = 0;
  for (const member of namesFrom(args, 2)) if (add(set, member, call)) added += 1;
  if (added > 0) changed(call, argument(args, 1), setEvent('sadd'), set);
  return added;
};

const srem: OnElements = (set, call, args) => {
  let removed = 0;
  for (const member of namesFrom(args, 2)) if (set.delete(member) !== undefined) removed += 1;
  if (removed > 0) changed(call, argument(args, 1), setEvent('srem'), set);
  return removed;
};

const isMember = (set: KeyElements, member: Buffer): number => (set.has(mapKey(member)) ? 1 : 0);

const smembers: OnElements = (set) => new SetReply(bulksOfNames(membersOf(set)));

const spop: OnElements = (set, call, args) => {
  if (args.length > 2) return popMany(set, call, args);
  const [picked] = pickRepeating({ call, args, elements: set }, 1);
  if (picked === undefined) return null;
  set.pop([picked], () => set.delete(picked.name));
  changed(call, argument(args, 1), setEvent('spop'), set);
  return new Bulk(picked.name);
};

function popMany(set: KeyElements, call: Call, args: readonly Buffer[]): Reply {
  const count = clampedInteger(argument(args, 2));
  if (count === 0 || set.size === 0) return new SetReply([]);
  const isAll = count >= set.size;
  const members = isAll ? membersOf(set) : pickDistinct({ call, args, elements: set }, count);
  set.pop(members, () => set.deleteAll(members, Number.POSITIVE_INFINITY));
  changed(call, argument(args, 1), setEvent('spop'), set);
  return new SetReply(bulksOfNames(members));
}

const srandmember: OnElements = (set, call, args) => {
  const picking = { call, args, elements: set };
  if (args.length === 2) return bulkOf(pickRepeating(picking, 1)[0]?.name);
  const isAll = clampedInteger(argument(args, 2)) >= set.size;
  return bulksOfNames(isAll ? membersOf(set) : pick(picking));
};

/**
 * Returns 0 for a missing source without checking the destination. Otherwise both keys must be
 * sets.
 */
const smove: Handler = (call, args) => {
  const [source, target] = [argument(args, 1), argument(args, 2)];
  const member = mapKey(argument(args, 3));
  const from = elementsToChange(call, source, 'set');
  if (from.size === 0) return 0;
  const to = elementsToChange(call, target, 'set');
  if (!from.has(member)) return 0;
  if (source.equals(target)) return 1;
  from.delete(member);
  changed(call, source, setEvent('srem'), from);
  if (add(to, member, call)) changed(call, target, setEvent('sadd'), to);
  return 1;
};

const sscan = scans(
  'set',
  (set) => (isSorted(set) ? membersOf(set) : undefined),
  ({ name }) => [new Bulk(name)],
);

function checkPop(args: readonly Buffer[]): void {
  if (args.length > 3) throw new RedisError(syntaxError);
  if (args.length === 3 && integer64(argument(args, 2), notPositive) < 0n) {
    throw new RedisError(notPositive);
  }
}

function checkRandom(args: readonly Buffer[]): void {
  if (args.length > 3) throw new RedisError(syntaxError);
  checkPick(args);
}

const onSet = { group: 'set', keys: firstArgument, overlaps: true, path: 'unit' } as const;
const read = { ...onSet, flags: ['readonly', 'fast'] } as const;

export const setCommands: readonly Command[] = [
  {
    ...onSet,
    name: 'sadd',
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    since: '1.0.0',
    summary: 'Add one or more members to a set',
    syntax: 'key member [member ...]',
    ...writesByName('set', sadd),
  },
  {
    ...onSet,
    name: 'srem',
    arity: -3,
    flags: ['write', 'fast'],
    since: '1.0.0',
    summary: 'Remove one or more members from a set',
    syntax: 'key member [member ...]',
    handler: writes('set', srem),
  },
  {
    ...read,
    name: 'sismember',
    arity: 3,
    since: '1.0.0',
    summary: 'Determine if a given value is a member of a set',
    syntax: 'key member',
    ...readsByName('set', (set, _, args) => isMember(set, argument(args, 2))),
  },
  {
    ...read,
    name: 'smismember',
    arity: -3,
    since: '6.2.0',
    summary: 'Returns the membership associated with the given elements for a set',
    syntax: 'key member [member ...]',
    ...readsByName('set', (set, _, args) => args.slice(2).map((member) => isMember(set, member))),
  },
  {
    ...onSet,
    name: 'smembers',
    arity: 2,
    flags: ['readonly'],
    since: '1.0.0',
    summary: 'Get all the members in a set',
    syntax: 'key',
    handler: reads('set', smembers),
  },
  {
    ...read,
    name: 'scard',
    arity: 2,
    since: '1.0.0',
    summary: 'Get the number of members in a set',
    syntax: 'key',
    handler: reads('set', (set) => set.size),
  },
  {
    ...onSet,
    name: 'spop',
    arity: -2,
    flags: ['write', 'fast'],
    since: '1.0.0',
    summary: 'Remove and return one or multiple random members from a set',
    syntax: 'key [count]',
    handler: checked(checkPop, writes('set', spop)),
  },
  {
    ...onSet,
    name: 'srandmember',
    arity: -2,
    flags: ['readonly'],
    since: '1.0.0',
    summary: 'Get one or multiple random members from a set',
    syntax: 'key [count]',
    handler: checked(checkRandom, reads('set', srandmember)),
  },
  {
    name: 'smove',
    arity: 4,
    flags: ['write', 'fast'],
    keys: firstTwoArguments,
    overlaps: 'when decided',
    group: 'set',
    since: '1.0.0',
    summary: 'Move a member from one set to another',
    syntax: 'source destination member',
    handler: together(firstTwoKeys, smove),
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
  ...algebraCommands,
];
