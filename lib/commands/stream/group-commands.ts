/** Consumer group commands: XGROUP, XACK and XPENDING. */
import { fromMapKey } from '../../base/bytes.ts';
import { notAnInteger, RedisError, syntaxError } from '../../base/errors.ts';
import { nullArray, ok, type Reply } from '../../redis/resp/reply.ts';
import { countLook } from '../collections/elements.ts';
import { type Command, wallMsOf } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { firstArgument, secondArgument } from '../metadata/command-metadata.ts';
import { argument, clampedInteger, isWord, Options } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';
import { ConsumerGroup, groupOf, neededGroup, noGroup } from './consumer-group.ts';
import { firstOf } from './delivery.ts';
import { asTheyAre, changesStream, nameAt, onStream, readIds, type Visit } from './on-stream.ts';
import type { Stream } from './stream.ts';
import type { Pending } from './stream-elements.ts';
import {
  highestId,
  type IdRange,
  lowestId,
  readEnd,
  readId,
  readStart,
  type StreamId,
  shownId,
} from './stream-id.ts';

const needsKey =
  'ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use ' +
  'the MKSTREAM option to create an empty stream automatically.';

interface NewState {
  readonly makesStream: boolean;
  readonly entriesRead: number | undefined;
}

/** Argument count of XGROUP CREATE with every option given once. */
const createArgumentsMax = 8;

/** Parses the options of XGROUP CREATE and XGROUP SETID. */
function readNewState(args: readonly Buffer[]): NewState {
  const options = new Options(args, 5);
  const refusal = wrongSubcommand('xgroup', args[1]);
  let makesStream = false;
  let entriesRead = -1;
  while (!options.done) {
    if (isWord(args[1], 'create') && options.take('mkstream')) makesStream = true;
    else if (options.take('entriesread') && !options.done) {
      entriesRead = clampedInteger(options.value());
      if (entriesRead < -1) options.refuse('ERR value for ENTRIESREAD must be positive or -1');
    } else {
      options.refuse(refusal);
    }
  }
  if (args.length > createArgumentsMax) options.refuse(refusal);
  return { makesStream, entriesRead: entriesRead < 0 ? undefined : entriesRead };
}

/** Parses an ID, or `$` for the stream's last ID. */
function positionIn(stream: Stream, id: Buffer): StreamId {
  return isWord(id, '$') ? stream.lastId : readId(id);
}

/** XGROUP SETID also accepts `-` and `+`, the lowest and highest possible IDs. */
function anyPositionIn(stream: Stream, id: Buffer): StreamId {
  if (isWord(id, '-')) return lowestId;
  return isWord(id, '+') ? highestId : positionIn(stream, id);
}

/** Returns the group for an XGROUP subcommand. Throws if the stream or the group does not exist. */
function groupIn(stream: Stream, name: string, { key }: Visit): ConsumerGroup {
  if (!stream.isThere) throw new RedisError(needsKey);
  const group = groupOf(stream, name);
  if (group === undefined) throw new RedisError(noGroup(name, key));
  return group;
}

const create = changesStream(
  (args) => ({ args, ...readNewState(args) }),
  (stream, { args, makesStream, entriesRead }, { tell }) => {
    if (!stream.isThere && !makesStream) throw new RedisError(needsKey);
    const name = nameAt(args, 3);
    const lastId = positionIn(stream, argument(args, 4));
    if (groupOf(stream, name) !== undefined) {
      throw new RedisError('BUSYGROUP Consumer Group name already exists');
    }
    const group = new ConsumerGroup(stream, name);
    // Normally a no-op. Leftovers exist if an owner missed the deletion of an earlier group with
    // this name and kept using it.
    group.clear();
    group.state = { lastId, entriesRead };
    tell('xgroup-create');
    return ok;
  },
  2,
);

const setId = changesStream(
  (args) => ({ args, ...readNewState(args) }),
  (stream, { args, entriesRead }, visit) => {
    const group = groupIn(stream, nameAt(args, 3), visit);
    group.state = { lastId: anyPositionIn(stream, argument(args, 4)), entriesRead };
    visit.tell('xgroup-setid');
    return ok;
  },
  2,
);

const destroy = changesStream(
  asTheyAre,
  (stream, args, { tell }) => {
    if (!stream.isThere) throw new RedisError(needsKey);
    const group = groupOf(stream, nameAt(args, 3));
    if (group === undefined) return 0;
    group.destroy();
    tell('xgroup-destroy');
    return 1;
  },
  2,
);

const createConsumer = changesStream(
  asTheyAre,
  (stream, args, visit) => {
    const group = groupIn(stream, nameAt(args, 3), visit);
    const name = nameAt(args, 4);
    if (group.hasConsumer(name)) return 0;
    group.see(name, wallMsOf(visit.call));
    visit.tell('xgroup-createconsumer');
    return 1;
  },
  2,
);

const deleteConsumer = changesStream(
  asTheyAre,
  (stream, args, visit) => {
    const group = groupIn(stream, nameAt(args, 3), visit);
    const name = nameAt(args, 4);
    if (!group.hasConsumer(name)) return 0;
    const pending = group.removeConsumer(name);
    visit.tell('xgroup-delconsumer');
    return pending;
  },
  2,
);

