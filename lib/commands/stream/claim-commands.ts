import type { Reply } from '../../redis/resp/reply.ts';
import { countKeyLookup } from '../collections/elements.ts';
import { type Command, wallMsOf } from '../core/command.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import {
  argument,
  OptionReader,
  parseClampedInteger,
  parseIntegerInRange,
} from '../protocol/arguments.ts';
import { isRedis74 } from '../protocol/redis-version.ts';
import { type ConsumerGroup, requireConsumerGroup } from './consumer-group.ts';
import { markConsumerSeen } from './delivery.ts';
import type { Stream } from './stream.ts';
import type { PendingEntry } from './stream-format.ts';
import {
  nameArgument,
  rawArguments,
  streamEntryReply,
  streamWriteHandler,
} from './stream-handlers.ts';
import {
  formatStreamId,
  minStreamId,
  parseStartId,
  parseStreamId,
  type StreamId,
  tryParseStreamId,
} from './stream-id.ts';

interface Claim {
  readonly ids: readonly StreamId[];
  readonly deliveredAtMs: number;
  /** RETRYCOUNT. If undefined, the delivery count is incremented, except with JUSTID. */
  readonly deliveries: number | undefined;
  /** FORCE: also claim entries that are not pending for any consumer. */
  readonly isForced: boolean;
  readonly justId: boolean;
  readonly lastId: StreamId;
}

function parseClaim(args: readonly Buffer[], nowMs: number): Claim {
  const ids: StreamId[] = [];
  for (const argument of args.slice(5)) {
    const id = tryParseStreamId(argument);
    if (id === undefined) break;
    ids.push(id);
  }
  const options = new OptionReader(args, 5 + ids.length);
  let deliveredAtMs = nowMs;
  let deliveries: number | undefined;
  let isForced = false;
  let justId = false;
  let lastId = minStreamId;
  while (!options.done) {
    if (options.take('force')) isForced = true;
    else if (options.take('justid')) justId = true;
    else if (options.take('idle', 1)) deliveredAtMs = nowMs - parseIntegerOption('IDLE', options);
    else if (options.take('time', 1)) deliveredAtMs = parseIntegerOption('TIME', options);
    else if (options.take('retrycount', 1)) deliveries = parseIntegerOption('RETRYCOUNT', options);
    else if (options.take('lastid', 1)) lastId = parseStreamId(options.value());
    else options.reject(`ERR Unrecognized XCLAIM option '${options.value()}'`);
  }
  if (deliveredAtMs < 0 || deliveredAtMs > nowMs) deliveredAtMs = nowMs;
  if (deliveries !== undefined && deliveries < 0) deliveries = undefined;
  return { ids, deliveredAtMs, deliveries, isForced, justId, lastId };
}

function parseIntegerOption(option: string, options: OptionReader): number {
  return parseClampedInteger(options.value(), `ERR Invalid ${option} option argument for XCLAIM`);
}

const xclaim = streamWriteHandler(rawArguments, (stream, args, { call, key, notify }) => {
  countKeyLookup(call, key, stream.exists);
  const group = requireConsumerGroup(stream, key, nameArgument(args, 2));
  const nowMs = wallMsOf(call);
  const minIdleMs = parseClampedInteger(
    argument(args, 4),
    'ERR Invalid min-idle-time argument for XCLAIM',
  );
  const claim = parseClaim(args, nowMs);
  const { state } = group;
  if (claim.lastId > state.lastId)
    group.state = { lastId: claim.lastId, entriesRead: state.entriesRead };
  const consumer = nameArgument(args, 3);
  const claimed: StreamId[] = [];
  for (const id of claim.ids) {
    const pending = group.pendingAt(id);
    if (!stream.has(id)) group.acknowledge(id);
    else if (pending !== undefined ? isIdle(pending, minIdleMs, nowMs) : claim.isForced) {
      const { deliveries = 1 } = pending ?? {};
      const next = claim.deliveries ?? deliveries + (claim.justId ? 0 : 1);
      const { deliveredAtMs } = claim;
      group.deliver({ id, consumer, deliveredAtMs, deliveries: next });
      claimed.push(id);
    }
  }
  const countsAttempts = isRedis74(call.deps);
  markConsumerSeen({ stream, group, consumer, nowMs, notify, countsAttempts }, claimed.length > 0);
  return claimedReply(stream, claimed, claim.justId);
});

