/** Commands on the entries of a stream: XADD, XLEN, XRANGE, XREVRANGE, XDEL, XTRIM, XSETID. */

import { RedisError } from '../../base/errors.ts';
import { maxRegions } from '../../cluster/regions/table-core.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { nullArray, ok, type Reply } from '../../redis/resp/reply.ts';
import { elementsToRead } from '../collections/elements.ts';
import { handleIfLong, longReplyHandler } from '../collections/long-replies.ts';
import type { Handler } from '../core/command.ts';
import { type Command, stableAcrossRetries, wallMsOf } from '../core/command.ts';
import type { SloppyEffect } from '../metadata/command-metadata.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import { argument, isKeyword, OptionReader, parseClampedInteger } from '../protocol/arguments.ts';
import { wrongArgumentCount } from '../protocol/errors.ts';
import { currentTransaction } from '../transactions/atomic-handler.ts';
import type { EntryOrigin } from './delivery-history.ts';
import {
  generateFromClock,
  maxBlockOffset,
  parseXaddId,
  type StreamIdGenerator,
  type StreamIdInputs,
  sequenceBlockOf,
} from './id-generator.ts';
import { referencePolicies } from './references.ts';
import { Stream, toStreamEntry } from './stream.ts';
import { entryPrefix, entryWriter, stripPrefix } from './stream-format.ts';
import {
  localWriter,
  parseStreamIds,
  rawArguments,
  streamEntryReply,
  streamReadHandler,
  streamWriteHandler,
} from './stream-handlers.ts';
import {
  formatStreamId,
  higherStreamId,
  maxStreamId,
  minStreamId,
  parseEndId,
  parseStartId,
  parseStreamId,
  previousStreamId,
  type StreamId,
  type StreamIdRange,
} from './stream-id.ts';
import { type TrimOptions, TrimOptionsParser, trimStream } from './trimming.ts';

const idTooSmallError =
  'ERR The ID specified in XADD is equal or smaller than the target stream top item';

const lowestInputs = { last: minStreamId, nowMs: 0, writer: 0, writers: 1, offset: 0 };

/** How many entries XADD searches for the previous one that this node added. */
const maxOriginSearch = 1000;

interface XaddRequest {
  readonly generateId: StreamIdGenerator;
  readonly fields: readonly Buffer[];
  readonly trimming: TrimOptions | undefined;
  readonly createsStream: boolean;
}

function parseXadd(args: readonly Buffer[]): XaddRequest {
  const options = new OptionReader(args, 2);
  const trimmingOptions = new TrimOptionsParser();
  let createsStream = true;
  for (;;) {
    if (options.take('nomkstream')) createsStream = false;
    else if (!trimmingOptions.take(options)) break;
  }
  if (options.done) throw new RedisError(wrongArgumentCount('xadd'));
  const generateId = parseXaddId(options.value());
  const trimming = trimmingOptions.finish(false);
  const fields = options.rest();
  if (fields.length === 0 || fields.length % 2 === 1) {
    throw new RedisError(wrongArgumentCount('xadd'));
  }
  if (generateId !== generateFromClock && generateId(lowestInputs) === minStreamId) {
    throw new RedisError('ERR The ID specified in XADD must be greater than 0-0');
  }
  return { generateId, fields, trimming, createsStream };
}

const xadd = streamWriteHandler(parseXadd, (stream, entry, { call, key, notify }) => {
  const { generateId, fields, trimming, createsStream } = entry;
  if (!createsStream && !stream.exists) return null;
  const { topId } = stream;
  const last = higherStreamId(topId, stream.metadata.lastId);
  if (last === maxStreamId) {
    throw new RedisError(
      'ERR The stream has exhausted the last possible ID, unable to add more items',
    );
  }
  const { cluster, system } = call.deps;
  const txn = currentTransaction(call);
  const { isSloppy } = txn;
  const writer = localWriter(call, key);
  const regions = cluster.regions?.hasNumber === true ? maxRegions : 1;
  const writers =
    regions * Math.max(cluster.members.active.length, Math.floor(writer / regions) + 1);
  const nowMs = stableAcrossRetries(call, 'now', () => wallMsOf(call));
  // A fallback may have dropped entries that it added in this millisecond.
  const offset = isSloppy ? system.random.u48() % maxBlockOffset : 0;
  const inputs = { last, nowMs, writer, writers, offset };
  const id = generateId(inputs);
  if (id <= last) throw new RedisError(idTooSmallError);
  stream.add(
    id,
    fields,
    cluster.isMultiNode ? originOf(stream, id, topId, inputs, isSloppy) : undefined,
  );
  notify('xadd');
  if (trimming !== undefined && !isSloppy && trimStream(call, key, stream, trimming) > 0)
    notify('xtrim');
  return formatStreamId(id);
});