const xack = changesStream(asTheyAre, (stream, args, { call, key }) => {
  countLook(call, key, stream.isThere);
  const group = groupOf(stream, nameAt(args, 2));
  if (group === undefined) return 0;
  return readIds(args, 3).filter((id) => group.acknowledge(id)).length;
});

interface PendingRequest extends IdRange {
  readonly group: string;
  readonly idleMs: number;
  readonly countMax: number;
  readonly consumer: string | undefined;
}

/** Returns undefined for the summary form of XPENDING. */
function readPendingRequest(args: readonly Buffer[]): PendingRequest | undefined {
  if (args.length === 3) return undefined;
  if (args.length < 6 || args.length > 9) throw new RedisError(syntaxError);
  const hasIdle = isWord(args[3], 'idle');
  const idleMs = hasIdle ? clampedInteger(argument(args, 4), notAnInteger) : 0;
  if (hasIdle && args.length < 8) throw new RedisError(syntaxError);
  const at = hasIdle ? 5 : 3;
  const countMax = clampedInteger(argument(args, at + 2));
  const from = readStart(argument(args, at));
  const to = readEnd(argument(args, at + 1));
  const consumer = args.length > at + 3 ? nameAt(args, at + 3) : undefined;
  return { group: nameAt(args, 2), from, to, countMax, idleMs, consumer };
}

const xpending = onStream(
  (args) => ({ name: nameAt(args, 2), request: readPendingRequest(args) }),
  (stream, { name, request }, { call, key }) => {
    const group = neededGroup(stream, key, name);
    if (request === undefined) return overview(group);
    const { from, to, idleMs, countMax, consumer } = request;
    const nowMs = wallMsOf(call);
    const all = consumer === undefined ? group.pending(from) : group.pendingWith(consumer, from);
    const chosen = function* (): Generator<Pending> {
      for (const pending of all) {
        if (pending.id > to) return;
        if (nowMs - pending.deliveredAtMs >= idleMs) yield pending;
      }
    };
    return firstOf(chosen(), countMax).map(({ id, consumer, deliveredAtMs, deliveries }) => [
      shownId(id),
      fromMapKey(consumer),
      Math.max(0, nowMs - deliveredAtMs),
      deliveries,
    ]);
  },
);

/**
 * Builds the XPENDING summary: the pending count, the lowest and highest ID, and the count per
 * consumer.
 */
function overview(group: ConsumerGroup): Reply {
  const [first] = group.pending();
  const last = group.lastPending;
  if (first === undefined || last === undefined) return [0, null, null, nullArray];
  const consumers = group.consumers
    .map(({ name }) => ({ name, count: group.pendingCountWith(name) }))
    .filter(({ count }) => count > 0);
  return [
    group.pendingCount,
    shownId(first.id),
    shownId(last.id),
    consumers.map(({ name, count }) => [fromMapKey(name), String(count)]),
  ];
}

const row = { group: 'stream', since: '5.0.0', overlaps: true, path: 'unit' } as const;
const onGroup = { ...row, keys: secondArgument } as const;

const groupSubcommands: readonly Command[] = [
  {
    ...onGroup,
    name: 'create',
    arity: -5,
    flags: ['write', 'denyoom'],
    summary: 'Create a consumer group',
    syntax: 'key group <id | $> [MKSTREAM] [ENTRIESREAD entries-read]',
    handler: create,
  },
  {
    ...onGroup,
    name: 'createconsumer',
    arity: 5,
    flags: ['write', 'denyoom'],
    since: '6.2.0',
    summary: 'Create a consumer in a group',
    syntax: 'key group consumer',
    handler: createConsumer,
  },
  {
    ...onGroup,
    name: 'delconsumer',
    arity: 5,
    flags: ['write'],
    summary: 'Delete a consumer and its pending entries',
    syntax: 'key group consumer',
    handler: deleteConsumer,
  },
  {
    ...onGroup,
    name: 'destroy',
    arity: 4,
    flags: ['write'],
    summary: 'Delete a consumer group',
    syntax: 'key group',
    handler: destroy,
  },
  helpSubcommand('stream', '5.0.0'),
  {
    ...onGroup,
    name: 'setid',
    arity: -5,
    flags: ['write'],
    summary: 'Set the last delivered id of a consumer group',
    syntax: 'key group <id | $> [ENTRIESREAD entries-read]',
    handler: setId,
  },
];

export const groupCommands: readonly Command[] = [
  {
    name: 'xgroup',
    arity: -2,
    flags: [],
    group: 'stream',
    since: '5.0.0',
    summary: 'A container for consumer groups commands',
    syntax: '',
    subcommands: groupSubcommands,
  },
  {
    ...row,
    name: 'xack',
    arity: -4,
    flags: ['write', 'fast'],
    keys: firstArgument,
    summary: 'Acknowledge entries, removing them from the pending entries list',
    syntax: 'key group id [id ...]',
    handler: xack,
  },
  {
    ...row,
    name: 'xpending',
    arity: -3,
    flags: ['readonly'],
    keys: firstArgument,
    summary: 'Get the pending entries of a consumer group, or a summary of them',
    syntax: 'key group [[IDLE min-idle-time] start end count [consumer]]',
    handler: xpending,
  },
];