function isIdle({ deliveredAtMs }: PendingEntry, minIdleMs: number, nowMs: number): boolean {
  return minIdleMs <= 0 || nowMs - deliveredAtMs >= minIdleMs;
}

function claimedReply(stream: Stream, ids: readonly StreamId[], justId: boolean): Reply {
  if (justId) return ids.map(formatStreamId);
  return ids.flatMap((id) => {
    const entry = stream.get(id);
    return entry === undefined ? [] : [streamEntryReply(entry)];
  });
}

interface AutoclaimRequest {
  readonly minIdleMs: number;
  readonly from: StreamId;
  readonly maxCount: number;
  readonly justId: boolean;
}

/** XAUTOCLAIM examines at most COUNT times this many pending entries. */
const attemptsFactor = 10;
const maxClaims = 2 ** 40;

function parseAutoclaim(args: readonly Buffer[]): AutoclaimRequest {
  const minIdleMs = parseClampedInteger(
    argument(args, 4),
    'ERR Invalid min-idle-time argument for XAUTOCLAIM',
  );
  const from = parseStartId(argument(args, 5));
  const options = new OptionReader(args, 6);
  let maxCount = 100;
  let justId = false;
  while (!options.done) {
    if (options.take('count', 1)) {
      maxCount = parseIntegerInRange(options.value(), 1, maxClaims, 'ERR COUNT must be > 0');
    } else if (options.take('justid')) justId = true;
    else options.reject();
  }
  return { minIdleMs, from, maxCount, justId };
}

interface AutoclaimResult {
  readonly idle: readonly PendingEntry[];
  /** IDs that are still pending but have been deleted from the stream. */
  readonly deleted: readonly StreamId[];
  /** Cursor for the next call, or 0-0 if the scan is complete. */
  readonly next: StreamId;
}

function findClaimable(
  stream: Stream,
  group: ConsumerGroup,
  request: AutoclaimRequest,
  nowMs: number,
): AutoclaimResult {
  const { minIdleMs, from, maxCount } = request;
  const idle: PendingEntry[] = [];
  const deleted: StreamId[] = [];
  let attempts = maxCount * attemptsFactor;
  for (const pending of group.pending(from)) {
    if (attempts === 0 || idle.length + deleted.length === maxCount) {
      return { idle, deleted, next: pending.id };
    }
    attempts -= 1;
    if (!stream.has(pending.id)) deleted.push(pending.id);
    else if (isIdle(pending, minIdleMs, nowMs)) idle.push(pending);
  }
  return { idle, deleted, next: minStreamId };
}

const xautoclaim = streamWriteHandler(
  (args) => ({ args, request: parseAutoclaim(args) }),
  (stream, { args, request }, { call, key, notify }) => {
    countKeyLookup(call, key, stream.exists);
    const group = requireConsumerGroup(stream, key, nameArgument(args, 2));
    const consumer = nameArgument(args, 3);
    const nowMs = wallMsOf(call);
    const { justId } = request;
    const { idle, deleted, next } = findClaimable(stream, group, request, nowMs);
    const countsAttempts = isRedis74(call.deps);
    markConsumerSeen({ stream, group, consumer, nowMs, notify, countsAttempts }, idle.length > 0);
    for (const id of deleted) group.acknowledge(id);
    for (const { id, deliveries } of idle) {
      const count = deliveries + (justId ? 0 : 1);
      group.deliver({ id, consumer, deliveredAtMs: nowMs, deliveries: count });
    }
    const claimed = idle.map(({ id }) => id);
    return [
      formatStreamId(next),
      claimedReply(stream, claimed, justId),
      deleted.map(formatStreamId),
    ];
  },
);

const row = {
  group: 'stream',
  arity: -6,
  flags: ['write', 'fast'],
  keys: firstArgumentKey,
  overlaps: true,
  path: 'transaction',
} as const;

export const streamClaimCommands: readonly Command[] = [
  {
    ...row,
    name: 'xclaim',
    since: '5.0.0',
    summary: 'Transfer pending entries to another consumer',
    syntax:
      'key group consumer min-idle-time id [id ...] [IDLE milliseconds] ' +
      '[TIME unix-time-milliseconds] [RETRYCOUNT count] [FORCE] [JUSTID] [LASTID id]',
    handler: xclaim,
  },
  {
    ...row,
    name: 'xautoclaim',
    since: '6.2.0',
    summary: 'Transfer pending entries that have been idle for a given time to another consumer',
    syntax: 'key group consumer min-idle-time start [COUNT count] [JUSTID]',
    handler: xautoclaim,
  },
];