/** An explicit ID and NOMKSTREAM depend on the current stream. */
function sloppyEffectOfXadd(args: readonly Buffer[]): SloppyEffect | undefined {
  let at = 2;
  const isAt = (word: string): boolean => isKeyword(args[at], word);
  for (;;) {
    if (referencePolicies.some(isAt)) at += 1;
    else if (!trimKeywords.some(isAt)) return isAt('*') ? 'adds' : undefined;
    else at += isKeyword(args[at + 1], '~') || isKeyword(args[at + 1], '=') ? 3 : 2;
  }
}

const trimKeywords = ['maxlen', 'minid', 'limit'];

/**
 * Links a new entry to this node's previous one. Any ID between the two is also correct, but leaves
 * a gap in the delivery history of each group.
 */
function originOf(
  stream: Stream,
  id: StreamId,
  topId: StreamId,
  { writer, writers }: StreamIdInputs,
  isSloppy: boolean,
): EntryOrigin {
  const followsOtherWriter =
    sequenceBlockOf(id) % writers === writer && sequenceBlockOf(topId) % writers !== writer;
  // The usual case reads no entry, so an evicted stream is not reloaded.
  if (topId !== minStreamId && !followsOtherWriter) return { writer, after: topId };
  let searched = 0;
  for (const { name, value } of stream.entryElements(undefined, true)) {
    searched += 1;
    if (entryWriter(value) === writer || searched === maxOriginSearch)
      return { writer, after: stripPrefix(name, entryPrefix) };
  }
  // A fallback may have added earlier entries and dropped them.
  return { writer, after: isSloppy ? (previousStreamId(id) as StreamId) : minStreamId };
}

function parseXtrim(args: readonly Buffer[]): TrimOptions {
  const options = new OptionReader(args, 2);
  const trimmingOptions = new TrimOptionsParser();
  while (!options.done) if (!trimmingOptions.take(options)) options.reject();
  return trimmingOptions.finish(true) as TrimOptions;
}

const xtrim = streamWriteHandler(parseXtrim, (stream, trimming, { call, key, notify }) => {
  const count = trimStream(call, key, stream, trimming);
  if (count > 0) notify('xtrim');
  return count;
});

const xdel = streamWriteHandler(rawArguments, (stream, args, { call, key, notify }) => {
  if (!stream.exists) return 0;
  const existing = [...new Set(parseStreamIds(args, 2))].filter((id) => stream.has(id));
  if (currentTransaction(call).isSloppy) stream.removeSloppily(existing, localWriter(call, key));
  else stream.remove(existing, true);
  if (existing.length > 0) notify('xdel');
  return existing.length;
});

interface RangeRequest extends StreamIdRange {
  readonly count: number;
}

function rangeParser(startAt: number, endAt: number) {
  return (args: readonly Buffer[]): RangeRequest => {
    const from = parseStartId(argument(args, startAt));
    const to = parseEndId(argument(args, endAt));
    const options = new OptionReader(args, 4);
    let count = Number.POSITIVE_INFINITY;
    while (!options.done) {
      if (options.take('count')) count = Math.max(0, parseClampedInteger(options.value()));
      else options.reject();
    }
    return { from, to, count };
  };
}

const entryReply = (element: Element): Reply => streamEntryReply(toStreamEntry(element));

function rangeHandler(isReverse: boolean): Handler {
  const parse = isReverse ? rangeParser(3, 2) : rangeParser(2, 3);
  return longReplyHandler((call, args) => {
    const { count, ...ids } = parse(args);
    const key = argument(args, 1);
    const elements = elementsToRead(call, key, 'stream');
    if (!elements.exists) return [];
    if (count === 0) return nullArray;
    const [first, end] = new Stream(elements).ranksOf(ids);
    const from = isReverse ? Math.max(first, end - count) : first;
    const to = Math.min(end, from + count);
    const range = { from, to, isReverse };
    return (
      handleIfLong(call, key, elements, { range, shape: 'array', toReply: entryReply }) ??
      Array.from(elements.range('name', from, to, isReverse), entryReply)
    );
  });
}

