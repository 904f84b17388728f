/**
 * PFADD, PFCOUNT and PFMERGE, which estimate distinct counts in 12 KB per key. Unlike in Redis,
 * PFCOUNT does not cache its result in the value, because that write could conflict with writes
 * through other nodes.
 */
import { byteAt } from '../../base/bytes.ts';
import { andThen, type MaybePromise } from '../../base/later.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { Call, Command, Handler } from '../core/command.ts';
import { lookUp, lookUpToWrite, update } from '../keyspace/access.ts';
import { readEach } from '../keyspace/fan-out.ts';
import { everyArgument, firstArgument } from '../metadata/command-metadata.ts';
import type { KeyEvent } from '../notifications/notifier.ts';
import { argument, firstKey } from '../protocol/arguments.ts';
import { onlyAsUnit } from '../transactions/together.ts';
import { estimated } from './estimate.ts';
import { Sketch } from './sketch.ts';
import { registerCount } from './sparse.ts';

const addEvent: KeyEvent = { letter: '$', name: 'pfadd' };

function sketchOf(call: Call, bytes: Buffer | undefined): Sketch {
  return new Sketch(bytes, call.ports.settings.number('hll-sparse-max-bytes'));
}

function store(call: Call, key: Buffer, sketch: Sketch, reply: Reply): MaybePromise<Reply> {
  sketch.forgetCount();
  const change = { kind: 'set', bytes: sketch.bytes, expireAtMs: 'keep' } as const;
  return andThen(update(call, key, change, call.session.db, [addEvent]), () => reply);
}

const pfadd: Handler = (call, args) => {
  const key = argument(args, 1);
  return andThen(lookUpToWrite(call, key), (shown) => {
    const sketch = sketchOf(call, shown?.bytes);
    let isChanged = shown === undefined;
    for (const element of args.slice(2)) if (sketch.add(element)) isChanged = true;
    return isChanged ? store(call, key, sketch, 1) : 0;
  });
};

/** Reads the sketches in key order, skipping missing keys. */
function sketchesAt(call: Call, keys: readonly Buffer[]): MaybePromise<readonly Sketch[]> {
  const sketchAt = (key: Buffer): MaybePromise<readonly Sketch[]> =>
    andThen(lookUp(call, key), (shown) => (shown ? [sketchOf(call, shown.bytes)] : []));
  return andThen(readEach(call, keys, sketchAt), (found) => found.flat());
}

/** Returns the union of the sketches: the maximum of each register. */
function merged(sketches: readonly Sketch[]): Uint8Array {
  const registers = new Uint8Array(registerCount);
  for (const sketch of sketches) sketch.mergeInto(registers);
  return registers;
}

const pfcount: Handler = (call, args) =>
  andThen(sketchesAt(call, args.slice(1)), (sketches) => {
    if (args.length === 2) return sketches[0]?.count ?? 0;
    return sketches.length === 0 ? 0 : estimated(merged(sketches));
  });

const pfmerge: Handler = (call, args) => {
  const key = argument(args, 1);
  return andThen(sketchesAt(call, args.slice(1)), (sketches) => {
    const registers = merged(sketches);
    return andThen(lookUpToWrite(call, key), (shown) => {
      const target = sketchOf(call, shown?.bytes);
      if (sketches.some(({ isDense }) => isDense)) target.makeDense();
      for (let at = 0; at < registerCount; at += 1) {
        if (registers[at] !== 0) target.raise(at, byteAt(registers, at));
      }
      return store(call, key, target, ok);
    });
  });
};

const ours = { group: 'hyperloglog', since: '2.8.9' } as const;

export const hyperloglogCommands: readonly Command[] = [
  {
    ...ours,
    name: 'pfadd',
    arity: -2,
    flags: ['write', 'denyoom', 'fast'],
    keys: firstArgument,
    summary: 'Add elements to a HyperLogLog',
    syntax: 'key [element [element ...]]',
    overlaps: true,
    path: 'unit',
    handler: onlyAsUnit(pfadd, firstKey),
  },
  {
    ...ours,
    name: 'pfcount',
    arity: -2,
    flags: ['readonly'],
    keys: everyArgument,
    summary: 'Return the approximate number of distinct elements in one or more HyperLogLogs',
    syntax: 'key [key ...]',
    overlaps: true,
    mayReplicate: true,
    handler: pfcount,
  },
  {
    ...ours,
    name: 'pfmerge',
    arity: -2,
    flags: ['write', 'denyoom'],
    keys: everyArgument,
    summary: 'Merge HyperLogLogs into one',
    syntax: 'destkey [sourcekey [sourcekey ...]]',
    handler: onlyAsUnit(pfmerge, (args) => args.slice(1)),
  },
];
