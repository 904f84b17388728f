/** Hash commands. Each field is stored as one element of the collection. */
import { fromMapKey, mapKey } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { toHashableString } from '../../base/hashable.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { fitsInt64, numberIfExact, parseInt64 } from '../../model/strings/integers.ts';
import {
  addLongDoubles,
  formatLongDouble,
  type LongDouble,
  parseLongDouble,
} from '../../model/strings/long-double.ts';
import { Bulk, MapReply, ok, PairsReply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import {
  bulkOf,
  bulksOfNames,
  changed,
  checked,
  namesFrom,
  type OnElements,
  reads,
  readsByName,
  scans,
  writes,
  writesByName,
} from '../collections/elements.ts';
import { mapPaced } from '../collections/pacing.ts';
import { checkPick, pick, pickRepeating } from '../collections/picks.ts';
import type { Call, Command } from '../core/command.ts';
import { firstArgument } from '../metadata/command-metadata.ts';
import { hashEvent } from '../notifications/notifier.ts';
import { argument, integer64 } from '../protocol/arguments.ts';
import { wrongArgumentCount } from '../protocol/errors.ts';

/**
 * HSCAN returns a hash of up to this many fields in one page. Matches the default of Redis'
 * `hash-max-listpack-entries`.
 */
const shortFieldsMax = 512;

/** Sets the request's field-value pairs and returns the number of new fields. */
function setFields(fields: KeyElements, call: Call, args: readonly Buffer[]): number {
  let added = 0;
  for (let at = 2; at < args.length; at += 2) {
    const before = fields.set(mapKey(argument(args, at)), mapKey(argument(args, at + 1)));
    if (before === undefined) added += 1;
  }
  changed(call, argument(args, 1), hashEvent('hset'), fields);
  return added;
}

/** Returns a check that every field argument is followed by a value. */
function hasPairs(command: string): (args: readonly Buffer[]) => void {
  return (args) => {
    if (args.length % 2 !== 0) throw new RedisError(wrongArgumentCount(command));
  };
}

const hset: OnElements = (fields, call, args) => setFields(fields, call, args);

const hmset: OnElements = (fields, call, args) => {
  setFields(fields, call, args);
  return ok;
};

const hsetnx: OnElements = (fields, call, args) =>
  fields.has(mapKey(argument(args, 2))) ? 0 : setFields(fields, call, args);

const hget: OnElements = (fields, _, args) => bulkOf(fields.get(mapKey(argument(args, 2))));

/** Longer values are read once, however often a request names their field. */
const sharedValueBytesMin = 256;

const hmget: OnElements = (fields, _, args) => {
  let shared: Map<string, string> | undefined;
  return namesFrom(args, 2).map((name) => {
    const value = shared?.get(toHashableString(name)) ?? fields.get(name);
    if (value !== undefined && value.length >= sharedValueBytesMin) {
      shared ??= new Map();
      shared.set(toHashableString(name), value);
    }
    return bulkOf(value);
  });
};

function fieldReply({ name, value }: Element): readonly [Bulk, Bulk] {
  return [new Bulk(name), new Bulk(value)];
}

const hgetall: OnElements = (fields, call) => new MapReply(mapPaced(call, fields, fieldReply));

const hdel: OnElements = (fields, call, args) => {
  let deleted = 0;
  for (const name of namesFrom(args, 2)) if (fields.delete(name) !== undefined) deleted += 1;
  if (deleted > 0) changed(call, argument(args, 1), hashEvent('hdel'), fields);
  return deleted;
};

const hincrby: OnElements = (fields, call, args) => {
  const by = integer64(argument(args, 3));
  const name = mapKey(argument(args, 2));
  const value = parseInt64(fromMapKey(fields.get(name) ?? '0'));
  if (value === undefined) throw new RedisError('ERR hash value is not an integer');
  const sum = value + by;
  if (!fitsInt64(sum)) throw new RedisError('ERR increment or decrement would overflow');
  fields.set(name, sum.toString());
  changed(call, argument(args, 1), hashEvent('hincrby'), fields);
  return numberIfExact(sum);
};

function finite(increment: Buffer): LongDouble {
  const by = parseLongDouble(increment);
  if (by === undefined) throw new RedisError('ERR value is not a valid float');
  if (by.kind === 'infinite') throw new RedisError('ERR value is NaN or Infinity');
  return by;
}

const hincrbyfloat: OnElements = (fields, call, args) => {
  const by = finite(argument(args, 3));
  const name = mapKey(argument(args, 2));
  const value = parseLongDouble(fromMapKey(fields.get(name) ?? '0'));
  if (value === undefined) throw new RedisError('ERR hash value is not a float');
  const sum = formatLongDouble(addLongDoubles(value, by));
  if (sum === undefined) throw new RedisError('ERR increment would produce NaN or Infinity');
  fields.set(name, sum);
  changed(call, argument(args, 1), hashEvent('hincrbyfloat'), fields);
  return Buffer.from(sum);
};

const hrandfield: OnElements = (elements, call, args) => {
  const picking = { call, args, elements };
  if (args.length === 2) return bulkOf(pickRepeating(picking, 1)[0]?.name);
  const picked = pick(picking);
  return args.length > 3 ? new PairsReply(picked.map(fieldReply)) : bulksOfNames(picked);
};

const hscan = scans(
  'hash',
  (fields) => (fields.size <= shortFieldsMax ? fields : undefined),
  fieldReply,
);

const onHash = { group: 'hash', keys: firstArgument, overlaps: true, path: 'unit' } as const;
const write = { ...onHash, flags: ['write', 'denyoom', 'fast'] } as const;
const read = { ...onHash, flags: ['readonly', 'fast'] } as const;
const readAll = { ...onHash, flags: ['readonly'] } as const;

export const hashCommands: readonly Command[] = [
  {
    ...write,
    name: 'hset',
    arity: -4,
    since: '2.0.0',
    summary: 'Set the string value of a hash field',
    syntax: 'key field value [field value ...]',
    ...writesByName('hash', hset, hasPairs('hset')),
  },
  {
    ...write,
    name: 'hmset',
    arity: -4,
    since: '2.0.0',
    summary: 'Set multiple hash fields to multiple values',
    syntax: 'key field value [field value ...]',
    ...writesByName('hash', hmset, hasPairs('hmset')),
  },
  {
    ...write,
    name: 'hsetnx',
    arity: 4,
    since: '2.0.0',
    summary: 'Set the value of a hash field, only if the field does not exist',
    syntax: 'key field value',
    ...writesByName('hash', hsetnx),
  },
  {
    ...read,
    name: 'hget',
    arity: 3,
    since: '2.0.0',
    summary: 'Get the value of a hash field',
    syntax: 'key field',
    ...readsByName('hash', hget),
  },
  {
    ...read,
    name: 'hmget',
    arity: -3,
    since: '2.0.0',
    summary: 'Get the values of all the given hash fields',
    syntax: 'key field [field ...]',
    ...readsByName('hash', hmget),
  },
  {
    ...readAll,
    name: 'hgetall',
    arity: 2,
    since: '2.0.0',
    summary: 'Get all the fields and values in a hash',
    syntax: 'key',
    handler: reads('hash', hgetall),
  },
  {
    ...readAll,
    name: 'hkeys',
    arity: 2,
    since: '2.0.0',
    summary: 'Get all the fields in a hash',
    syntax: 'key',
    handler: reads('hash', (fields) => bulksOfNames([...fields])),
  },
  {
    ...readAll,
    name: 'hvals',
    arity: 2,
    since: '2.0.0',
    summary: 'Get all the values in a hash',
    syntax: 'key',
    handler: reads('hash', (fields) => [...fields].map(({ value }) => new Bulk(value))),
  },
  {
    ...read,
    name: 'hlen',
    arity: 2,
    since: '2.0.0',
    summary: 'Get the number of fields in a hash',
    syntax: 'key',
    handler: reads('hash', (fields) => fields.size),
  },
  {
    ...read,
    name: 'hexists',
    arity: 3,
    since: '2.0.0',
    summary: 'Determine if a hash field exists',
    syntax: 'key field',
    ...readsByName('hash', (fields, _, args) => (fields.has(mapKey(argument(args, 2))) ? 1 : 0)),
  },
  {
    ...onHash,
    name: 'hdel',
    arity: -3,
    flags: ['write', 'fast'],
    since: '2.0.0',
    summary: 'Delete one or more hash fields',
    syntax: 'key field [field ...]',
    handler: writes('hash', hdel),
  },
  {
    ...read,
    name: 'hstrlen',
    arity: 3,
    since: '3.2.0',
    summary: 'Get the length of the value of a hash field',
    syntax: 'key field',
    ...readsByName(
      'hash',
      (fields, _, args) => (fields.get(mapKey(argument(args, 2))) ?? '').length,
    ),
  },
  {
    ...write,
    name: 'hincrby',
    arity: 4,
    since: '2.0.0',
    summary: 'Increment the integer value of a hash field by the given number',
    syntax: 'key field increment',
    ...writesByName('hash', hincrby, (args) => integer64(argument(args, 3))),
  },
  {
    ...write,
    name: 'hincrbyfloat',
    arity: 4,
    since: '2.6.0',
    summary: 'Increment the float value of a hash field by the given amount',
    syntax: 'key field increment',
    ...writesByName('hash', hincrbyfloat, (args) => finite(argument(args, 3))),
  },
  {
    ...readAll,
    name: 'hrandfield',
    arity: -2,
    since: '6.2.0',
    summary: 'Get one or multiple random fields from a hash',
    syntax: 'key [count [WITHVALUES]]',
    handler: checked((args) => checkPick(args, 'withvalues'), reads('hash', hrandfield)),
  },
  {
    ...readAll,
    name: 'hscan',
    arity: -3,
    since: '2.8.0',
    summary: 'Incrementally iterate hash fields and associated values',
    syntax: 'key cursor [MATCH pattern] [COUNT count]',
    handler: hscan,
  },
];
