/**
 * GET, SET and their variants. The effect and conditions of a write are expressed as an `Update`
 * (`model/strings/`), which the key's coordinator applies. A handler only parses the arguments,
 * submits the update and builds the reply from the old and new state.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import { andThen, mapResult } from '../../base/maybe-promise.ts';
import type { Update } from '../../model/strings/update.ts';
import { noExpireCondition } from '../../model/strings/update.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { UpdateResult } from '../../replication/operations/coordinator.ts';
import { atomicOnFirstKey } from '../collections/elements.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import {
  bytesOrNull,
  countHitOrMiss,
  countLookup,
  deleteKey,
  lookUpForWrite,
  notifyIfMissing,
  readValue,
  updateKey,
} from '../keyspace/access.ts';
import type { AccessPath } from '../metadata/command-metadata.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import {
  argument,
  type ExpiryForm,
  type ExpiryOption,
  expiryForms,
  isKeyword,
  OptionReader,
} from '../protocol/arguments.ts';
import { conditionalDeleteCommands } from './conditional-deletes.ts';
import { counterCommands } from './counters.ts';
import { multiKeyStringCommands } from './multi-key-commands.ts';
import { parseExpiryOption, parseSetOptions, resolveExpiry } from './set-options.ts';
import { substringCommands } from './substrings.ts';
import { comparisons, isSatisfied, type ValueCondition } from './value-conditions.ts';

type SetUpdate = Extract<Update, { kind: 'set' }>;

/** Replies with the key's previous value, and counts the access as a keyspace hit or miss. */
function oldValueReply({ statistics }: CommandContext): (result: UpdateResult) => Reply {
  return ({ before }) => {
    if (before === undefined) statistics.miss();
    else statistics.hit();
    return bytesOrNull(before);
  };
}

function okIfApplied(result: UpdateResult): Reply {
  return result.applied ? ok : null;
}

function oneIfApplied(result: UpdateResult): Reply {
  return result.applied ? 1 : 0;
}

/**
 * The value may be borrowed, because the reply is sent in the same tick. EXEC holds replies longer,
 * so it needs a copy.
 */
const get: Handler = (call, args) =>
  andThen(readValue(call, argument(args, 1), !call.batched), bytesOrNull);

const set: Handler = (call, args) => {
  const key = argument(args, 1);
  const bytes = argument(args, 2);
  if (args.length === 3) {
    return mapResult(updateKey(call, key, { kind: 'set', bytes, expireAtMs: 0 }), okIfApplied);
  }
  const options = parseSetOptions(call, new OptionReader(args, 3), 'set');
  if (options.match !== undefined) return setIfMatching(call, args);
  const { expireAtMs, condition, readsOld } = options;
  return store(call, key, { kind: 'set', bytes, expireAtMs, condition, readsOld });
};

function store(call: CommandContext, key: Buffer, change: SetUpdate): MaybePromise<Reply> {
  const toReply = change.readsOld ? oldValueReply(call) : okIfApplied;
  return mapResult(updateKey(call, key, change), toReply);
}

const setIfMatching = atomicOnFirstKey((call, args) => {
  const key = argument(args, 1);
  const { match, ...options } = parseSetOptions(call, new OptionReader(args, 3), 'set');
  return andThen(lookUpForWrite(call, key), (current) => {
    const isAllowed = options.condition !== (current === undefined ? 'xx' : 'nx');
    if (isAllowed && isSatisfied(match as ValueCondition, current?.bytes))
      return store(call, key, { kind: 'set', bytes: argument(args, 2), ...options });
    if (!options.readsOld) return null;
    countLookup(call, key, current);
    return bytesOrNull(current);
  });
});

const readingOptions = ['nx', 'xx', 'get', 'keepttl'];

/** A SET with an option that depends on the old value is a read-modify-write, not a blind write. */
function pathOfSet(args: readonly Buffer[]): AccessPath {
  let path: AccessPath = 'overwrite';
  for (let at = 3; at < args.length; at += 1) {
    const isOption = (word: string): boolean => isKeyword(args[at], word);
    if (comparisons.some(isOption)) return 'transaction';
    if (readingOptions.some(isOption)) path = 'change';
  }
  return path;
}

const setnx: Handler = (call, args) =>
  mapResult(
    updateKey(call, argument(args, 1), {
      kind: 'set',
      bytes: argument(args, 2),
      expireAtMs: 0,
      condition: 'nx',
    }),
    oneIfApplied,
  );

/** SETEX and PSETEX. */
function setWithExpiry(form: ExpiryForm, command: string): Handler {
  return (call, args) => {
    const expireAtMs = resolveExpiry(call, { form, text: argument(args, 2) }, command);
    const change: Update = { kind: 'set', bytes: argument(args, 3), expireAtMs };
    return mapResult(updateKey(call, argument(args, 1), change), okIfApplied);
  };
}

