/** Consumer group commands: XGROUP, XACK and XPENDING. */

import { fromMapKey } from '../../base/bytes.ts';
import { notAnInteger, RedisError, syntaxError } from '../../base/errors.ts';
import { nullArray, ok, type Reply } from '../../redis/resp/reply.ts';
import { countKeyLookup } from '../collections/elements.ts';
import { type Command, wallMsOf } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { firstArgumentKey, secondArgumentKey } from '../metadata/command-metadata.ts';
import { argument, isKeyword, OptionReader, parseClampedInteger } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';
import { isRedis74 } from '../protocol/redis-version.ts';
import {
  ConsumerGroup,
  findConsumerGroup,
  noSuchGroupError,
  requireConsumerGroup,
} from './consumer-group.ts';
import { takeFirst } from './delivery.ts';
import type { Stream } from './stream.ts';
import type { PendingEntry } from './stream-format.ts';
import {
  nameArgument,
  parseStreamIds,
  rawArguments,
  type StreamContext,
  streamReadHandler,
  streamWriteHandler,
} from './stream-handlers.ts';
import {
  formatStreamId,
  maxStreamId,
  minStreamId,
  parseEndId,
  parseStartId,
  parseStreamId,
  type StreamId,
  type StreamIdRange,
} from './stream-id.ts';

const missingKeyError =
  'ERR The XGROUP subcommand requires the key to exist. Note that for CREATE you may want to use ' +
  'the MKSTREAM option to create an empty stream automatically.';

interface GroupOptions {
  readonly createsStream: boolean;
  readonly entriesRead: number | undefined;
}

/** Argument count of XGROUP CREATE with every option given once. */
const maxCreateArguments = 8;

/** Parses the options of XGROUP CREATE and XGROUP SETID. */
function parseGroupOptions(args: readonly Buffer[]): GroupOptions {
  const options = new OptionReader(args, 5);
  const usageError = wrongSubcommand('xgroup', args[1]);
  let createsStream = false;
  let entriesRead = -1;
  while (!options.done) {
    if (isKeyword(args[1], 'create') && options.take('mkstream')) createsStream = true;
    else if (options.take('entriesread') && !options.done) {
      entriesRead = parseClampedInteger(options.value());
      if (entriesRead < -1) options.reject('ERR value for ENTRIESREAD must be positive or -1');
    } else {
      options.reject(usageError);
    }
  }
  if (args.length > maxCreateArguments) options.reject(usageError);
  return { createsStream, entriesRead: entriesRead < 0 ? undefined : entriesRead };
}

/** Parses an ID, or `$` for the stream's last ID. */
function parseGroupId(stream: Stream, id: Buffer): StreamId {
  return isKeyword(id, '$') ? stream.lastId : parseStreamId(id);
}

/** XGROUP SETID also accepts `-` and `+`, the lowest and highest possible IDs. */
function parseSetIdArgument(stream: Stream, id: Buffer): StreamId {
  if (isKeyword(id, '-')) return minStreamId;
  return isKeyword(id, '+') ? maxStreamId : parseGroupId(stream, id);
}

/** Returns the group for an XGROUP subcommand. Throws if the stream or the group does not exist. */
function requireGroup(stream: Stream, name: string, { key }: StreamContext): ConsumerGroup {
  if (!stream.exists) throw new RedisError(missingKeyError);
  const group = findConsumerGroup(stream, name);
  if (group === undefined) throw new RedisError(noSuchGroupError(name, key));
  return group;
}

const create = streamWriteHandler(
  (args) => ({ args, ...parseGroupOptions(args) }),
  (stream, { args, createsStream, entriesRead }, { notify }) => {
    if (!stream.exists && !createsStream) throw new RedisError(missingKeyError);
    const name = nameArgument(args, 3);
    const lastId = parseGroupId(stream, argument(args, 4));
    if (findConsumerGroup(stream, name) !== undefined) {
      throw new RedisError('BUSYGROUP Consumer Group name already exists');
    }
    const group = new ConsumerGroup(stream, name);
    // Normally a no-op. Leftovers exist if an owner missed the deletion of an earlier group with
    // this name and kept using it.
    group.clear();
    group.state = { lastId, entriesRead };
    notify('xgroup-create');
    return ok;
  },
  2,
);

const setId = streamWriteHandler(
  (args) => ({ args, ...parseGroupOptions(args) }),
  (stream, { args, entriesRead }, context) => {
    const group = requireGroup(stream, nameArgument(args, 3), context);
    group.state = { lastId: parseSetIdArgument(stream, argument(args, 4)), entriesRead };
    context.notify('xgroup-setid');
    return ok;
  },
  2,
);