const xrange = rangeHandler(false);
export const xrevrange: Handler = rangeHandler(true);

interface XsetidRequest {
  readonly lastId: StreamId;
  readonly entriesAdded: number | undefined;
  readonly maxDeletedId: StreamId;
}

function parseXsetid(args: readonly Buffer[]): XsetidRequest {
  const lastId = parseStreamId(argument(args, 2));
  const options = new OptionReader(args, 3);
  let entriesAdded: number | undefined;
  let maxDeletedId = minStreamId;
  while (!options.done) {
    if (options.take('entriesadded')) {
      entriesAdded = parseClampedInteger(options.value());
      if (entriesAdded < 0) options.reject('ERR entries_added must be positive');
    } else if (options.take('maxdeletedid')) {
      maxDeletedId = parseStreamId(options.value());
      if (lastId < maxDeletedId) {
        options.reject(
          'ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id',
        );
      }
    } else options.reject();
  }
  return { lastId, entriesAdded, maxDeletedId };
}

const xsetid = streamWriteHandler(parseXsetid, (stream, request, { notify }) => {
  if (!stream.exists) throw new RedisError('ERR no such key');
  const { lastId, entriesAdded, maxDeletedId } = request;
  const { length, topId, metadata } = stream;
  if (lastId < topId) {
    throw new RedisError(
      'ERR The ID specified in XSETID is smaller than the target stream top item',
    );
  }
  if (entriesAdded !== undefined && entriesAdded < length) {
    throw new RedisError(
      'ERR The entries_added specified in XSETID is smaller than the target stream length',
    );
  }
  stream.metadata = {
    lastId,
    maxDeletedId: maxDeletedId === minStreamId ? metadata.maxDeletedId : maxDeletedId,
    removed: entriesAdded === undefined ? metadata.removed : entriesAdded - length,
  };
  notify('xsetid');
  return ok;
});

const row = {
  group: 'stream',
  keys: firstArgumentKey,
  overlaps: true,
  path: 'transaction',
} as const;

export const streamEntryCommands: readonly Command[] = [
  {
    ...row,
    name: 'xadd',
    arity: -5,
    sloppy: sloppyEffectOfXadd,
    flags: ['write', 'denyoom', 'fast'],
    since: '5.0.0',
    summary: 'Append a new entry to a stream',
    syntax:
      'key [NOMKSTREAM] [KEEPREF | DELREF | ACKED] ' +
      '[<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> ' +
      'field value [field value ...]',
    handler: xadd,
  },
  {
    ...row,
    name: 'xlen',
    arity: 2,
    flags: ['readonly', 'fast'],
    since: '5.0.0',
    summary: 'Get the number of entries in a stream',
    syntax: 'key',
    handler: streamReadHandler(rawArguments, ({ length }) => length),
  },
  {
    ...row,
    name: 'xrange',
    arity: -4,
    flags: ['readonly'],
    since: '5.0.0',
    summary: 'Get the entries of a stream between two ids',
    syntax: 'key start end [COUNT count]',
    handler: xrange,
  },
  {
    ...row,
    name: 'xrevrange',
    arity: -4,
    flags: ['readonly'],
    since: '5.0.0',
    summary: 'Get the entries of a stream between two ids, in reverse order',
    syntax: 'key end start [COUNT count]',
    handler: xrevrange,
  },
  {
    ...row,
    name: 'xdel',
    arity: -3,
    sloppy: 'removes',
    flags: ['write', 'fast'],
    since: '5.0.0',
    summary: 'Delete entries of a stream',
    syntax: 'key id [id ...]',
    handler: xdel,
  },
  {
    ...row,
    name: 'xtrim',
    arity: -4,
    flags: ['write'],
    since: '5.0.0',
    summary: 'Delete the oldest entries of a stream',
    syntax: 'key <MAXLEN | MINID> [= | ~] threshold [LIMIT count] [KEEPREF | DELREF | ACKED]',
    handler: xtrim,
  },
  {
    ...row,
    name: 'xsetid',
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    since: '5.0.0',
    summary: 'Set the last id of a stream',
    syntax: 'key last-id [ENTRIESADDED entries-added] [MAXDELETEDID max-deleted-id]',
    handler: xsetid,
  },
];
