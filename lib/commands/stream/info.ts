/** XINFO STREAM, XINFO GROUPS and XINFO CONSUMERS. */
import { fromMapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { MapReply, type Reply } from '../../redis/resp/reply.ts';
import { type Command, wallMsOf } from '../core/command.ts';
import { helpSubcommand } from '../core/help.ts';
import { secondArgument } from '../metadata/command-metadata.ts';
import { clampedInteger, Options } from '../protocol/arguments.ts';
import { wrongSubcommand } from '../protocol/errors.ts';
import { type ConsumerGroup, groupOf, groupsOf, noGroup } from './consumer-group.ts';
import { firstOf } from './delivery.ts';
import { asTheyAre, entryReply, nameAt, onStream } from './on-stream.ts';
import { type Extent, lagOf } from './progress.ts';
import type { Stream } from './stream.ts';
import { shownId } from './stream-id.ts';

type Fields = readonly (readonly [string, Reply])[];

const usualCount = 10;
/** Used to emulate the radix tree statistics: Redis stores 100 small entries per node. */
const entriesPerNode = 100;

/** Returns the COUNT of XINFO STREAM FULL, or undefined if FULL is not given. */
function readDetail(args: readonly Buffer[]): number | undefined {
  if (args.length === 3) return undefined;
  const options = new Options(args, 3);
  const refusal = wrongSubcommand('xinfo', args[1]);
  if (!options.take('full') || (args.length !== 4 && args.length !== 6)) options.refuse(refusal);
  let count = usualCount;
  if (options.take('count', 1)) count = clampedInteger(options.value());
  if (!options.done) options.refuse(refusal);
  if (count === 0) return Number.POSITIVE_INFINITY;
  return count < 0 ? usualCount : count;
}

const streamInfo = onStream(
  asTheyAre,
  (stream, args) => {
    needed(stream);
    const countMax = readDetail(args);
    const { extent } = stream;
    const nodes = Math.ceil(extent.length / entriesPerNode);
    const common: Fields = [
      ['length', extent.length],
      ['radix-tree-keys', nodes],
      ['radix-tree-nodes', nodes + 1],
      ['last-generated-id', shownId(extent.lastId)],
      ['max-deleted-entry-id', shownId(extent.maxDeletedId)],
      ['entries-added', extent.entriesAdded],
      ['recorded-first-entry-id', shownId(extent.firstId)],
    ];
    const more = countMax === undefined ? edges(stream) : details(stream, extent, countMax);
    return new MapReply([...common, ...more]);
  },
  2,
);

function needed(stream: Stream): void {
  if (!stream.isThere) throw new RedisError('ERR no such key');
}

function edges(stream: Stream): Fields {
  const [first] = stream.range();
  const [last] = stream.range(undefined, true);
  return [
    ['groups', groupsOf(stream).length],
    ['first-entry', first === undefined ? null : entryReply(first)],
    ['last-entry', last === undefined ? null : entryReply(last)],
  ];
}

function details(stream: Stream, extent: Extent, countMax: number): Fields {
  return [
    ['entries', firstOf(stream.range(), countMax).map(entryReply)],
    ['groups', groupsOf(stream).map((group) => groupDetails(group, extent, countMax))],
  ];
}

function groupDetails(group: ConsumerGroup, extent: Extent, countMax: number): Reply {
  const { state } = group;
  const pending = firstOf(group.pending(), countMax);
  return new MapReply([
    ['name', fromMapKey(group.name)],
    ['last-delivered-id', shownId(state.lastId)],
    ['entries-read', state.entriesRead ?? null],
    ['lag', lagOf(extent, state) ?? null],
    ['pel-count', group.pendingCount],
    [
      'pending',
      pending.map(({ id, consumer, deliveredAtMs, deliveries }) => [
        ...[shownId(id), fromMapKey(consumer), deliveredAtMs, deliveries],
      ]),
    ],
    [
      'consumers',
      group.consumers.map(
        ({ name, seenAtMs }) =>
          new MapReply([
            ['name', fromMapKey(name)],
            ['seen-time', seenAtMs],
            ['pel-count', group.pendingCountWith(name)],
            [
              'pending',
              firstOf(group.pendingWith(name), countMax).map(
                ({ id, deliveredAtMs, deliveries }) => [shownId(id), deliveredAtMs, deliveries],
              ),
            ],
          ]),
      ),
    ],
  ]);
}

const groupsInfo = onStream(
  asTheyAre,
  (stream) => {
    needed(stream);
    const { extent } = stream;
    return groupsOf(stream).map((group) => {
      const { state } = group;
      return new MapReply([
        ['name', fromMapKey(group.name)],
        ['consumers', group.consumerCount],
        ['pending', group.pendingCount],
        ['last-delivered-id', shownId(state.lastId)],
        ['entries-read', state.entriesRead ?? null],
        ['lag', lagOf(extent, state) ?? null],
      ]);
    });
  },
  2,
);

const consumersInfo = onStream(
  asTheyAre,
  (stream, args, { call, key }) => {
    needed(stream);
    const name = nameAt(args, 3);
    const group = groupOf(stream, name);
    if (group === undefined) throw new RedisError(noGroup(name, key));
    const nowMs = wallMsOf(call);
    return group.consumers.map(
      (consumer) =>
        new MapReply([
          ['name', fromMapKey(consumer.name)],
          ['pending', group.pendingCountWith(consumer.name)],
          ['idle', Math.max(0, nowMs - consumer.seenAtMs)],
        ]),
    );
  },
  2,
);

const row = {
  group: 'stream',
  since: '5.0.0',
  flags: ['readonly'],
  keys: secondArgument,
  overlaps: true,
  path: 'unit',
} as const;

export const infoCommands: readonly Command[] = [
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