const destroy = streamWriteHandler(
  rawArguments,
  (stream, args, { call, key, notify }) => {
    if (!stream.exists) throw new RedisError(missingKeyError);
    const group = findConsumerGroup(stream, nameArgument(args, 3));
    if (group === undefined) return 0;
    group.destroy(call, key);
    notify('xgroup-destroy');
    return 1;
  },
  2,
);

const createConsumer = streamWriteHandler(
  rawArguments,
  (stream, args, context) => {
    const group = requireGroup(stream, nameArgument(args, 3), context);
    const name = nameArgument(args, 4);
    if (group.hasConsumer(name)) return 0;
    group.touchConsumer(name, wallMsOf(context.call), !isRedis74(context.call.deps));
    context.notify('xgroup-createconsumer');
    return 1;
  },
  2,
);

const deleteConsumer = streamWriteHandler(
  rawArguments,
  (stream, args, context) => {
    const group = requireGroup(stream, nameArgument(args, 3), context);
    const name = nameArgument(args, 4);
    if (!group.hasConsumer(name)) return 0;
    const pending = group.removeConsumer(context.call, context.key, name);
    context.notify('xgroup-delconsumer');
    return pending;
  },
  2,
);

const xack = streamWriteHandler(rawArguments, (stream, args, { call, key }) => {
  countKeyLookup(call, key, stream.exists);
  const group = findConsumerGroup(stream, nameArgument(args, 2));
  if (group === undefined) return 0;
  return parseStreamIds(args, 3).filter((id) => group.acknowledge(id)).length;
});

interface PendingRequest extends StreamIdRange {
  readonly group: string;
  readonly idleMs: number;
  readonly maxCount: number;
  readonly consumer: string | undefined;
}

/** Returns undefined for the summary form of XPENDING. */
function parseXpending(args: readonly Buffer[]): PendingRequest | undefined {
  if (args.length === 3) return undefined;
  if (args.length < 6 || args.length > 9) throw new RedisError(syntaxError);
  const hasIdle = isKeyword(args[3], 'idle');
  const idleMs = hasIdle ? parseClampedInteger(argument(args, 4), notAnInteger) : 0;
  if (hasIdle && args.length < 8) throw new RedisError(syntaxError);
  const at = hasIdle ? 5 : 3;
  const maxCount = parseClampedInteger(argument(args, at + 2));
  const from = parseStartId(argument(args, at));
  const to = parseEndId(argument(args, at + 1));
  const consumer = args.length > at + 3 ? nameArgument(args, at + 3) : undefined;
  return { group: nameArgument(args, 2), from, to, maxCount, idleMs, consumer };
}

const xpending = streamReadHandler(
  (args) => ({ name: nameArgument(args, 2), request: parseXpending(args) }),
  (stream, { name, request }, { call, key }) => {
    const group = requireConsumerGroup(stream, key, name);
    if (request === undefined) return pendingSummary(group);
    const { from, to, idleMs, maxCount, consumer } = request;
    const nowMs = wallMsOf(call);
    const all = consumer === undefined ? group.pending(from) : group.pendingFor(consumer, from);
    const matching = function* (): Generator<PendingEntry> {
      for (const pending of all) {
        if (pending.id > to) return;
        if (nowMs - pending.deliveredAtMs >= idleMs) yield pending;
      }
    };
    return takeFirst(matching(), maxCount).map(({ id, consumer, deliveredAtMs, deliveries }) => [
      formatStreamId(id),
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
function pendingSummary(group: ConsumerGroup): Reply {
  const [first] = group.pending();
  const last = group.lastPending;
  if (first === undefined || last === undefined) return [0, null, null, nullArray];
  const consumers = group.consumers
    .map(({ name }) => ({ name, count: group.pendingCountFor(name) }))
    .filter(({ count }) => count > 0);
  return [
    group.pendingCount,
    formatStreamId(first.id),
    formatStreamId(last.id),
    consumers.map(({ name, count }) => [fromMapKey(name), String(count)]),
  ];
}

const row = { group: 'stream', since: '5.0.0', overlaps: true, path: 'transaction' } as const;
const onGroup = { ...row, keys: secondArgumentKey } as const;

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

export const consumerGroupCommands: readonly Command[] = [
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
    sloppy: 'removes',
    flags: ['write', 'fast'],
    keys: firstArgumentKey,
    summary: 'Acknowledge entries, removing them from the pending entries list',
    syntax: 'key group id [id ...]',
    handler: xack,
  },
  {
    ...row,
    name: 'xpending',
    arity: -3,
    flags: ['readonly'],
    keys: firstArgumentKey,
    summary: 'Get the pending entries of a consumer group, or a summary of them',
    syntax: 'key group [[IDLE min-idle-time] start end count [consumer]]',
    handler: xpending,
  },
];