const getset: Handler = (call, args) =>
  mapResult(
    updateKey(call, argument(args, 1), {
      kind: 'set',
      bytes: argument(args, 2),
      expireAtMs: 0,
      readsOld: true,
    }),
    oldValueReply(call),
  );

const getdel: Handler = (call, args) => {
  const deletion = { kind: 'delete', onlyString: true } as const;
  const key = argument(args, 1);
  const removed = countHitOrMiss(call.statistics, deleteKey(call, key, deletion));
  return andThen(notifyIfMissing(call, key, removed), bytesOrNull);
};

const getex: Handler = (call, args) => {
  const key = argument(args, 1);
  const options = new OptionReader(args, 2);
  let expiry: ExpiryOption | 'persist' | undefined;
  while (!options.done) expiry = parseExpiryOption(options, expiry, 'persist', 'persist');
  if (expiry === undefined) return andThen(readValue(call, key), bytesOrNull);
  const change: Update =
    expiry === 'persist'
      ? { kind: 'persist', onlyString: true }
      : {
          kind: 'expire',
          expireAtMs: resolveExpiry(call, expiry, 'getex'),
          condition: noExpireCondition,
          onlyString: true,
        };
  const done = updateKey(call, key, change);
  if (!call.notifier.isActive) return mapResult(done, oldValueReply(call));
  const found = countHitOrMiss(
    call.statistics,
    andThen(done, ({ before }) => before),
  );
  return andThen(notifyIfMissing(call, key, found), bytesOrNull);
};

function pathOfGetex(args: readonly Buffer[]): AccessPath {
  return args.length === 2 ? 'read' : 'change';
}

const onKey = { group: 'string', keys: firstArgumentKey, overlaps: true } as const;
const fastRead = ['readonly', 'fast'] as const;
const write = ['write', 'denyoom'] as const;
const fastWrite = ['write', 'denyoom', 'fast'] as const;

const valueCommands: readonly Command[] = [
  {
    ...onKey,
    name: 'get',
    arity: 2,
    flags: fastRead,
    since: '1.0.0',
    summary: 'Get the value of a key',
    syntax: 'key',
    handler: get,
  },
  {
    ...onKey,
    name: 'set',
    arity: -3,
    flags: write,
    since: '1.0.0',
    summary: 'Set the string value of a key',
    syntax:
      'key value [NX | XX | IFEQ value | IFNE value | IFDEQ digest | IFDNE digest] [GET] ' +
      '[EX seconds | PX milliseconds | EXAT unix-time-seconds | ' +
      'PXAT unix-time-milliseconds | KEEPTTL]',
    path: pathOfSet,
    handler: set,
  },
  {
    ...onKey,
    name: 'setnx',
    arity: 3,
    flags: fastWrite,
    since: '1.0.0',
    summary: 'Set the value of a key, only if the key does not exist',
    syntax: 'key value',
    handler: setnx,
  },
  {
    ...onKey,
    name: 'setex',
    arity: 4,
    flags: write,
    since: '2.0.0',
    summary: 'Set the value and expiration of a key',
    syntax: 'key seconds value',
    path: 'overwrite',
    handler: setWithExpiry(expiryForms.ex, 'setex'),
  },
  {
    ...onKey,
    name: 'psetex',
    arity: 4,
    flags: write,
    since: '2.6.0',
    summary: 'Set the value and expiration in milliseconds of a key',
    syntax: 'key milliseconds value',
    path: 'overwrite',
    handler: setWithExpiry(expiryForms.px, 'psetex'),
  },
  {
    ...onKey,
    name: 'getset',
    arity: 3,
    flags: fastWrite,
    since: '1.0.0',
    summary: 'Set the string value of a key and return its old value',
    syntax: 'key value',
    handler: getset,
  },
  {
    ...onKey,
    name: 'getdel',
    arity: 2,
    flags: ['write', 'fast'],
    since: '6.2.0',
    summary: 'Get the value of a key and delete the key',
    syntax: 'key',
    handler: getdel,
  },
  {
    ...onKey,
    name: 'getex',
    arity: -2,
    flags: ['write', 'fast'],
    since: '6.2.0',
    summary: 'Get the value of a key and optionally set its expiration',
    syntax:
      'key [EX seconds | PX milliseconds | EXAT unix-time-seconds | ' +
      'PXAT unix-time-milliseconds | PERSIST]',
    path: pathOfGetex,
    handler: getex,
  },
];

export const stringCommands: readonly Command[] = [
  ...valueCommands,
  ...multiKeyStringCommands,
  ...conditionalDeleteCommands,
  ...counterCommands,
  ...substringCommands,
];
