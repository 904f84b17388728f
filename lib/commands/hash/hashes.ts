/** Hash commands. Each field is stored as one element of the collection. */

import { fromMapKey, fromMapKeyPooled, mapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { toHashableString } from '../../base/hashable.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import { counterType } from '../../model/counters/amounts.ts';
import { addInt64, parseInteger } from '../../model/strings/integers.ts';
import {
  addLongDoubles,
  formatLongDouble,
  type LongDouble,
  parseLongDouble,
} from '../../model/strings/long-double.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { Bulk, MapReply, ok, PairsReply } from '../../redis/resp/reply.ts';
import { removeNamed } from '../collections/bulk-removal.ts';
import {
  collectionReader,
  collectionScanHandler,
  collectionWriter,
  type ElementsHandler,
  elementNamesFrom,
  longCollectionReader,
  namesToBulks,
  notifyCollectionChanged,
  pointReader,
  pointWriter,
  toBulkOrNull,
  withArgumentCheck,
} from '../collections/elements.ts';
import { mapWithHeartbeats } from '../collections/heartbeat-loops.ts';
import { handleIfLarge } from '../collections/long-replies.ts';
import { checkSampleArgs, sampleElements, sampleWithReplacement } from '../collections/sampling.ts';
import type { Command, CommandContext } from '../core/command.ts';
import { HashView } from '../keyspace/hash-view.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import { hashEvent } from '../notifications/notifier.ts';
import { argument, parseInt64Argument } from '../protocol/arguments.ts';
import { wrongArgumentCount } from '../protocol/errors.ts';

type HashHandler = (fields: HashView, call: CommandContext, args: readonly Buffer[]) => Reply;

function onView(run: HashHandler): ElementsHandler {
  return (elements, call, args) => run(new HashView(call, elements), call, args);
}

/** Sets the request's field-value pairs and returns the number of new fields. */
const setFields: HashHandler = (fields, call, args) => {
  let added = 0;
  for (let at = 2; at < args.length; at += 2)
    if (fields.set(mapKey(argument(args, at)), mapKey(argument(args, at + 1)))) added += 1;
  notifyCollectionChanged(call, argument(args, 1), hashEvent('hset'), fields.elements);
  return added;
};

/** Returns a check that every field argument is followed by a value. */
function requirePairs(command: string): (args: readonly Buffer[]) => void {
  return (args) => {
    if (args.length % 2 !== 0) throw new RedisError(wrongArgumentCount(command));
  };
}

const hmset: HashHandler = (fields, call, args) => {
  setFields(fields, call, args);
  return ok;
};

const hsetnx: HashHandler = (fields, call, args) =>
  fields.has(mapKey(argument(args, 2))) ? 0 : setFields(fields, call, args);

const hget: HashHandler = (fields, _, args) => toBulkOrNull(fields.get(mapKey(argument(args, 2))));

/** Longer values are read once, however often a request names their field. */
const minSharedValueBytes = 256;

const hmget: HashHandler = (fields, _, args) => {
  let shared: Map<string, string> | undefined;
  return elementNamesFrom(args, 2).map((name) => {
    const value = shared?.get(toHashableString(name)) ?? fields.get(name);
    if (value !== undefined && value.length >= minSharedValueBytes) {
      shared ??= new Map();
      shared.set(toHashableString(name), value);
    }
    return toBulkOrNull(value);
  });
};

function fieldReply({ name, value }: Element): readonly [Bulk, Bulk] {
  return [new Bulk(name), new Bulk(value)];
}

const hgetall: HashHandler = (fields, call, args) =>
  handleIfLarge(call, argument(args, 1), fields.elements, 'map', fieldReply, fields) ??
  new MapReply(mapWithHeartbeats(call, fields, fieldReply));

function listFields(part: 'name' | 'value'): HashHandler {
  const toReply = (field: Element): Reply => new Bulk(field[part]);
  return (fields, call, args) =>
    handleIfLarge(call, argument(args, 1), fields.elements, 'array', toReply, fields) ??
    mapWithHeartbeats(call, fields, toReply);
}

const hdel: HashHandler = (fields, call, args) => {
  const names = elementNamesFrom(args, 2);
  const deleted = removeNamed(
    { call, key: argument(args, 1), elements: fields.elements },
    fields.expiredCount === 0 ? names : names.filter((name) => fields.has(name)),
  );
  if (deleted > 0)
    notifyCollectionChanged(call, argument(args, 1), hashEvent('hdel'), fields.elements);
  return deleted;
};

const hincrby: HashHandler = (fields, call, args) => {
  const by = parseInt64Argument(argument(args, 3));
  const name = mapKey(argument(args, 2));
  const value = parseInteger(fromMapKeyPooled(fields.get(name) ?? '0'));
  if (value === undefined) throw new RedisError('ERR hash value is not an integer');
  const sum = addInt64(value, by);
  if (sum === undefined) throw new RedisError('ERR increment or decrement would overflow');
  fields.increment(name, sum.toString(), counterType.integer);
  notifyCollectionChanged(call, argument(args, 1), hashEvent('hincrby'), fields.elements);
  return sum;
};

function parseFiniteIncrement(increment: Buffer): LongDouble {
  const by = parseLongDouble(increment);
  if (by === undefined) throw new RedisError('ERR value is not a valid float');
  if (by.kind === 'infinite') throw new RedisError('ERR value is NaN or Infinity');
  return by;
}

const hincrbyfloat: HashHandler = (fields, call, args) => {
  const by = parseFiniteIncrement(argument(args, 3));
  const name = mapKey(argument(args, 2));
  const value = parseLongDouble(fromMapKey(fields.get(name) ?? '0'));
  if (value === undefined) throw new RedisError('ERR hash value is not a float');
  const sum = formatLongDouble(addLongDoubles(value, by));
  if (sum === undefined) throw new RedisError('ERR increment would produce NaN or Infinity');
  fields.increment(name, sum, counterType.float);
  notifyCollectionChanged(call, argument(args, 1), hashEvent('hincrbyfloat'), fields.elements);
  return Buffer.from(sum);
};

const hrandfield: HashHandler = (elements, call, args) => {
  const request = { call, args, elements };
  if (args.length === 2) return toBulkOrNull(sampleWithReplacement(request, 1)[0]?.name);
  const picked = sampleElements(request);
  return args.length > 3 ? new PairsReply(picked.map(fieldReply)) : namesToBulks(picked);
};

const hscan = collectionScanHandler('hash', (elements, call) => {
  const fields = new HashView(call, elements);
  return { source: fields, all: () => fields, toReplies: fieldReply };
});

const onHash = {
  group: 'hash',
  keys: firstArgumentKey,
  overlaps: true,
  path: 'transaction',
} as const;
const write = { ...onHash, flags: ['write', 'denyoom', 'fast'] } as const;
const read = { ...onHash, flags: ['readonly', 'fast'] } as const;
const readAll = { ...onHash, flags: ['readonly'] } as const;

export const hashCommands: readonly Command[] = [
  {
    ...write,
    name: 'hset',
    arity: -4,
    sloppy: 'adds',
    since: '2.0.0',
    summary: 'Set the string value of a hash field',
    syntax: 'key field value [field value ...]',
    ...pointWriter('hash', onView(setFields), requirePairs('hset')),
  },
  {
    ...write,
    name: 'hmset',
    arity: -4,
    sloppy: 'adds',
    since: '2.0.0',
    summary: 'Set multiple hash fields to multiple values',
    syntax: 'key field value [field value ...]',
    ...pointWriter('hash', onView(hmset), requirePairs('hmset')),
  },
  {
    ...write,
    name: 'hsetnx',
    arity: 4,
    since: '2.0.0',
    summary: 'Set the value of a hash field, only if the field does not exist',
    syntax: 'key field value',
    ...pointWriter('hash', onView(hsetnx)),
  },
  {
    ...read,
    name: 'hget',
    arity: 3,
    since: '2.0.0',
    summary: 'Get the value of a hash field',
    syntax: 'key field',
    ...pointReader('hash', onView(hget)),
  },
  {
    ...read,
    name: 'hmget',
    arity: -3,
    since: '2.0.0',
    summary: 'Get the values of all the given hash fields',
    syntax: 'key field [field ...]',
    ...pointReader('hash', onView(hmget)),
  },
  {
    ...readAll,
    name: 'hgetall',
    arity: 2,
    since: '2.0.0',
    summary: 'Get all the fields and values in a hash',
    syntax: 'key',
    handler: longCollectionReader('hash', onView(hgetall)),
  },
  {
    ...readAll,
    name: 'hkeys',
    arity: 2,
    since: '2.0.0',
    summary: 'Get all the fields in a hash',
    syntax: 'key',
    handler: longCollectionReader('hash', onView(listFields('name'))),
  },
  {
    ...readAll,
    name: 'hvals',
    arity: 2,
    since: '2.0.0',
    summary: 'Get all the values in a hash',
    syntax: 'key',
    handler: longCollectionReader('hash', onView(listFields('value'))),
  },
  {
    ...read,
    name: 'hlen',
    arity: 2,
    since: '2.0.0',
    summary: 'Get the number of fields in a hash',
    syntax: 'key',
    handler: collectionReader(
      'hash',
      onView((fields) => fields.size),
    ),
  },
  {
    ...read,
    name: 'hexists',
    arity: 3,
    since: '2.0.0',
    summary: 'Determine if a hash field exists',
    syntax: 'key field',
    ...pointReader(
      'hash',
      onView((fields, _, args) => (fields.has(mapKey(argument(args, 2))) ? 1 : 0)),
    ),
  },
  {
    ...onHash,
    name: 'hdel',
    arity: -3,
    sloppy: 'removes',
    flags: ['write', 'fast'],
    since: '2.0.0',
    summary: 'Delete one or more hash fields',
    syntax: 'key field [field ...]',
    handler: collectionWriter('hash', onView(hdel)),
  },
  {
    ...read,
    name: 'hstrlen',
    arity: 3,
    since: '3.2.0',
    summary: 'Get the length of the value of a hash field',
    syntax: 'key field',
    ...pointReader(
      'hash',
      onView((fields, _, args) => (fields.get(mapKey(argument(args, 2))) ?? '').length),
    ),
  },
  {
    ...write,
    name: 'hincrby',
    arity: 4,
    sloppy: 'increments',
    since: '2.0.0',
    summary: 'Increment the integer value of a hash field by the given number',
    syntax: 'key field increment',
    ...pointWriter('hash', onView(hincrby), (args) => parseInt64Argument(argument(args, 3))),
  },
  {
    ...write,
    name: 'hincrbyfloat',
    arity: 4,
    sloppy: 'increments',
    since: '2.6.0',
    summary: 'Increment the float value of a hash field by the given amount',
    syntax: 'key field increment',
    ...pointWriter('hash', onView(hincrbyfloat), (args) => parseFiniteIncrement(argument(args, 3))),
  },
  {
    ...readAll,
    name: 'hrandfield',
    arity: -2,
    since: '6.2.0',
    summary: 'Get one or multiple random fields from a hash',
    syntax: 'key [count [WITHVALUES]]',
    handler: withArgumentCheck(
      (args) => checkSampleArgs(args, 'withvalues'),
      collectionReader('hash', onView(hrandfield)),
    ),
  },
  {
    ...readAll,
    name: 'hscan',
    arity: -3,
    since: '2.8.0',
    summary: 'Incrementally iterate hash fields and associated values',
    syntax: 'key cursor [MATCH pattern] [COUNT count] [NOVALUES]',
    handler: hscan,
  },
];
