/** Commands on the entries of a stream: XADD, XLEN, XRANGE, XREVRANGE, XDEL, XTRIM, XSETID. */
import { RedisError } from '../../base/errors.ts';
import { nullArray, ok, type Reply } from '../../redis/resp/reply.ts';
import { type Command, drawn, wallMsOf } from '../core/command.ts';
import { firstArgument } from '../metadata/command-metadata.ts';
import { argument, clampedInteger, Options } from '../protocol/arguments.ts';
import { wrongArgumentCount } from '../protocol/errors.ts';
import { unitOf } from '../transactions/together.ts';
import { type ChoosesId, readNewId } from './new-id.ts';
import { asTheyAre, changesStream, entryReply, onStream, readIds } from './on-stream.ts';
import type { Stream } from './stream.ts';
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
import { type Trimming, TrimmingOptions, trim } from './trimming.ts';

const notAbove = 'ERR The ID specified in XADD is equal or smaller than the target stream top item';

interface NewEntry {
  readonly chooseId: ChoosesId;
  readonly fields: readonly Buffer[];
  readonly trimming: Trimming | undefined;
  readonly makesStream: boolean;
}

function readNewEntry(args: readonly Buffer[]): NewEntry {
  const options = new Options(args, 2);
  const trimmingOptions = new TrimmingOptions();
  let makesStream = true;
  for (;;) {
    if (options.take('nomkstream')) makesStream = false;
    else if (!trimmingOptions.take(options)) break;
  }
  if (options.done) throw new RedisError(wrongArgumentCount('xadd'));
  const chooseId = readNewId(options.value());
  const trimming = trimmingOptions.done(false);
  const fields = options.rest();
  if (fields.length === 0 || fields.length % 2 === 1) {
    throw new RedisError(wrongArgumentCount('xadd'));
  }
  if (chooseId({ last: lowestId, nowMs: 0, place: 0 }) === lowestId) {
    throw new RedisError('ERR The ID specified in XADD must be greater than 0-0');
  }
  return { chooseId, fields, trimming, makesStream };
}

const xadd = changesStream(readNewEntry, (stream, entry, { call, key, tell }) => {
  const { chooseId, fields, trimming, makesStream } = entry;
  if (!makesStream && !stream.isThere) return null;
  const last = stream.lastId;
  if (last === highestId) {
    throw new RedisError(
      'ERR The stream has exhausted the last possible ID, unable to add more items',
    );
  }
  const place = call.coordinator.preferenceIndex(call.session.db, key);
  const nowMs = drawn(call, 'now', () => wallMsOf(call));
  const id = chooseId({ last, nowMs, place });
  if (id <= last) throw new RedisError(notAbove);
  stream.add(id, fields);
  // A consumer group that has already read a higher ID would never receive this entry.
  if (call.ports.cluster.severalMembers && stream.hasGroups) unitOf(call).failOnStall();
  tell('xadd');
  if (trimming !== undefined && trim(stream, trimming, call.ports.settings) > 0) tell('xtrim');
  return shownId(id);
});

function readTrimming(args: readonly Buffer[]): Trimming {
  const options = new Options(args, 2);
  const trimmingOptions = new TrimmingOptions();
  while (!options.done) if (!trimmingOptions.take(options)) options.refuse();
  return trimmingOptions.done(true) as Trimming;
}

const xtrim = changesStream(readTrimming, (stream, trimming, { call, tell }) => {
  const count = trim(stream, trimming, call.ports.settings);
  if (count > 0) tell('xtrim');
  return count;
});

const xdel = changesStream(asTheyAre, (stream, args, { tell }) => {
  if (!stream.isThere) return 0;
  const there = [...new Set(readIds(args, 2))].filter((id) => stream.has(id));
  stream.remove(there, true);
  if (there.length > 0) tell('xdel');
  return there.length;
});

interface RangeRequest extends IdRange {
  readonly count: number;
}

function readRange(startAt: number, endAt: number) {
  return (args: readonly Buffer[]): RangeRequest => {
    const from = readStart(argument(args, startAt));
    const to = readEnd(argument(args, endAt));
    const options = new Options(args, 4);
    let count = Number.POSITIVE_INFINITY;
    while (!options.done) {
      if (options.take('count')) count = Math.max(0, clampedInteger(options.value()));
      else options.refuse();
    }
    return { from, to, count };
  };
}

function rangeOf(stream: Stream, { count, ...range }: RangeRequest, reverse: boolean): Reply {
  if (!stream.isThere) return [];
  if (count === 0) return nullArray;
  const found: Reply[] = [];
  for (const entry of stream.range(range, reverse)) {
    if (found.push(entryReply(entry)) >= count) break;
  }
  return found;
}

const xrange = onStream(readRange(2, 3), (stream, range) => rangeOf(stream, range, false));
export const xrevrange = onStream(readRange(3, 2), (stream, range) => rangeOf(stream, range, true));

interface NewFacts {
  readonly lastId: StreamId;
  readonly entriesAdded: number | undefined;
  readonly maxDeletedId: StreamId;
}

function readNewFacts(args: readonly Buffer[]): NewFacts {
  const lastId = readId(argument(args, 2));
  const options = new Options(args, 3);
  let entriesAdded: number | undefined;
  let maxDeletedId = lowestId;
  while (!options.done) {
    if (options.take('entriesadded')) {
      entriesAdded = clampedInteger(options.value());
      if (entriesAdded < 0) options.refuse('ERR entries_added must be positive');
    } else if (options.take('maxdeletedid')) {
      maxDeletedId = readId(options.value());
      if (lastId < maxDeletedId) {
        options.refuse(
          'ERR The ID specified in XSETID is smaller than the provided max_deleted_entry_id',
        );
      }
    } else options.refuse();
  }
  return { lastId, entriesAdded, maxDeletedId };
}

const xsetid = changesStream(readNewFacts, (stream, request, { tell }) => {
  if (!stream.isThere) throw new RedisError('ERR no such key');
  const { lastId, entriesAdded, maxDeletedId } = request;
  const { length, topId, facts } = stream;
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
  stream.facts = {
    lastId,
    maxDeletedId: maxDeletedId === lowestId ? facts.maxDeletedId : maxDeletedId,
    removed: entriesAdded === undefined ? facts.removed : entriesAdded - length,
  };
  tell('xsetid');
  return ok;
});

const row = { group: 'stream', keys: firstArgument, overlaps: true, path: 'unit' } as const;

export const entryCommands: readonly Command[] = [
  {
    ...row,
    name: 'xadd',
    arity: -5,
    flags: ['write', 'denyoom', 'fast'],
    since: '5.0.0',
    summary: 'Append a new entry to a stream',
    syntax:
      'key [NOMKSTREAM] [<MAXLEN | MINID> [= | ~] threshold [LIMIT count]] <* | id> ' +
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
    handler: onStream(asTheyAre, ({ length }) => length),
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
    syntax: 'key <MAXLEN | MINID> [= | ~] threshold [LIMIT count]',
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
