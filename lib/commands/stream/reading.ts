/**
 * XREAD and XREADGROUP read new entries from one or more streams, or a consumer's pending entries.
 * With BLOCK, the client waits until entries are available (`blocking.ts`).
 */

import { mapKey, ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { GroupedReply, nullArray, type Reply } from '../../redis/resp/reply.ts';
import { consumerGroupQueue } from '../../replication/transactions/waiting-room.ts';
import { beforeWait, blocking, type EndOfWait } from '../collections/blocking.ts';
import { together } from '../collections/elements.ts';
import { mapPaced } from '../collections/pacing.ts';
import { type Call, type Command, type Handler, wallMsOf } from '../core/command.ts';
import { elementsIn, glance } from '../keyspace/access.ts';
import { noteWrite } from '../keyspace/key-notes.ts';
import { argument, clampedInteger, Options, ownAll } from '../protocol/arguments.ts';
import { type ConsumerGroup, neededGroup } from './consumer-group.ts';
import { deliverAgain, deliverNew, entriesBehind } from './delivery.ts';
import { xrevrange } from './entries.ts';
import { entryReply, streamAt, visitOf } from './on-stream.ts';
import type { Entry, Stream } from './stream.ts';
import { highestId, readId, type StreamId } from './stream-id.ts';

/** The consumer that XREADGROUP reads for. */
interface Reader {
  readonly group: string;
  readonly consumer: string;
  /** NOACK: delivered entries are not added to the pending entries list. */
  readonly isSettled: boolean;
}

interface Reading {
  readonly reader: Reader | undefined;
  /** Maximum number of entries per stream. */
  readonly countMax: number;
  /** The BLOCK timeout. 0 blocks forever, and undefined does not block. */
  readonly blockMs: number | undefined;
  readonly keys: readonly Buffer[];
  /**
   * For each key: an ID, `$` (entries added from now on) or `>` (entries never delivered to the
   * group).
   */
  readonly after: readonly Buffer[];
}

/**
 * Parses everything except the IDs, which are validated together with their keys, as in Redis.
 * `mayBlock` is false in scripts.
 */
function readReading(args: readonly Buffer[], forGroup: boolean, mayWait = true): Reading {
  const options = new Options(args, 1);
  let blockMs: number | undefined;
  let count = 0;
  let names: readonly [string, string] | undefined;
  let isSettled = false;
  while (!options.take('streams', 1)) {
    if (options.take('block', 1)) {
      if (!mayWait) options.refuse(`ERR ${argument(args, 0)} ${notFromScripts}`);
      blockMs = clampedInteger(options.value(), 'ERR timeout is not an integer or out of range');
      if (blockMs < 0) options.refuse('ERR timeout is negative');
    } else if (options.take('count', 1)) count = Math.max(0, clampedInteger(options.value()));
    else if (options.take('group', 2)) {
      if (!forGroup) options.refuse(onlyForGroups('GROUP'));
      names = [mapKey(options.value()), mapKey(options.value())];
    } else if (options.take('noack')) {
      if (!forGroup) options.refuse(onlyForGroups('NOACK'));
      isSettled = true;
    } else options.refuse();
  }
  const streams = options.rest();
  if (streams.length % 2 === 1) throw new RedisError(unbalanced);
  if (forGroup && names === undefined) {
    throw new RedisError('ERR Missing GROUP option for XREADGROUP');
  }
  return {
    reader: names && { group: names[0], consumer: names[1], isSettled },
    countMax: count === 0 ? Number.POSITIVE_INFINITY : count,
    blockMs,
    keys: streams.slice(0, streams.length / 2),
    after: streams.slice(streams.length / 2),
  };
}

const unbalanced =
  'ERR Unbalanced XREAD list of streams: for each stream key an ID or ' + "'$' must be specified.";
const lastIdForGroup =
  'ERR The $ ID is meaningless in the context of XREADGROUP: you want to read the history of ' +
  'this consumer by specifying a proper ID, or use the > ID to get new messages. The $ ID would ' +
  'just return an empty result set.';
const newForAll =
  'ERR The > ID can be specified only when calling XREADGROUP using the GROUP <group> <consumer> ' +
  'option.';

const notFromScripts = 'command is not allowed with BLOCK option from scripts';

function onlyForGroups(option: string): string {
  return `ERR The ${option} option is only supported by XREADGROUP. You called XREAD instead.`;
}

/** Reads the streams inside a transaction. Returns a null array if no entries are available. */
function readStreams(call: Call, reading: Reading): Reply {
  // All streams are checked before the first is read.
  const sources = reading.keys.map((key, at) => sourceOf(call, key, reading, at));
  const found: (readonly [Buffer, Reply])[] = [];
  for (const source of sources) {
    const entries = entriesOf(call, source, reading);
    if (entries !== undefined) found.push([ownedCopy(source.key), entries]);
  }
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

function sourceOf(call: Call, key: Buffer, { reader, after: ids }: Reading, at: number): Source {
  const stream = streamAt(call, key);
  const where = ' in XREADGROUP with GROUP option';
  const group = reader && neededGroup(stream, key, reader.group, where);
  const id = ids[at] as Buffer;
  if (isText(id, '$')) {
    if (reader !== undefined) throw new RedisError(lastIdForGroup);
    return { key, stream, group, after: stream.lastId };
  }
  const isNew = isText(id, '>');
  if (isNew && reader === undefined) throw new RedisError(newForAll);
  const after = isNew ? highestId : readId(id);
  // For a group the highest id means the same as `>`, as in Redis.
  return { key, stream, group, after: reader && after === highestId ? undefined : after };
}

function entriesOf(call: Call, source: Source, reading: Reading): Reply | undefined {
  const { key, stream, group, after } = source;
  const { reader, countMax } = reading;
  let found: readonly Entry[];
  if (reader === undefined || group === undefined) {
    found = entriesBehind(stream, after ?? stream.lastId, countMax);
  } else {
    const { tell } = visitOf(call, key, stream);
    const asking = { stream, group, consumer: reader.consumer, nowMs: wallMsOf(call), tell };
    if (after !== undefined) return deliverAgain(asking, after, countMax);
    found = deliverNew(asking, countMax, reader.isSettled);
  }
  return found.length === 0 ? undefined : mapPaced(call, found, entryReply);
}

function isText(argument: Buffer, character: string): boolean {
  return argument.length === 1 && argument[0] === character.charCodeAt(0);
}

function reads(forGroup: boolean): Handler {
  const keysOf = (args: readonly Buffer[]): readonly Buffer[] => readReading(args, forGroup).keys;
  const run: Handler = (call, args) => {
    const reading = readReading(args, forGroup);
    if (forGroup) for (const key of reading.keys) noteWrite(call, call.session.db, key);
    return readStreams(call, reading);
  };
  const readsOne = together(keysOf, run);
  /**
   * Reads streams that have no common owner one by one. Entries already delivered to the consumer
   * are returned even if a later stream fails.
   */
  const readInTurn = async (call: Call, args: readonly Buffer[]): Promise<Reply> => {
    const reading = readReading(args, forGroup);
    const found: (readonly [Reply, Reply])[] = [];
    for (const at of reading.keys.keys()) {
      try {
        const reply = await readsOne(call, streamAlone(args, reading, at));
        if (reply instanceof GroupedReply) found.push(...reply.entries);
      } catch (error) {
        if (!forGroup || found.length === 0) throw error;
      }
    }
    return found.length === 0 ? nullArray : new GroupedReply(found);
  };
  const waiting = {
    attempt: together(keysOf, run, readInTurn),
    keysOf,
    alone: (args: readonly Buffer[], at: number) =>
      streamAlone(args, readReading(args, forGroup), at),
    timeoutOf: (args: readonly Buffer[]) => readReading(args, forGroup).blockMs,
    whileWaiting: (args: readonly Buffer[]) => withCount(args, readReading(args, forGroup)),
    nothing: nullArray,
  };
  // Every group receives every entry, so each group has its own wait queue.
  const lineOf = (args: readonly Buffer[]): string =>
    consumerGroupQueue(readReading(args, true).reader?.group ?? '');
  return blocking(forGroup ? { ...waiting, takenFrom: firstKeyOf, lineOf, endOf } : waiting);
}

/**
 * Chooses the error for a blocked consumer, depending on whether the stream or only its group was
 * deleted.
 */
const endOf: EndOfWait = async (_, call, args) => {
  for (const key of readReading(args, true).keys) {
    if (elementsIn(await glance(call, key)) === 'stream') continue;
    return new RedisError('UNBLOCKED the stream key no longer exists');
  }
  return new RedisError('NOGROUP the consumer group this client was blocked on no longer exists');
};

/** As in Redis, a client that blocked without COUNT receives at most 1000 entries. */
const countOfWaiter = [Buffer.from('COUNT'), Buffer.from('1000')];

function withCount(args: readonly Buffer[], { countMax, keys }: Reading): readonly Buffer[] {
  if (Number.isFinite(countMax)) return args;
  return args.toSpliced(args.length - 2 * keys.length - 1, 0, ...countOfWaiter);
}

/** Rewrites `... STREAMS key [key ...] id [id ...]` to read only the stream at index `at`. */
function streamAlone(
  args: readonly Buffer[],
  { keys, after: ids }: Reading,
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
function neverWaitsInScripts(forGroup: boolean, run: Handler): Handler {
  return (call, args) => {
    if (call.session.source === 'lua') readReading(args, forGroup, false);
    return run(call, args);
  };
}

const readsNow = reads(false);

/**
 * A blocking XREAD resolves `$` to the stream's last ID on arrival, so that it does not miss
 * entries added between two attempts.
 */
const xread: Handler = (call, args) => {
  const { after: ids, blockMs } = readReading(args, false);
  const waits = blockMs !== undefined && call.unit === undefined && !call.batched;
  if (!waits || !ids.some((id) => isText(id, '$'))) return readsNow(call, args);
  const begun = withLastIds(call, ownAll(args));
  return beforeWait(call.session, begun, (request, ended) => ended ?? readsNow(call, request));
};

async function withLastIds(call: Call, args: readonly Buffer[]): Promise<readonly Buffer[]> {
  const { keys, after: ids } = readReading(args, false);
  const known = ids.map((id, at) =>
    isText(id, '$') ? lastIdOf(call, keys[at] as Buffer) : Promise.resolve(id),
  );
  return [...args.slice(0, -ids.length), ...(await Promise.all(known))];
}

/**
 * Returns the ID of the last entry. It is equivalent to `$`, because no entry lies between it and
 * the last generated ID.
 */
async function lastIdOf(call: Call, key: Buffer): Promise<Buffer> {
  const request = ['XREVRANGE', key, '+', '-', 'COUNT', '1'].map((word) => Buffer.from(word));
  const [last] = (await xrevrange(call, request)) as readonly (readonly [string, Reply])[];
  return Buffer.from(last === undefined ? '0-0' : last[0]);
}

const row = { group: 'stream', since: '5.0.0', path: 'unit' } as const;

export const readingCommands: readonly Command[] = [
  {
    ...row,
    name: 'xread',
    arity: -4,
    flags: ['readonly', 'blocking', 'movablekeys'],
    keysBehind: { word: 'streams', from: 1 },
    summary: 'Get the entries after the given ids from one or more streams',
    syntax: '[COUNT count] [BLOCK milliseconds] STREAMS key [key ...] id [id ...]',
    handler: neverWaitsInScripts(false, xread),
  },
  {
    ...row,
    name: 'xreadgroup',
    arity: -7,
    flags: ['write', 'blocking', 'movablekeys'],
    keysBehind: { word: 'streams', from: 4 },
    summary: 'Get new or pending entries for a consumer from one or more streams',
    syntax:
      'GROUP group consumer [COUNT count] [BLOCK milliseconds] [NOACK] ' +
      'STREAMS key [key ...] id [id ...]',
    handler: neverWaitsInScripts(true, reads(true)),
  },
];
