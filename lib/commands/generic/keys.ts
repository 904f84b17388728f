/** DEL, UNLINK, EXISTS, TOUCH and TYPE. */

import { andThen } from '../../base/maybe-promise.ts';
import type { VisibleValue } from '../../model/strings/update.ts';
import { SimpleString } from '../../redis/resp/reply.ts';
import type { Command, Handler } from '../core/command.ts';
import { deleteKey, lookUpAny } from '../keyspace/access.ts';
import { readEach, writeEach } from '../keyspace/fan-out.ts';
import { allArgumentKeys, firstArgumentKey } from '../metadata/command-metadata.ts';
import { argument } from '../protocol/arguments.ts';
import type { MultiKeyRead, MultiKeyWrite } from '../transactions/multi-key.ts';
import { readAtomically, writeAtomically } from '../transactions/multi-key.ts';
import { expiryCommands } from './expiry.ts';
import { inspectionCommands } from './inspection.ts';
import { renameCommands } from './rename.ts';
import { scanCommands } from './scan.ts';
import { typeNameOf } from './types.ts';

function sum(counts: readonly number[]): number {
  return counts.reduce((total, count) => total + count, 0);
}

const deleteKeys: MultiKeyWrite = {
  step: 1,
  traits: { declaresAllKeys: true },
  handler: (call, args) =>
    andThen(
      writeEach(call, args.slice(1), (key) => andThen(deleteKey(call, key), oneIfExists)),
      sum,
    ),
  combine: (counts) => sum(counts.map(Number)),
};

/** DEL and UNLINK. Returns the number of keys that existed. */
const del: Handler = (call, args) => {
  if (args.length === 2) return andThen(deleteKey(call, argument(args, 1)), oneIfExists);
  return writeAtomically(call, args, deleteKeys);
};

const countKeys: MultiKeyRead = {
  handler: (call, args) =>
    andThen(
      readEach(call, args.slice(1), (key) => andThen(lookUpAny(call, key, true), oneIfExists)),
      sum,
    ),
  toReply: (_call, values) => sum(values.map(oneIfExists)),
};

/** EXISTS and TOUCH. Returns the number of keys that exist, counting a repeated key each time. */
const exists: Handler = (call, args) => {
  if (args.length === 2) return andThen(lookUpAny(call, argument(args, 1)), oneIfExists);
  return readAtomically(call, args, countKeys);
};

function oneIfExists(current: VisibleValue | undefined): number {
  return current === undefined ? 0 : 1;
}

const type: Handler = (call, args) =>
  andThen(lookUpAny(call, argument(args, 1)), (current) => new SimpleString(typeNameOf(current)));

const onKeys = { group: 'generic', arity: -2, keys: allArgumentKeys, overlaps: true } as const;

const wholeKeyCommands: readonly Command[] = [
  {
    ...onKeys,
    name: 'del',
    sloppy: 'removes',
    flags: ['write'],
    since: '1.0.0',
    summary: 'Delete a key',
    syntax: 'key [key ...]',
    handler: del,
  },
  {
    ...onKeys,
    name: 'unlink',
    sloppy: 'removes',
    flags: ['write', 'fast'],
    since: '4.0.0',
    summary: 'Delete a key, just as DEL does',
    syntax: 'key [key ...]',
    handler: del,
  },
  {
    ...onKeys,
    name: 'exists',
    flags: ['readonly', 'fast'],
    since: '1.0.0',
    summary: 'Determine if a key exists',
    syntax: 'key [key ...]',
    handler: exists,
  },
  {
    ...onKeys,
    name: 'touch',
    flags: ['readonly', 'fast'],
    since: '3.2.1',
    summary: 'Count the given keys that exist, just as EXISTS does',
    syntax: 'key [key ...]',
    handler: exists,
  },
  {
    name: 'type',
    arity: 2,
    flags: ['readonly', 'fast'],
    keys: firstArgumentKey,
    group: 'generic',
    since: '1.0.0',
    summary: 'Determine the type stored at key',
    syntax: 'key',
    overlaps: true,
    handler: type,
  },
];

export const keyCommands: readonly Command[] = [
  ...wholeKeyCommands,
  ...expiryCommands,
  ...renameCommands,
  ...scanCommands,
  ...inspectionCommands,
];
