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
import { createCrossShardRejection, noCommonOwnerError } from '../transactions/cross-shard.ts';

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

const operators: ReadonlyMap<string, Combine | 'not'> = new Map<string, Combine | 'not'>([
  ['and', and],
  ['or', or],
  ['xor', xor],
  ['not', 'not'],
]);

function applyOperator(combine: Combine | 'not', sources: readonly Buffer[]): Buffer {
  const [first = emptyBytes, ...others] = sources;
  const result = Buffer.alloc(maxValueOf(sources, ({ length }) => length));
  result.set(first);
  if (combine !== 'not') for (const source of others) combine(result, source);
  else for (let at = 0; at < result.length; at += 1) result[at] = ~(result[at] as number);
  return result;
}

const bitop: Handler = (call, args) => {
  const combine = operators.get(argument(args, 1).toString('latin1').toLowerCase());
  if (combine === undefined) throw new RedisError(syntaxError);
  if (combine === 'not' && args.length !== 4) {
    throw new RedisError('ERR BITOP NOT must be called with a single source key.');
  }
  const target = argument(args, 2);
  return andThen(
    readEach(call, args.slice(3), (key) => lookUpString(call, key)),
    (found) => {
      const bytes = applyOperator(
        combine,
        found.map((stored) => stored?.bytes ?? emptyBytes),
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
const reject = createCrossShardRejection(keysOf, noCommonOwnerError('command'));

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
    syntax: '<AND | OR | XOR | NOT> destination key [key ...]',
    handler: atomicHandler(bitop, keysOf, bitopAcrossShards),
  },
];
