/** XINFO STREAM, XINFO GROUPS and XINFO CONSUMERS. */

import { fromMapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { MapReply, type Reply } from '../../redis/resp/reply.ts';
import { type Command, wallMsOf } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { secondArgumentKey } from '../metadata/command-metadata.ts';
import { OptionReader, parseClampedInteger } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';
import { isRedis74 } from '../protocol/redis-version.ts';
import {
  type ConsumerGroup,
  findConsumerGroup,
  listConsumerGroups,
  noSuchGroupError,
} from './consumer-group.ts';
import { takeFirst } from './delivery.ts';
import { consumerGroupLag, type StreamStats } from './group-lag.ts';
import { findLateEntries, withRecountedReads } from './late-entries.ts';
import type { Stream } from './stream.ts';
import {
  nameArgument,
  rawArguments,
  streamEntryReply,
  streamReadHandler,
} from './stream-handlers.ts';
import { formatStreamId } from './stream-id.ts';

type Fields = readonly (readonly [string, Reply])[];

const defaultCount = 10;
/** Used to emulate the radix tree statistics: Redis stores 100 small entries per node. */
const entriesPerNode = 100;

/** Returns the COUNT of XINFO STREAM FULL, or undefined if FULL is not given. */
function parseFullCount(args: readonly Buffer[]): number | undefined {
  if (args.length === 3) return undefined;
  const options = new OptionReader(args, 3);
  const usageError = wrongSubcommand('xinfo', args[1]);
  if (!options.take('full') || (args.length !== 4 && args.length !== 6)) options.reject(usageError);
  let count = defaultCount;
  if (options.take('count', 1)) count = parseClampedInteger(options.value());
  if (!options.done) options.reject(usageError);
  if (count === 0) return Number.POSITIVE_INFINITY;
  return count < 0 ? defaultCount : count;
}

const streamInfo = streamReadHandler(
  rawArguments,
  (stream, args, { call }) => {
    requireStream(stream);
    const maxCount = parseFullCount(args);
    const { stats } = stream;
    const nodes = Math.ceil(stats.length / entriesPerNode);
    const common: Fields = [
      ['length', stats.length],
      ['radix-tree-keys', nodes],
      ['radix-tree-nodes', nodes + 1],
      ['last-generated-id', formatStreamId(stats.lastId)],
      ['max-deleted-entry-id', formatStreamId(stats.maxDeletedId)],
      ['entries-added', stats.entriesAdded],
      ['recorded-first-entry-id', formatStreamId(stats.firstId)],
    ];
    const more =
      maxCount === undefined
        ? summaryFields(stream)
        : fullFields(stream, stats, maxCount, isRedis74(call.deps));
    return new MapReply([...common, ...more]);
  },
  2,
);

function requireStream(stream: Stream): void {
  if (!stream.exists) throw new RedisError('ERR no such key');
}

function summaryFields(stream: Stream): Fields {
  const [first] = stream.range();
  const [last] = stream.range(undefined, true);
  return [
    ['groups', listConsumerGroups(stream).length],
    ['first-entry', first === undefined ? null : streamEntryReply(first)],
    ['last-entry', last === undefined ? null : streamEntryReply(last)],
  ];
}

function fullFields(
  stream: Stream,
  extent: StreamStats,
  maxCount: number,
  hasActiveTime: boolean,
): Fields {
  return [
    ['entries', takeFirst(stream.range(), maxCount).map(streamEntryReply)],
    [
      'groups',
      listConsumerGroups(stream).map((group) =>
        groupDetails(stream, group, extent, maxCount, hasActiveTime),
      ),
    ],
  ];
}

function progressFields(stream: Stream, group: ConsumerGroup, stats: StreamStats): Fields {
  const { state } = group;
  const late = findLateEntries(stream, group.name, state).length;
  const { lastId, entriesRead } = late > 0 ? withRecountedReads(stream, state, late) : state;
  const lag = late > 0 ? late + stream.countAfter(lastId) : consumerGroupLag(stats, state);
  return [
    ['last-delivered-id', formatStreamId(lastId)],
    ['entries-read', entriesRead ?? null],
    ['lag', lag ?? null],
  ];
}

function groupDetails(
  stream: Stream,
  group: ConsumerGroup,
  extent: StreamStats,
  maxCount: number,
  hasActiveTime: boolean,
): Reply {
  const pending = takeFirst(group.pending(), maxCount);
  return new MapReply([
    ['name', fromMapKey(group.name)],
    ...progressFields(stream, group, extent),
    ['pel-count', group.pendingCount],
    [
      'pending',
      pending.map(({ id, consumer, deliveredAtMs, deliveries }) => [
        ...[formatStreamId(id), fromMapKey(consumer), deliveredAtMs, deliveries],
      ]),
    ],
    [
      'consumers',
      group.consumers.map(
        ({ name, seenAtMs, activeAtMs }) =>
          new MapReply([
            ['name', fromMapKey(name)],
            ['seen-time', seenAtMs],
            ...(hasActiveTime ? [['active-time', activeAtMs || -1] as const] : []),
            ['pel-count', group.pendingCountFor(name)],
            [
              'pending',
              takeFirst(group.pendingFor(name), maxCount).map(
                ({ id, deliveredAtMs, deliveries }) => [
                  formatStreamId(id),
                  deliveredAtMs,
                  deliveries,
                ],
              ),
            ],
          ]),
      ),
    ],
  ]);
}

const groupsInfo = streamReadHandler(
  rawArguments,
  (stream) => {
    requireStream(stream);
    const { stats } = stream;
    return listConsumerGroups(stream).map((group) => {
      return new MapReply([
        ['name', fromMapKey(group.name)],
        ['consumers', group.consumerCount],
        ['pending', group.pendingCount],
        ...progressFields(stream, group, stats),
      ]);
    });
  },
  2,
);

const consumersInfo = streamReadHandler(
  rawArguments,
  (stream, args, { call, key }) => {
    requireStream(stream);
    const name = nameArgument(args, 3);
    const group = findConsumerGroup(stream, name);
    if (group === undefined) throw new RedisError(noSuchGroupError(name, key));
    const nowMs = wallMsOf(call);
    const sinceActive = (atMs: number): number => (atMs === 0 ? -1 : Math.max(0, nowMs - atMs));
    return group.consumers.map(
      (consumer) =>
        new MapReply([
          ['name', fromMapKey(consumer.name)],
          ['pending', group.pendingCountFor(consumer.name)],
          ['idle', Math.max(0, nowMs - consumer.seenAtMs)],
          ...(isRedis74(call.deps)
            ? [['inactive', sinceActive(consumer.activeAtMs)] as const]
            : []),
        ]),
    );
  },
  2,
);

const row = {
  group: 'stream',
  since: '5.0.0',
  flags: ['readonly'],
  keys: secondArgumentKey,
  overlaps: true,
  path: 'transaction',
} as const;

export const xinfoCommands: readonly Command[] = [
  {
    name: 'xinfo',
    arity: -2,
    flags: [],
    group: 'stream',
    since: '5.0.0',
    summary: 'A container for stream introspection commands',
    syntax: '',
    subcommands: [
      {
        ...row,
        name: 'consumers',
        arity: 4,
        summary: 'List the consumers of a group',
        syntax: 'key group',
        handler: consumersInfo,
      },
      {
        ...row,
        name: 'groups',
        arity: 3,
        summary: 'List the consumer groups of a stream',
        syntax: 'key',
        handler: groupsInfo,
      },
      helpSubcommand('stream', '5.0.0'),
      {
        ...row,
        name: 'stream',
        arity: -3,
        summary: 'Get information about a stream',
        syntax: 'key [FULL [COUNT count]]',
        handler: streamInfo,
      },
    ],
  },
];
