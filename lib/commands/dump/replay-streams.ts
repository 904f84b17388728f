/** Replays the stream commands that appear in an AOF but that clients cannot send here. */
import { RedisError, syntaxError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import { releasedConsumer } from '../../redis/rdb/value.ts';
import { ok } from '../../redis/resp/reply.ts';
import { atomicOnKeys } from '../collections/elements.ts';
import type { Handler } from '../core/command.ts';
import {
  argument,
  firstKey,
  OptionReader,
  parseClampedInteger,
  parseIntegerInRange,
} from '../protocol/arguments.ts';
import {
  type ConsumerGroup,
  findConsumerGroup,
  listConsumerGroups,
  requireConsumerGroup,
} from '../stream/consumer-group.ts';
import type { Stream } from '../stream/stream.ts';
import {
  nameArgument,
  openStream,
  parseStreamIds,
  rawArguments,
  streamWriteHandler,
} from '../stream/stream-handlers.ts';
import type { StreamId } from '../stream/stream-id.ts';
import { type TrimOptions, TrimOptionsParser, trimStream } from '../stream/trimming.ts';
import { type Args, type ReplayTable, toKeyword } from './replay-table.ts';

/** What a deletion does about consumer groups that still refer to the entry (Redis 8.2). */
const policies = ['keepref', 'delref', 'acked'] as const;
type Policy = (typeof policies)[number];

export function addStreamCommands(table: ReplayTable): void {
  table.wrap('xadd', thenTrim);
  table.wrap('xtrim', () =>
    thenTrim((_, args) => {
      if (args.length > 2) throw new RedisError(syntaxError);
      return 0;
    }),
  );
  table.add('xdelex', -5, xdelex);
  table.add('xackdel', -6, xackdel);
  table.add('xnack', -7, xnack);
  // These only maintain the state by which Redis detects a repeated XADD.
  for (const name of ['xcfgset', 'xidmprecord']) table.add(name, -2, () => ok);
}

/** Runs `handler` without the trimming options, and then trims. */
function thenTrim(handler: Handler): Handler {
  return atomicOnKeys(firstKey, (call, args) => {
    const { rest, trimming, policy } = readTrimming(args);
    return andThen(handler(call, rest), (reply) => {
      if (trimming === undefined) return reply;
      const stream = openStream(call, argument(args, 1));
      const count =
        policy === 'keepref'
          ? trimStream(call, argument(args, 1), stream, trimming)
          : trimByPolicy(stream, trimming, policy);
      return typeof reply === 'number' ? count : reply;
    });
  });
}

function readTrimming(args: Args) {
  const options = new OptionReader(args, 2);
  const trimming = new TrimOptionsParser();
  const kept = args.slice(0, 2);
  let policy: Policy = 'keepref';
  for (;;) {
    const named = policies.find((name) => options.take(name));
    if (named !== undefined) policy = named;
    else if (options.take('nomkstream')) kept.push(Buffer.from('nomkstream'));
    // An approximate trim is logged as the exact one that it amounted to, but keeps its LIMIT.
    else if (options.take('limit') || options.take('idmpauto')) options.value();
    else if (options.take('idmp')) void [options.value(), options.value()];
    else if (!trimming.take(options)) break;
  }
  return { rest: [...kept, ...options.rest()], trimming: trimming.finish(false), policy };
}

function trimByPolicy(stream: Stream, { maxLength, minId }: TrimOptions, policy: Policy): number {
  const groups = listConsumerGroups(stream);
  const surplus = stream.length - maxLength;
  const ids: StreamId[] = [];
  for (const { id } of stream.range()) {
    if (ids.length >= surplus && id >= minId) break;
    if (policy === 'acked' && isUndelivered(groups, id)) break;
    if (policy !== 'acked' || !isPending(groups, id)) ids.push(id);
  }
  for (const group of groups) for (const id of ids) group.acknowledge(id);
  stream.remove(ids, false);
  return ids.length;
}

function isUndelivered(groups: readonly ConsumerGroup[], id: StreamId): boolean {
  return groups.some((group) => group.state.lastId < id);
}

function isPending(groups: readonly ConsumerGroup[], id: StreamId): boolean {
  return groups.some((group) => group.pendingAt(id) !== undefined);
}

function deleteEntries(stream: Stream, ids: readonly StreamId[], options: readonly string[]): void {
  const groups = listConsumerGroups(stream);
  for (const id of ids) {
    if (options.includes('acked') && (isUndelivered(groups, id) || isPending(groups, id))) continue;
    if (options.includes('delref')) for (const group of groups) group.acknowledge(id);
    if (stream.has(id)) stream.remove([id], true);
  }
}

/** Options may precede or follow `IDS count ...`. */
function readIdBlock(args: Args, from: number) {
  const start = 2 + args.findIndex((word, at) => at >= from && toKeyword(word) === 'ids');
  if (start < 2 || start >= args.length) throw new RedisError(syntaxError);
  const end =
    start + parseIntegerInRange(argument(args, start - 1), 1, args.length - start, syntaxError);
  const options = [...args.slice(from, start - 2), ...args.slice(end)].map(toKeyword);
  return { ids: parseStreamIds(args.slice(0, end), start), options };
}

const xdelex = streamWriteHandler(rawArguments, (stream, args) => {
  const { ids, options } = readIdBlock(args, 2);
  deleteEntries(stream, ids, options);
  return ok;
});

const xackdel = streamWriteHandler(rawArguments, (stream, args) => {
  const { ids, options } = readIdBlock(args, 3);
  const group = findConsumerGroup(stream, nameArgument(args, 2));
  const acknowledged = ids.filter((id) => group?.acknowledge(id));
  deleteEntries(stream, acknowledged, options);
  return ok;
});

const xnack = streamWriteHandler(rawArguments, (stream, args, { key }) => {
  const { ids, options } = readIdBlock(args, 3);
  const group = requireConsumerGroup(stream, key, nameArgument(args, 2));
  for (const id of ids) {
    const pending = group.pendingAt(id);
    if (pending === undefined && !(options.includes('force') && stream.has(id))) continue;
    const deliveries = deliveriesAfterNack(pending?.deliveries ?? 0, options);
    group.touchConsumer(releasedConsumer, 0);
    group.deliver({ id, consumer: releasedConsumer, deliveredAtMs: 0, deliveries });
  }
  return ok;
});

function deliveriesAfterNack(before: number, options: readonly string[]): number {
  const at = options.lastIndexOf('retrycount');
  if (at >= 0) return Math.max(0, parseClampedInteger(Buffer.from(options[at + 1] ?? '')));
  if (options.includes('fatal')) return Number.MAX_SAFE_INTEGER;
  return options.includes('silent') ? Math.max(0, before - 1) : before;
}
