/**
 * XREAD and XREADGROUP read new entries from one or more streams, or a consumer's pending entries.
 * With BLOCK, the client waits until entries are available (`blocking.ts`).
 */

import { mapKey, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { GroupedReply, nullArray, type Reply } from '../../redis/resp/reply.ts';
import { consumerGroupQueue } from '../../replication/blocking/wait-queues.ts';
import { shareRead, type UnblockErrorResolver } from '../collections/blocked-command.ts';
import { awaitBeforeBlocking, blockingHandler } from '../collections/blocking.ts';
import { atomicOnKeys } from '../collections/elements.ts';
import { mapWithHeartbeats } from '../collections/heartbeat-loops.ts';
import { type Command, type CommandContext, type Handler, wallMsOf } from '../core/command.ts';
import { collectionKindOf, peekKey } from '../keyspace/access.ts';
import { recordWriteForWait } from '../keyspace/key-effects.ts';
import {
  argument,
  OptionReader,
  parseClampedInteger,
  retainArguments,
} from '../protocol/arguments.ts';
import { isRedis74 } from '../protocol/redis-version.ts';
import { anyKeyIsRemote, runSubcommand } from '../transactions/key-operations.ts';
import { type ConsumerGroup, requireConsumerGroup } from './consumer-group.ts';
import {
  type ConsumerContext,
  claimIdleEntries,
  deliverNewEntries,
  markConsumerSeen,
  redeliverPending,
  streamEntriesAfter,
} from './delivery.ts';
import { xrevrange } from './entry-commands.ts';
import type { Stream } from './stream.ts';
import {
  createStreamContext,
  localWriter,
  openStream,
  streamEntryReply,
} from './stream-handlers.ts';
import {
  formatStreamId,
  maxStreamId,
  parseStreamId,
  previousStreamId,
  type StreamId,
} from './stream-id.ts';

/** The consumer that XREADGROUP reads for. */
interface GroupReader {
  readonly group: string;
  readonly consumer: string;
  /** NOACK: delivered entries are not added to the pending entries list. */
  readonly noAck: boolean;
  /** CLAIM: pending entries that have been idle this long are delivered first. */
  readonly minIdleMs: number | undefined;
}

interface ReadRequest {
  readonly reader: GroupReader | undefined;
  /** Maximum number of entries per stream. */
  readonly maxCount: number;
  /** The BLOCK timeout. 0 blocks forever, and undefined does not block. */
  readonly blockMs: number | undefined;
  readonly keys: readonly Buffer[];
  /**
   * For each key: an ID, `$` (entries added from now on), `+` (the last entry) or `>` (entries never
   * delivered to the group).
   */
  readonly after: readonly Buffer[];
}

/**
 * Parses everything except the IDs, which are validated together with their keys, as in Redis.
 * `mayBlock` is false in scripts.
 */
function parseReadRequest(
  args: readonly Buffer[],
  forGroup: boolean,
  mayBlock = true,
): ReadRequest {
  const options = new OptionReader(args, 1);
  let blockMs: number | undefined;
  let count = 0;
  let names: readonly [string, string] | undefined;
  let noAck = false;
  let minIdleMs: number | undefined;
  while (!options.take('streams', 1)) {
    if (options.take('block', 1)) {
      if (!mayBlock) options.reject(`ERR ${argument(args, 0)} ${notFromScripts}`);
      blockMs = parseClampedInteger(
        options.value(),
        'ERR timeout is not an integer or out of range',
      );
      if (blockMs < 0) options.reject('ERR timeout is negative');
    } else if (options.take('count', 1)) count = Math.max(0, parseClampedInteger(options.value()));
    else if (options.take('group', 2)) {
      if (!forGroup) options.reject(onlyForGroups('GROUP'));
      names = [mapKey(options.value()), mapKey(options.value())];
    } else if (options.take('noack')) {
      if (!forGroup) options.reject(onlyForGroups('NOACK'));
      noAck = true;
    } else if (options.take('claim', 1)) {
      if (!forGroup) options.reject(onlyForGroups('CLAIM'));
      const text = 'ERR min-idle-time is not an integer or out of range';
      minIdleMs = parseClampedInteger(options.value(), text);
      if (minIdleMs < 0) options.reject('ERR min-idle-time must be a positive integer');
    } else options.reject();
  }
  const streams = options.rest();
  if (streams.length % 2 === 1) throw new RedisError(unbalanced);
  if (forGroup && names === undefined) {
    throw new RedisError('ERR Missing GROUP option for XREADGROUP');
  }
  return {
    reader: names && { group: names[0], consumer: names[1], noAck, minIdleMs },
    maxCount: count === 0 ? Number.POSITIVE_INFINITY : count,
    blockMs,
    keys: streams.slice(0, streams.length / 2),
    after: streams.slice(streams.length / 2),
  };
}

const unbalanced =
  'ERR Unbalanced XREAD list of streams: for each stream key an ID or ' + "'$' must be specified.";
const meaninglessWithGroup = (id: Buffer): string =>
  `ERR The ${id} ID is meaningless in the context of XREADGROUP: you want to read the history of ` +
  `this consumer by specifying a proper ID, or use the > ID to get new messages. The ${id} ID would ` +
  'just return an empty result set.';
const newIdWithoutGroupError =
  'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> ' +
  'option.';

const notFromScripts = 'command is not allowed with BLOCK option from scripts';

function onlyForGroups(option: string): string {
  return `ERR The ${option} option is only supported by XREADGROUP. You called XREAD instead.`;
}

/** Reads the streams inside a transaction. Returns a null array if no entries are available. */
function readStreams(call: CommandContext, request: ReadRequest): Reply {
  // All streams are checked before the first is read.
  const sources = request.keys.map((key, at) => openSource(call, key, request, at));
  const found: (readonly [Buffer, Reply])[] = [];
  for (const source of sources) {
    const entries = readSource(call, source, request);
    if (entries !== undefined) found.push([ownedCopy(source.key), entries]);
  }
  return found.length === 0 ? nullArray : new GroupedReply(found);
}

/** Like `readStreams`, in a cross-group transaction. An error rolls back the earlier streams. */
function readOnCoordinators(
  call: CommandContext,
  args: readonly Buffer[],
  request: ReadRequest,
): Reply {
  const found = request.keys.flatMap((_, at) => {
    const reply = runSubcommand(call, singleStreamRequest(args, request, at));
    return reply instanceof GroupedReply ? reply.entries : [];
  });
  return found.length === 0 ? nullArray : new GroupedReply(found);
}

/** One of the streams named in the request. */
interface Source {
  readonly key: Buffer;
  readonly stream: Stream;
  readonly group: ConsumerGroup | undefined;
  /** The ID after which to read, or undefined for `>`. */
  readonly after: StreamId | undefined;
}

function openSource(
  call: CommandContext,
  key: Buffer,
  { reader, after: ids }: ReadRequest,
  at: number,
): Source {
  const stream = openStream(call, key);
  const where = ' in XREADGROUP with GROUP option';
  const group = reader && requireConsumerGroup(stream, key, reader.group, where);
  const id = ids[at] as Buffer;
  if (isRelativeId(id)) {
    if (reader !== undefined) throw new RedisError(meaninglessWithGroup(id));
    const beforeTop = isText(id, '+') ? previousStreamId(stream.topId) : undefined;
    return { key, stream, group, after: beforeTop ?? stream.lastId };
  }
  const isNew = isText(id, '>');
  if (isNew && reader === undefined) throw new RedisError(newIdWithoutGroupError);
  const after = isNew ? maxStreamId : parseStreamId(id);
  // For a group the highest id means the same as `>`, as in Redis.
  return { key, stream, group, after: reader && after === maxStreamId ? undefined : after };
}

function readSource(call: CommandContext, source: Source, request: ReadRequest): Reply | undefined {
  const { key, stream, group, after } = source;
  const { reader, maxCount } = request;
  if (reader === undefined || group === undefined) {
    const found = streamEntriesAfter(stream, after ?? stream.lastId, maxCount);
    return found.length === 0 ? undefined : mapWithHeartbeats(call, found, streamEntryReply);
  }
  const { consumer, minIdleMs, noAck } = reader;
  const { notify } = createStreamContext(call, key, stream);
  const [nowMs, countsAttempts] = [wallMsOf(call), isRedis74(call.deps)];
  const context: ConsumerContext = {
    stream,
    group,
    consumer,
    nowMs,
    notify,
    countsAttempts,
    mayMissOldWrites: call.deps.cluster.mayMissOldWrites,
  };
  if (after !== undefined) return redeliverPending(context, after, maxCount);
  const claimed = minIdleMs === undefined ? [] : claimIdleEntries(context, minIdleMs, maxCount);
  const left = maxCount - claimed.length;
  const found = left === 0 ? [] : deliverNewEntries(context, left, noAck, localWriter(call, key));
  if (claimed.length + found.length > 0) {
    if (minIdleMs === undefined) return mapWithHeartbeats(call, found, streamEntryReply);
    return claimed.concat(found.map(({ id, fields }) => [formatStreamId(id), fields, 0, 0]));
  }
  markConsumerSeen(context, false);
  return undefined;
}

function isRelativeId(id: Buffer): boolean {
  return isText(id, '$') || isText(id, '+');
}

function isText(argument: Buffer, character: string): boolean {
  return argument.length === 1 && argument[0] === character.charCodeAt(0);
}

function readHandler(forGroup: boolean): Handler {
  const keysOf = (args: readonly Buffer[]): readonly Buffer[] =>
    parseReadRequest(args, forGroup).keys;
  const run: Handler = (call, args) => {
    const request = parseReadRequest(args, forGroup);
    if (anyKeyIsRemote(call, request.keys)) return readOnCoordinators(call, args, request);
    if (forGroup) for (const key of request.keys) recordWriteForWait(call, call.session.db, key);
    return readStreams(call, request);
  };
  const readOneStream = atomicOnKeys(keysOf, run);
  /**
   * Reads the streams one by one, without a transaction. Entries already delivered to the consumer
   * are returned even if a later stream fails.
   */
  const readSequentially = async (
    call: CommandContext,
    args: readonly Buffer[],
  ): Promise<Reply> => {
    const request = parseReadRequest(args, forGroup);
    const found: (readonly [Reply, Reply])[] = [];
    for (const at of request.keys.keys()) {
      try {
        const reply = await readOneStream(call, singleStreamRequest(args, request, at));
        if (reply instanceof GroupedReply) found.push(...reply.entries);
      } catch (error) {
        if (!forGroup || found.length === 0) throw error;
      }
    }
    return found.length === 0 ? nullArray : new GroupedReply(found);
  };
  const waiting = {
    attempt: atomicOnKeys(keysOf, run, readSequentially),
    keysOf,
    forKeys: (args: readonly Buffer[], indexes: readonly number[]) =>
      selectStreams(args, parseReadRequest(args, forGroup), indexes),
    positionsOf: (args: readonly Buffer[]) => parseReadRequest(args, forGroup).after,
    timeoutOf: (args: readonly Buffer[]) => parseReadRequest(args, forGroup).blockMs,
    retryArgs: (args: readonly Buffer[]) => withCount(args, parseReadRequest(args, forGroup)),
    timeoutReply: nullArray,
  };
  // Every group receives every entry, so each group has its own wait queue.
  const queueOf = (args: readonly Buffer[]): string =>
    consumerGroupQueue(parseReadRequest(args, true).reader?.group ?? '');
  return blockingHandler(
    forGroup
      ? { ...waiting, consumedKey: firstKeyOf, queueOf, pollIntervalOf, unblockError }
      : { ...waiting, readIdOf },
  );
}

/** No write announces that a pending entry has become idle, so a blocked CLAIM has to poll. */
const claimIntervalMs = 100;

function pollIntervalOf(args: readonly Buffer[]): number | undefined {
  return parseReadRequest(args, true).reader?.minIdleMs === undefined ? undefined : claimIntervalMs;
}

/** XREAD requests that differ only in their timeouts have the same result. */
function readIdOf(args: readonly Buffer[]): string {
  const { maxCount, keys, after: ids } = parseReadRequest(args, false);
  return JSON.stringify([maxCount, keys.map(mapKey), ids.map(mapKey)]);
}

/** Rewrites `... STREAMS key [key ...] id [id ...]` to read only the streams at these indexes. */
function selectStreams(
  args: readonly Buffer[],
  { keys, after: ids }: ReadRequest,
  indexes: readonly number[],
): readonly Buffer[] {
  return [
    ...args.slice(0, args.length - 2 * keys.length),
    ...indexes.map((at) => argument(keys, at)),
    ...indexes.map((at) => argument(ids, at)),
  ];
}

/**
 * Chooses the error for a blocked consumer, depending on whether the stream or only its group was
 * deleted.
 */
const unblockError: UnblockErrorResolver = async (_, call, args) => {
  for (const key of parseReadRequest(args, true).keys) {
    if (collectionKindOf(await peekKey(call, key)) === 'stream') continue;
    return new RedisError('UNBLOCKED the stream key no longer exists');
  }
  return new RedisError('NOGROUP the consumer group this client was blocked on no longer exists');
};

/** As in Redis, a client that blocked without COUNT receives at most 1000 entries. */
const defaultBlockedCount = [Buffer.from('COUNT'), Buffer.from('1000')];

function withCount(args: readonly Buffer[], { maxCount, keys }: ReadRequest): readonly Buffer[] {
  if (Number.isFinite(maxCount)) return args;
  return args.toSpliced(args.length - 2 * keys.length - 1, 0, ...defaultBlockedCount);
}

/** Rewrites `... STREAMS key [key ...] id [id ...]` to read only the stream at index `at`. */
function singleStreamRequest(
  args: readonly Buffer[],
  { keys, after: ids }: ReadRequest,
  at: number,
): readonly Buffer[] {
  const from = args.length - 2 * keys.length;
  return [...args.slice(0, from), keys[at] as Buffer, ids[at] as Buffer];
}

function firstKeyOf(reply: Reply): Buffer | undefined {
  const [key] = (reply instanceof GroupedReply ? reply.entries[0] : undefined) ?? [];
  return Buffer.isBuffer(key) ? key : undefined;
}

/** Scripts cannot block, so BLOCK is rejected there as soon as the parser reaches it. */
function rejectBlockInScripts(forGroup: boolean, run: Handler): Handler {
  return (call, args) => {
    if (call.session.source === 'lua') parseReadRequest(args, forGroup, false);
    return run(call, args);
  };
}

const xreadWithIds = readHandler(false);

/**
 * A blocking XREAD resolves `$` and `+` to IDs on arrival, so that it does not miss
 * entries added between two attempts.
 */
const xread: Handler = (call, args) => {
  const { after: ids, blockMs } = parseReadRequest(args, false);
  const waits = blockMs !== undefined && call.txn === undefined && !call.batched;
  if (!waits || !ids.some(isRelativeId)) return xreadWithIds(call, args);
  const resolving = withLastIds(call, retainArguments(args));
  return awaitBeforeBlocking(
    call.session,
    resolving,
    (request, ended) => ended ?? xreadWithIds(call, request),
  );
};

async function withLastIds(
  call: CommandContext,
  args: readonly Buffer[],
): Promise<readonly Buffer[]> {
  const { keys, after: ids } = parseReadRequest(args, false);
  const resolvedIds = ids.map((id, at) =>
    isRelativeId(id) ? resolveId(call, keys[at] as Buffer, id) : Promise.resolve(id),
  );
  return [...args.slice(0, -ids.length), ...(await Promise.all(resolvedIds))];
}

/**
 * For `$`, returns the ID of the last entry, because no entry lies between it and the last
 * generated ID. For `+`, returns the ID before it.
 */
async function resolveId(call: CommandContext, key: Buffer, relative: Buffer): Promise<Buffer> {
  const request = ['XREVRANGE', key, '+', '-', 'COUNT', '1'].map((word) => Buffer.from(word));
  const read = (): MaybePromise<Reply> => xrevrange(call, request);
  const { isMultiNode } = call.deps.cluster;
  const entries = await (isMultiNode ? shareRead(call, `last ${mapKey(key)}`, read) : read());
  const [last] = entries as readonly (readonly [string, Reply])[];
  const lastId = Buffer.from(last === undefined ? '0-0' : last[0]);
  const before = isText(relative, '+') ? previousStreamId(parseStreamId(lastId)) : undefined;
  return before === undefined ? lastId : Buffer.from(formatStreamId(before));
}

const row = { group: 'stream', since: '5.0.0', path: 'transaction' } as const;

export const streamReadCommands: readonly Command[] = [
  {
    ...row,
    name: 'xread',
    arity: -4,
    flags: ['readonly', 'blocking', 'movablekeys'],
    keysAfter: { word: 'streams', from: 1 },
    summary: 'Get the entries after the given ids from one or more streams',
    syntax: '[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]',
    handler: rejectBlockInScripts(false, xread),
  },
  {
    ...row,
    name: 'xreadgroup',
    arity: -7,
    flags: ['write', 'blocking', 'movablekeys'],
    keysAfter: { word: 'streams', from: 4 },
    summary: 'Get new or pending entries for a consumer from one or more streams',
    syntax:
      'GROUP group consumer [COUNT count] [BLOCK milliseconds] [CLAIM min-idle-time] [NOACK] ' +
      'STREAMS key [key ...] id [id ...]',
    handler: rejectBlockInScripts(true, readHandler(true)),
  },
];
