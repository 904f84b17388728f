/**
 * RENAME, MOVE and COPY, which normally run as transactions. If no node owns both keys, the command
 * is not atomic: it writes the target and, once that succeeds, deletes the source using the context
 * that it read. A crash between the steps may duplicate the value but cannot lose it, and a
 * concurrent write to the source survives.
 */
import { ownedCopy } from '../../base/bytes.ts';
import { hasCode, RedisError, StoreError } from '../../base/errors.ts';
import { andThen, Deferred, type MaybePromise, runWithCallbacks } from '../../base/later.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import { visibleSibling } from '../../model/causal/visible.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { DatabaseKey } from '../../replication/transactions/unit.ts';
import { countLook } from '../collections/elements.ts';
import { type Call, type Command, type Handler, wallMsOf } from '../core/command.ts';
import { elementsIn, update } from '../keyspace/access.ts';
import { notify } from '../keyspace/key-notes.ts';
import { removeCovered } from '../keyspace/tracked.ts';
import { firstArgument, firstTwoArguments } from '../metadata/command-metadata.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import { argument, databaseIndex, firstKey, firstTwoKeys, Options } from '../protocol/arguments.ts';
import { errorReply, notInCluster } from '../protocol/errors.ts';
import { isCluster } from '../settings/settings.ts';
import { asUnit } from '../transactions/together.ts';
import { copyElements } from './copies.ts';

const copyNotInCluster = 'ERR Copying to another database is not allowed in cluster mode';
const sameObject = 'ERR source and destination objects are the same';

const renameEvents = [keyEvents.renameFrom, keyEvents.renameTo] as const;
const moveEvents = [keyEvents.moveFrom, keyEvents.moveTo] as const;

interface Source {
  readonly from: DatabaseKey;
  readonly shown: VisibleValue;
  /** The version vector that was read, so that the delete spares concurrent writes. */
  readonly seen: VersionVector;
}

/**
 * Reads the source's current value and context, or returns undefined if it is missing. The result
 * holds no borrowed buffers.
 */
function readSource(call: Call, key: Buffer): MaybePromise<Source | undefined> {
  const { session, coordinator } = call;
  const from = { db: session.db, key: ownedCopy(key) };
  const options = session.r === undefined ? {} : { r: session.r };
  return andThen(coordinator.readRecord(from.db, from.key, options), (record) => {
    const shown = record && visibleSibling(record, wallMsOf(call));
    return record && shown && { from, shown, seen: record.vv };
  });
}

/** Returns false if `onlyIfAbsent` is set and the target exists. */
function writeTarget(
  call: Call,
  target: DatabaseKey,
  { from, shown }: Source,
  onlyIfFree: boolean,
  events: readonly KeyEvent[],
): MaybePromise<boolean> {
  const { bytes, expireAtMs } = shown;
  const kind = elementsIn(shown);
  if (kind !== undefined) {
    return copyElements(call, { from, to: target, kind, expireAtMs, onlyIfFree, events });
  }
  const change: Update = { kind: 'set', bytes, expireAtMs };
  const conditional: Update = onlyIfFree ? { ...change, condition: 'nx' } : change;
  // An existing target counts as deleted first, so the `new` event is always published.
  const told = [keyEvents.new, ...events];
  const written = update(call, target.key, conditional, target.db, told);
  return andThen(written, ({ applied }) => applied);
}

/** Writes the target, then deletes the source. Returns false if the target was not written. */
function transfer(
  call: Call,
  source: Source,
  target: DatabaseKey,
  onlyIfFree: boolean,
  [from, to]: readonly [KeyEvent, KeyEvent],
): MaybePromise<boolean> {
  return andThen(writeTarget(call, target, source, onlyIfFree, []), (written) => {
    if (!written) return false;
    return andThen(removeSource(call, source, from), () => {
      notify(call, target.db, target.key, [to]);
      return true;
    });
  });
}

