/**
 * RENAME, MOVE and COPY, which normally run as transactions. If no node can run one, an unfenced
 * command is not atomic: it writes the target and, once that succeeds, deletes the source using the context
 * that it read. A crash between the steps may duplicate the value but cannot lose it, and a
 * concurrent write to the source survives.
 */

import { ownedCopy } from '../../base/bytes.ts';
import { hasCode, RedisError, StoreError } from '../../base/errors.ts';
import {
  andThen,
  Deferred,
  type MaybePromise,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { visibleSibling } from '../../model/causal/visibility.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { DatabaseKey } from '../../replication/transactions/transaction.ts';
import { countKeyLookup } from '../collections/elements.ts';
import { type Command, type CommandContext, expiryTimeOf, type Handler } from '../core/command.ts';
import { collectionKindOf, updateKey } from '../keyspace/access.ts';
import { notifyKeyChanged } from '../keyspace/key-effects.ts';
import { removeCovered } from '../keyspace/tracked.ts';
import { firstArgumentKey, firstTwoArgumentKeys } from '../metadata/command-metadata.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import {
  argument,
  firstKey,
  firstTwoKeys,
  OptionReader,
  parseDatabaseIndex,
} from '../protocol/arguments.ts';
import { notAllowedInClusterError, toErrorReply } from '../protocol/errors.ts';
import { isClusterEnabled } from '../settings/settings.ts';
import { atomicHandler } from '../transactions/atomic-handler.ts';
import { unlessFenced } from '../transactions/cross-shard.ts';
import { copyElements } from './copy-collection.ts';

const copyNotInCluster = 'ERR Copying to another database is not allowed in cluster mode';
const sameObject = 'ERR source and destination objects are the same';

const renameEvents = [keyEvents.renameFrom, keyEvents.renameTo] as const;
const moveEvents = [keyEvents.moveFrom, keyEvents.moveTo] as const;

interface Source {
  readonly from: DatabaseKey;
  readonly current: VisibleValue;
  /** The version vector that was read, so that the delete spares concurrent writes. */
  readonly context: VersionVector;
}

/**
 * Reads the source's current value and context, or returns undefined if it is missing. The result
 * holds no borrowed buffers.
 */
function readSource(call: CommandContext, key: Buffer): MaybePromise<Source | undefined> {
  const { session, coordinator } = call;
  const from = { db: session.db, key: ownedCopy(key) };
  const options = { r: session.r, strict: call.policy.strict };
  return andThen(coordinator.readRecord(from.db, from.key, options), (record) => {
    const current = record && visibleSibling(record, expiryTimeOf(call));
    return record && current && { from, current, context: record.vv };
  });
}

/** Returns false if `onlyIfAbsent` is set and the target exists. */
function writeTarget(
  call: CommandContext,
  target: DatabaseKey,
  { from, current }: Source,
  onlyIfAbsent: boolean,
  events: readonly KeyEvent[],
): MaybePromise<boolean> {
  const { bytes, expireAtMs } = current;
  const kind = collectionKindOf(current);
  if (kind !== undefined) {
    return copyElements(call, { from, to: target, kind, expireAtMs, onlyIfAbsent, events });
  }
  const change: Update = { kind: 'set', bytes, expireAtMs };
  const conditional: Update = onlyIfAbsent ? { ...change, condition: 'nx' } : change;
  // An existing target counts as deleted first, so the `new` event is always published.
  const allEvents = [keyEvents.new, ...events];
  const written = updateKey(call, target.key, conditional, target.db, allEvents);
  return andThen(written, ({ applied }) => applied);
}

/** Writes the target, then deletes the source. Returns false if the target was not written. */
function transfer(
  call: CommandContext,
  source: Source,
  target: DatabaseKey,
  onlyIfAbsent: boolean,
  [from, to]: readonly [KeyEvent, KeyEvent],
): MaybePromise<boolean> {
  return andThen(writeTarget(call, target, source, onlyIfAbsent, []), (written) => {
    if (!written) return false;
    return andThen(removeSource(call, source, from), () => {
      notifyKeyChanged(call, target.db, target.key, [to]);
      return true;
    });
  });
}

function removeSource(
  call: CommandContext,
  { from, current, context }: Source,
  event: KeyEvent,
): MaybePromise<true> {
  if (collectionKindOf(current) !== undefined) {
    return andThen(updateKey(call, from.key, { kind: 'delete' }, from.db, [event]), () => true);
  }
  const removed = new Deferred<true>();
  runWithCallbacks(
    () => removeCovered(call, from, context, [event]),
    () => removed.resolve(true),
    (error) => removed.reject(toUncertain(error)),
  );
  return removed;
}

