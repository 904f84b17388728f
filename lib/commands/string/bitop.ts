/** BITOP combines strings bitwise. Shorter inputs are padded with zeros. */

import { maxValueOf } from '../../base/arrays.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError, syntaxError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import type { Command, Handler } from '../core/command.ts';
import { lookUpString, updateKey } from '../keyspace/access.ts';
import { readEach } from '../keyspace/fan-out.ts';
import { keyEvents } from '../notifications/notifier.ts';
import { argument } from '../protocol/arguments.ts';
import { atomicHandler } from '../transactions/atomic-handler.ts';
import { createCrossShardRejection } from '../transactions/cross-shard.ts';

type Combine = (target: Buffer, source: Buffer) => void;

const and: Combine = (target, source) => {
  for (let at = 0; at < source.length; at += 1) {
    target[at] = (target[at] as number) & (source[at] as number);
  }
  target.fill(0, source.length);
};

const or: Combine = (target, source) => {
  for (let at = 0; at < source.length; at += 1) {
    target[at] = (target[at] as number) | (source[at] as number);
  }
};

const xor: Combine = (target, source) => {
  for (let at = 0; at < source.length; at += 1) {
    target[at] = (target[at] as number) ^ (source[at] as number);
  }
};

/** Computes a result of `length` bytes. */
type Operator = (sources: readonly Buffer[], length: number) => Buffer;

function folding(combine: Combine): Operator {
  return ([first = emptyBytes, ...others], length) => {
    const result = Buffer.alloc(length);
    result.set(first);
    for (const source of others) combine(result, source);
    return result;
  };
}

const intersection = folding(and);
const union = folding(or);

const not: Operator = (sources, length) => {
  const result = union(sources, length);
  for (let at = 0; at < length; at += 1) result[at] = ~(result[at] as number);
  return result;
};

/** Intersects a function of the first source with a function of the others. */
function firstAndRest(ofFirst: Operator, ofRest: Operator): Operator {
  return (sources, length) =>
    intersection([ofFirst(sources.slice(0, 1), length), ofRest(sources.slice(1), length)], length);
}

const exactlyOne: Operator = (sources, length) => {
  const [result, seen] = [Buffer.alloc(length), Buffer.alloc(length)];
  for (const source of sources) {
    for (let at = 0; at < source.length; at += 1) {
      const [byte, before] = [source[at] as number, seen[at] as number];
      result[at] = ((result[at] as number) & ~byte) | (byte & ~before);
      seen[at] = before | byte;
    }
  }
  return result;
};

const operators: ReadonlyMap<string, Operator> = new Map([
  ['AND', intersection],
  ['OR', union],
  ['XOR', folding(xor)],
  ['NOT', not],
  ['DIFF', firstAndRest(union, not)],
  ['DIFF1', firstAndRest(not, union)],
  ['ANDOR', firstAndRest(union, union)],
  ['ONE', exactlyOne],
]);

const bitop: Handler = (call, args) => {
  const name = argument(args, 1).toString('latin1').toUpperCase();
  const operator = operators.get(name);
  if (operator === undefined) throw new RedisError(syntaxError);
  if (name === 'NOT' && args.length !== 4)
    throw new RedisError('ERR BITOP NOT must be called with a single source key.');
  if (['DIFF', 'DIFF1', 'ANDOR'].includes(name) && args.length < 5)
    throw new RedisError(`ERR BITOP ${name} must be called with at least two source keys.`);
  const target = argument(args, 2);
  return andThen(
    readEach(call, args.slice(3), (key) => lookUpString(call, key)),
    (found) => {
      const sources = found.map((stored) => stored?.bytes ?? emptyBytes);
      const bytes = operator(
        sources,
        maxValueOf(sources, ({ length }) => length),
      );
      const { db } = call.session;
      const done =
        bytes.length === 0
          ? updateKey(call, target, { kind: 'delete' })
          : updateKey(call, target, { kind: 'set', bytes, expireAtMs: 0 }, db, [keyEvents.set]);
      return andThen(done, () => bytes.length);
    },
  );
};

const keysOf = (args: readonly Buffer[]): readonly Buffer[] => args.slice(2);
const reject = createCrossShardRejection(keysOf);

/**
 * Across shards, BITOP is a read followed by a separate write. It is rejected if the destination is
 * also a source, because a concurrent write to that key would be lost.
 */
const bitopAcrossShards: Handler = (call, args) => {
  const target = argument(args, 2);
  return (args.slice(3).some((key) => key.equals(target)) ? reject : bitop)(call, args);
};

export const bitopCommands: readonly Command[] = [
  {
    name: 'bitop',
    arity: -4,
    flags: ['write', 'denyoom'],
    keys: { first: 2, last: -1, step: 1 },
    group: 'bitmap',
    since: '2.6.0',
    summary: 'Combine strings bit by bit and store the result',
    syntax: '<AND | OR | XOR | NOT | DIFF | DIFF1 | ANDOR | ONE> destination key [key ...]',
    handler: atomicHandler(bitop, keysOf, bitopAcrossShards),
  },
];
