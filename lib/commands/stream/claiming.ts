import type { Reply } from '../../redis/resp/reply.ts';
import { countLook } from '../collections/elements.ts';
import { type Command, wallMsOf } from '../core/command.ts';
import { firstArgument } from '../metadata/command-metadata.ts';
import { argument, clampedInteger, integerWithin, Options } from '../protocol/arguments.ts';
import { type ConsumerGroup, neededGroup } from './consumer-group.ts';
import { meet } from './delivery.ts';
import { asTheyAre, changesStream, entryReply, nameAt } from './on-stream.ts';
import type { Stream } from './stream.ts';
import type { Pending } from './stream-elements.ts';
import { lowestId, parseId, readId, readStart, type StreamId, shownId } from './stream-id.ts';

interface Claim {
  readonly ids: readonly StreamId[];
  readonly deliveredAtMs: number;
  /** RETRYCOUNT. If undefined, the delivery count is incremented, except with JUSTID. */
  readonly deliveries: number | undefined;
  /** FORCE: also claim entries that are not pending for any consumer. */
  readonly isForced: boolean;
  readonly onlyIds: boolean;
  readonly lastId: StreamId;
}

function readClaim(args: readonly Buffer[], nowMs: number): Claim {
  const ids: StreamId[] = [];
  for (const argument of args.slice(5)) {
    const id = parseId(argument);
    if (id === undefined) break;
    ids.push(id);
  }
  const options = new Options(args, 5 + ids.length);
  let deliveredAtMs = nowMs;
  let deliveries: number | undefined;
  let isForced = false;
  let onlyIds = false;
  let lastId = lowestId;
  while (!options.done) {
    if (options.take('force')) isForced = true;
    else if (options.take('justid')) onlyIds = true;
    else if (options.take('idle', 1)) deliveredAtMs = nowMs - numberFor('IDLE', options);
    else if (options.take('time', 1)) deliveredAtMs = numberFor('TIME', options);
    else if (options.take('retrycount', 1)) deliveries = numberFor('RETRYCOUNT', options);
    else if (options.take('lastid', 1)) lastId = readId(options.value());
    else options.refuse(`ERR Unrecognized XCLAIM option '${options.value()}'`);
  }
  if (deliveredAtMs < 0 || deliveredAtMs > nowMs) deliveredAtMs = nowMs;
  if (deliveries !== undefined && deliveries < 0) deliveries = undefined;
  return { ids, deliveredAtMs, deliveries, isForced, onlyIds, lastId };
}

function numberFor(option: string, options: Options): number {
  return clampedInteger(options.value(), `ERR Invalid ${option} option argument for XCLAIM`);
}

const xclaim = changesStream(asTheyAre, (stream, args, { call, key, tell }) => {
  countLook(call, key, stream.isThere);
  const group = neededGroup(stream, key, nameAt(args, 2));
  const nowMs = wallMsOf(call);
  const minIdleMs = clampedInteger(
    argument(args, 4),
    'ERR Invalid min-idle-time argument for XCLAIM',
  );
  const claim = readClaim(args, nowMs);
  const { state } = group;
  if (claim.lastId > state.lastId) group.state = { ...state, lastId: claim.lastId };
  const consumer = nameAt(args, 3);
  const claimed: StreamId[] = [];
  for (const id of claim.ids) {
    const pending = group.pendingAt(id);
    if (!stream.has(id)) group.acknowledge(id);
    else if (pending !== undefined ? isIdle(pending, minIdleMs, nowMs) : claim.isForced) {
      const { deliveries = 1 } = pending ?? {};
      const next = claim.deliveries ?? deliveries + (claim.onlyIds ? 0 : 1);
      const { deliveredAtMs } = claim;
      group.deliver({ id, consumer, deliveredAtMs, deliveries: next });
      claimed.push(id);
    }
  }
  if (claimed.length > 0) meet({ stream, group, consumer, nowMs, tell });
  return claimedReply(stream, claimed, claim.onlyIds);
});

function isIdle({ deliveredAtMs }: Pending, minIdleMs: number, nowMs: number): boolean {
  return minIdleMs <= 0 || nowMs - deliveredAtMs >= minIdleMs;
}

function claimedReply(stream: Stream, ids: readonly StreamId[], onlyIds: boolean): Reply {
  if (onlyIds) return ids.map(shownId);
  return ids.flatMap((id) => {
    const entry = stream.get(id);
    return entry === undefined ? [] : [entryReply(entry)];
  });
}

interface Search {
  readonly minIdleMs: number;
  readonly from: StreamId;
  readonly countMax: number;
  readonly onlyIds: boolean;
}

/** XAUTOCLAIM examines at most COUNT times this many pending entries. */
const looksPerEntry = 10;
const claimsMax = 2 ** 40;

function readSearch(args: readonly Buffer[]): Search {
  const minIdleMs = clampedInteger(
    argument(args, 4),
    'ERR Invalid min-idle-time argument for XAUTOCLAIM',
  );
  const from = readStart(argument(args, 5));
  const options = new Options(args, 6);
  let countMax = 100;
  let onlyIds = false;
  while (!options.done) {
    if (options.take('count', 1)) {
      countMax = integerWithin(options.value(), 1, claimsMax, 'ERR COUNT must be > 0');
    } else if (options.take('justid')) onlyIds = true;
    else options.refuse();
  }
  return { minIdleMs, from, countMax, onlyIds };
}

interface Found {
  readonly idle: readonly Pending[];
  /** IDs that are still pending but have been deleted from the stream. */
  readonly gone: readonly StreamId[];
  /** Cursor for the next call, or 0-0 if the scan is complete. */
  readonly next: StreamId;
}

function search(stream: Stream, group: ConsumerGroup, request: Search, nowMs: number): Found {
  const { minIdleMs, from, countMax } = request;
  const idle: Pending[] = [];
  const gone: StreamId[] = [];
  let looks = countMax * looksPerEntry;
  for (const pending of group.pending(from)) {
    if (looks === 0 || idle.length + gone.length === countMax) {
      return { idle, gone, next: pending.id };
    }
    looks -= 1;
    if (!stream.has(pending.id)) gone.push(pending.id);
    else if (isIdle(pending, minIdleMs, nowMs)) idle.push(pending);
  }
  return { idle, gone, next: lowestId };
}

const xautoclaim = changesStream(
  (args) => ({ args, request: readSearch(args) }),
  (stream, { args, request }, { call, key, tell }) => {
    countLook(call, key, stream.isThere);
    const group = neededGroup(stream, key, nameAt(args, 2));
    const consumer = nameAt(args, 3);
    const nowMs = wallMsOf(call);
    const { onlyIds } = request;
    const { idle, gone, next } = search(stream, group, request, nowMs);
    if (idle.length > 0) meet({ stream, group, consumer, nowMs, tell });
    for (const id of gone) group.acknowledge(id);
    for (const { id, deliveries } of idle) {
      const count = deliveries + (onlyIds ? 0 : 1);
      group.deliver({ id, consumer, deliveredAtMs: nowMs, deliveries: count });
    }
    const claimed = idle.map(({ id }) => id);
    return [shownId(next), claimedReply(stream, claimed, onlyIds), gone.map(shownId)];
  },
);

const row = {
  group: 'stream',
  arity: -6,
  flags: ['write', 'fast'],
  keys: firstArgument,
  overlaps: true,
  path: 'unit',
} as const;

export const claimingCommands: readonly Command[] = [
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