/** Converts a rejected delete to UNCERTAIN, because the target has already been written. */
function toUncertain(error: unknown): unknown {
  const isRefusal = error instanceof RedisError || error instanceof StoreError;
  if (!isRefusal || hasCode(error, 'uncertain')) return error;
  return new RedisError(
    'UNCERTAIN the target was written, but the source could not be deleted: ' +
      `${toErrorReply(error).text}`,
  );
}

/**
 * Creates the handler for RENAME or RENAMENX. `toReply` builds the reply from whether the key was
 * renamed.
 */
function renameHandler(onlyIfAbsent: boolean, toReply: (changed: boolean) => Reply): Handler {
  return (call, args) => {
    const target = { db: call.session.db, key: ownedCopy(argument(args, 2)) };
    return andThen(readSource(call, argument(args, 1)), (source) => {
      if (source === undefined) throw new RedisError('ERR no such key');
      if (source.from.key.equals(target.key)) return toReply(false);
      return andThen(transfer(call, source, target, onlyIfAbsent, renameEvents), toReply);
    });
  };
}

const move: Handler = (call, args) => {
  if (isClusterEnabled(call.deps)) throw new RedisError(notAllowedInClusterError('MOVE'));
  const db = parseDatabaseIndex(argument(args, 2), call.deps.settings.number('databases'));
  if (db === call.session.db) throw new RedisError(sameObject);
  return andThen(readSource(call, argument(args, 1)), (source) => {
    if (source === undefined) return 0;
    return andThen(
      transfer(call, source, { db, key: source.from.key }, true, moveEvents),
      oneIfDone,
    );
  });
};

const copy: Handler = (call, args) => {
  const options = new OptionReader(args, 3);
  const databases = call.deps.settings.number('databases');
  let { db } = call.session;
  let replace = false;
  while (!options.done) {
    if (options.take('replace')) replace = true;
    else if (options.take('db')) db = parseDatabaseIndex(options.value(), databases);
    else options.reject();
  }
  if (db > 0 && isClusterEnabled(call.deps)) throw new RedisError(copyNotInCluster);
  const target = { db, key: ownedCopy(argument(args, 2)) };
  if (db === call.session.db && target.key.equals(argument(args, 1))) {
    throw new RedisError(sameObject);
  }
  const from = ownedCopy(argument(args, 1));
  return andThen(readSource(call, from), (source) => {
    countKeyLookup(call, from, source !== undefined);
    if (source === undefined) return 0;
    return andThen(writeTarget(call, target, source, !replace, [keyEvents.copyTo]), oneIfDone);
  });
};

function oneIfDone(done: boolean): number {
  return done ? 1 : 0;
}

/** Runs a two-key command as a transaction on the coordinator of the destination key. */
function atomicOnBothKeys(handler: Handler): Handler {
  return atomicHandler(handler, firstTwoKeys, unlessFenced(handler), {
    targetOf: (args) => argument(args, 2),
  });
}

/**
 * These commands never run concurrently with later pipelined commands, which may access either key.
 */
export const renameCommands: readonly Command[] = [
  {
    name: 'rename',
    arity: 3,
    flags: ['write'],
    keys: firstTwoArgumentKeys,
    group: 'generic',
    since: '1.0.0',
    summary: 'Rename a key',
    syntax: 'key newkey',
    handler: atomicOnBothKeys(renameHandler(false, () => ok)),
  },
  {
    name: 'renamenx',
    arity: 3,
    flags: ['write', 'fast'],
    keys: firstTwoArgumentKeys,
    group: 'generic',
    since: '1.0.0',
    summary: 'Rename a key, only if the new key does not exist',
    syntax: 'key newkey',
    handler: atomicOnBothKeys(renameHandler(true, oneIfDone)),
  },
  {
    name: 'copy',
    arity: -3,
    flags: ['write', 'denyoom'],
    keys: firstTwoArgumentKeys,
    group: 'generic',
    since: '6.2.0',
    summary: 'Copy a key',
    syntax: 'source destination [DB destination-db] [REPLACE]',
    handler: atomicOnBothKeys(copy),
  },
  {
    name: 'move',
    arity: 3,
    flags: ['write', 'fast'],
    keys: firstArgumentKey,
    group: 'generic',
    since: '1.0.0',
    summary: 'Move a key to another database',
    syntax: 'key db',
    handler: atomicHandler(move, firstKey),
  },
];
