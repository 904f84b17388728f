/**
 * PFADD, PFCOUNT and PFMERGE, which estimate distinct counts in 12 KB per key. Unlike in Redis,
 * PFCOUNT does not cache its result in the value, because that write could conflict with writes
 * through other nodes.
 */

import { byteAt } from '../../base/bytes.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { estimateCardinality } from '../../model/hyperloglog/estimate.ts';
import { HllSketch } from '../../model/hyperloglog/sketch.ts';
import { registerCount } from '../../model/hyperloglog/sparse.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { lookUpForWrite, lookUpString, updateKey } from '../keyspace/access.ts';
import { readEach } from '../keyspace/fan-out.ts';
import { allArgumentKeys, firstArgumentKey } from '../metadata/command-metadata.ts';
import type { KeyEvent } from '../notifications/notifier.ts';
import { argument, firstKey } from '../protocol/arguments.ts';
import { atomicOnlyHandler } from '../transactions/atomic-handler.ts';
import { isolatedRead } from '../transactions/multi-key.ts';

const addEvent: KeyEvent = { letter: '$', name: 'pfadd' };

function sketchOf(call: CommandContext, bytes: Buffer | undefined): HllSketch {
  return new HllSketch(bytes, call.deps.settings.number('hll-sparse-max-bytes'));
}

function store(
  call: CommandContext,
  key: Buffer,
  sketch: HllSketch,
  reply: Reply,
): MaybePromise<Reply> {
  sketch.invalidateCachedCount();
  const change = { kind: 'set', bytes: sketch.bytes, expireAtMs: 'keep' } as const;
  return andThen(updateKey(call, key, change, call.session.db, [addEvent]), () => reply);
}

const pfadd: Handler = (call, args) => {
  const key = argument(args, 1);
  return andThen(lookUpForWrite(call, key), (current) => {
    const sketch = sketchOf(call, current?.bytes);
    let isChanged = current === undefined;
    for (const element of args.slice(2)) if (sketch.add(element)) isChanged = true;
    return isChanged ? store(call, key, sketch, 1) : 0;
  });
};

/** Reads the sketches in key order, skipping missing keys. */
function readSketches(
  call: CommandContext,
  keys: readonly Buffer[],
): MaybePromise<readonly HllSketch[]> {
  const sketchAt = (key: Buffer): MaybePromise<readonly HllSketch[]> =>
    andThen(lookUpString(call, key), (current) => (current ? [sketchOf(call, current.bytes)] : []));
  return andThen(readEach(call, keys, sketchAt), (found) => found.flat());
}

/** Returns the union of the sketches: the maximum of each register. */
function mergeRegisters(sketches: readonly HllSketch[]): Uint8Array {
  const registers = new Uint8Array(registerCount);
  for (const sketch of sketches) sketch.mergeInto(registers);
  return registers;
}

const pfcount: Handler = (call, args) =>
  andThen(readSketches(call, args.slice(1)), (sketches) => {
    if (args.length === 2) return sketches[0]?.count ?? 0;
    return sketches.length === 0 ? 0 : estimateCardinality(mergeRegisters(sketches));
  });

const pfmerge: Handler = (call, args) => {
  const key = argument(args, 1);
  return andThen(readSketches(call, args.slice(1)), (sketches) => {
    const registers = mergeRegisters(sketches);
    return andThen(lookUpForWrite(call, key), (current) => {
      const target = sketchOf(call, current?.bytes);
      if (sketches.some(({ isDense }) => isDense)) target.makeDense();
      for (let at = 0; at < registerCount; at += 1) {
        if (registers[at] !== 0) target.raise(at, byteAt(registers, at));
      }
      return store(call, key, target, ok);
    });
  });
};

const common = { group: 'hyperloglog', since: '2.8.9' } as const;

export const hyperloglogCommands: readonly Command[] = [
  {
    ...common,
    name: 'pfadd',
    arity: -2,
    flags: ['write', 'denyoom', 'fast'],
    keys: firstArgumentKey,
    summary: 'Add elements to a HyperLogLog',
    syntax: 'key [element [element ...]]',
    overlaps: true,
    path: 'transaction',
    handler: atomicOnlyHandler(pfadd, firstKey),
  },
  {
    ...common,
    name: 'pfcount',
    arity: -2,
    flags: ['readonly'],
    keys: allArgumentKeys,
    summary: 'Return the approximate number of distinct elements in one or more HyperLogLogs',
    syntax: 'key [key ...]',
    overlaps: true,
    mayReplicate: true,
    path: (args) => (args.length > 2 ? 'transaction' : 'read'),
    handler: isolatedRead(pfcount, (args) => args.slice(1)),
  },
  {
    ...common,
    name: 'pfmerge',
    arity: -2,
    flags: ['write', 'denyoom'],
    keys: allArgumentKeys,
    summary: 'Merge HyperLogLogs into one',
    syntax: 'destkey [sourcekey [sourcekey ...]]',
    handler: atomicOnlyHandler(pfmerge, (args) => args.slice(1)),
  },
];