function removeSource(
  call: Call,
  { from, shown, seen }: Source,
  event: KeyEvent,
): MaybePromise<true> {
  if (elementsIn(shown) !== undefined) {
    return andThen(update(call, from.key, { kind: 'delete' }, from.db, [event]), () => true);
  }
  const removed = new Deferred<true>();
  runWithCallbacks(
    () => removeCovered(call, from, seen, [event]),
    () => removed.resolve(true),
    (error) => removed.reject(withTargetWritten(error)),
  );
  return removed;
}

/** Converts a rejected delete to UNCERTAIN, because the target has already been written. */
function withTargetWritten(error: unknown): unknown {
  const isRefusal = error instanceof RedisError || error instanceof StoreError;
  if (!isRefusal || hasCode(error, 'uncertain')) return error;
  return new RedisError(
    'UNCERTAIN the target was written, but the source could not be deleted: ' +
      `${errorReply(error).text}`,
  );
}

/**
 * Creates the handler for RENAME or RENAMENX. `toReply` builds the reply from whether the key was
 * renamed.
 */
function renameBy(onlyIfFree: boolean, told: (changed: boolean) => Reply): Handler {
  return (call, args) => {
    const target = { db: call.session.db, key: ownedCopy(argument(args, 2)) };
    return andThen(readSource(call, argument(args, 1)), (source) => {
      if (source === undefined) throw new RedisError('ERR no such key');
      if (source.from.key.equals(target.key)) return told(false);
      return andThen(transfer(call, source, target, onlyIfFree, renameEvents), told);
    });
  };
}

const move: Handler = (call, args) => {
  if (isCluster(call.ports)) throw new RedisError(notInCluster('MOVE'));
  const db = databaseIndex(argument(args, 2), call.ports.settings.number('databases'));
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
  const options = new Options(args, 3);
  const databases = call.ports.settings.number('databases');
  let { db } = call.session;
  let replace = false;
  while (!options.done) {
    if (options.take('replace')) replace = true;
    else if (options.take('db')) db = databaseIndex(options.value(), databases);
    else options.refuse();
  }
  if (db > 0 && isCluster(call.ports)) throw new RedisError(copyNotInCluster);
  const target = { db, key: ownedCopy(argument(args, 2)) };
  if (db === call.session.db && target.key.equals(argument(args, 1))) {
    throw new RedisError(sameObject);
  }
  const from = ownedCopy(argument(args, 1));
  return andThen(readSource(call, from), (source) => {
    countLook(call, from, source !== undefined);
    if (source === undefined) return 0;
    return andThen(writeTarget(call, target, source, !replace, [keyEvents.copyTo]), oneIfDone);
  });
};

function oneIfDone(done: boolean): number {
  return done ? 1 : 0;
}

/** Runs a two-key command as a transaction on the coordinator of the destination key. */
function betweenKeys(handler: Handler): Handler {
  return asUnit(handler, firstTwoKeys, handler, { targetOf: (args) => argument(args, 2) });
}

/**
 * These commands never run concurrently with later pipelined commands, which may access either key.
 */
export const renameCommands: readonly Command[] = [
  {
    name: 'rename',
    arity: 3,
    flags: ['write'],
    keys: firstTwoArguments,
    group: 'generic',
    since: '1.0.0',
    summary: 'Rename a key',
    syntax: 'key newkey',
    handler: betweenKeys(renameBy(false, () => ok)),
  },
  {
    name: 'renamenx',
    arity: 3,
    flags: ['write', 'fast'],
    keys: firstTwoArguments,
    group: 'generic',
    since: '1.0.0',
    summary: 'Rename a key, only if the new key does not exist',
    syntax: 'key newkey',
    handler: betweenKeys(renameBy(true, oneIfDone)),
  },
  {
    name: 'copy',
    arity: -3,
    flags: ['write', 'denyoom'],
    keys: firstTwoArguments,
    group: 'generic',
    since: '6.2.0',
    summary: 'Copy a key',
    syntax: 'source destination [DB destination-db] [REPLACE]',
    handler: betweenKeys(copy),
  },
  {
    name: 'move',
    arity: 3,
    flags: ['write', 'fast'],
    keys: firstArgument,
    group: 'generic',
    since: '1.0.0',
    summary: 'Move a key to another database',
    syntax: 'key db',
    handler: asUnit(move, firstKey),
  },
];
