/**
 * DUMP and RESTORE, which use Redis' serialization format so that migration tools can move keys
 * between servers.
 */

import { CodecError } from '../../base/byte-reader.ts';
import { ownedCopy } from '../../base/bytes.ts';
import { notAnInteger, RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { noExpireCondition } from '../../model/strings/update.ts';
import { decodeDump, encodeDump, isValidDump } from '../../redis/rdb/dump.ts';
import { UnsupportedValue } from '../../redis/rdb/extensions.ts';
import type { RdbCollection, RdbValue } from '../../redis/rdb/value.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { Transaction } from '../../replication/transactions/transaction.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import { anyElementsOf, replaceElements, replaceWithSnapshot } from '../collections/elements.ts';
import { type PreparedSnapshot, prepareSnapshot } from '../collections/snapshot-writes.ts';
import {
  type Command,
  type CommandContext,
  expiryTimeOf,
  type Handler,
  wallMsOf,
} from '../core/command.ts';
import { isCollection, lookUpWhole, updateKey } from '../keyspace/access.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import {
  argument,
  expiryForms,
  firstKey,
  OptionReader,
  parseClampedInteger,
  parseExpiryAllowingPast,
  parseInt64Argument,
} from '../protocol/arguments.ts';
import { atomicHandler, currentTransaction } from '../transactions/atomic-handler.ts';
import { throwCrossShardError } from '../transactions/cross-shard.ts';
import { fromRdbCollection, toRdbCollection } from './contents.ts';

export const restoreEvent: KeyEvent = { letter: 'g', name: 'restore' };
export const busyKey = 'BUSYKEY Target key name already exists.';
export const badData = 'ERR Bad data format';

/**
 * Runs the handler in a transaction if possible. If members are too old or no owner is reachable,
 * it runs without one, which works only for strings.
 */
function withStringFallback(handler: Handler): Handler {
  return atomicHandler(handler, firstKey, handler, { isForwardable: true });
}

function requireTransaction(call: CommandContext, key: Buffer): void {
  if (call.txn !== undefined) return;
  throwCrossShardError(call, [{ db: call.session.db, key }]);
}

const dump: Handler = (call, args) => {
  const key = argument(args, 1);
  return andThen(lookUpWhole(call, key), (current) => {
    if (current === undefined) return null;
    if (isCollection(current)) requireTransaction(call, key);
    const elements = isCollection(current) ? anyElementsOf(call, key) : undefined;
    if (elements === undefined) return encodeDump({ type: 'string', bytes: current.bytes });
    return encodeDump(toRdbCollection(call, elements), call.deps.health.heartbeat);
  });
};

interface RestoreOptions {
  readonly replace: boolean;
  readonly isAbsolute: boolean;
  /** IDLETIME in seconds, or FREQ. */
  readonly usage: { readonly kind: 'idle' | 'frequency'; readonly value: number } | undefined;
}

function parseRestoreOptions(args: readonly Buffer[]): RestoreOptions {
  const options = new OptionReader(args, 4);
  let [replace, isAbsolute] = [false, false];
  let usage: RestoreOptions['usage'];
  while (!options.done) {
    if (options.take('replace')) replace = true;
    else if (options.take('absttl')) isAbsolute = true;
    else if (usage?.kind !== 'frequency' && options.take('idletime')) {
      usage = { kind: 'idle', value: Math.min(parseClampedInteger(options.value()), 2 ** 31) };
      if (usage.value < 0) options.reject('ERR Invalid IDLETIME value, must be >= 0');
    } else if (usage?.kind !== 'idle' && options.take('freq')) {
      usage = { kind: 'frequency', value: parseClampedInteger(options.value()) };
      if (usage.value < 0 || usage.value > 255)
        options.reject('ERR Invalid FREQ value, must be >= 0 and <= 255');
    } else options.reject();
  }
  return { replace, isAbsolute, usage };
}

const restore: Handler = (call, args) => {
  const { replace, isAbsolute, usage } = parseRestoreOptions(args);
  const key = argument(args, 1);
  return andThen(call.coordinator.read(call.session.db, key), (current) => {
    if (current !== undefined && !replace) throw new RedisError(busyKey);
    const expireAtMs = parseExpiry(call, argument(args, 2), isAbsolute);
    const payload = argument(args, 3);
    const isLarge = payload.length > call.deps.bulkLimits.maxSyncPayloadBytes;
    // Storing chunks ahead needs the key's lock, which another node's transaction would hold.
    const value =
      isLarge && call.txn && call.session.keyEffects === undefined
        ? prepareLargePayload(call, call.txn, key, payload)
        : decodePayload(call, payload);
    if (expireAtMs !== 0 && expireAtMs <= expiryTimeOf(call)) {
      return andThen(updateKey(call, key, { kind: 'delete' }), () => ok);
    }
    if (usage !== undefined) call.deps.memory.record(call.session.db, key, usage.kind, usage.value);
    return write(call, key, value, { expireAtMs, replace });
  });
};

/** Returns the absolute expiry time in milliseconds, or 0 for no expiry. */
export function parseExpiry(call: CommandContext, text: Buffer, isAbsolute: boolean): number {
  const ttl = parseInt64Argument(text, notAnInteger);
  if (ttl < 0n) throw new RedisError('ERR Invalid TTL value, must be >= 0');
  if (ttl === 0n) return 0;
  const form = isAbsolute ? expiryForms.pxat : expiryForms.px;
  return parseExpiryAllowingPast({ form, text }, wallMsOf(call), 'restore');
}

export function decodePayload({ deps }: CommandContext, payload: Buffer): RdbValue {
  if (!isValidDump(payload)) throw new RedisError('ERR DUMP payload version or checksum are wrong');
  try {
    return decodeDump(payload, deps.health.heartbeat);
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    throw new RedisError(
      error instanceof UnsupportedValue ? `${badData}: ${error.message}` : badData,
    );
  }
}

/** A dump ends with its CRC-64. */
const checksumBytes = 8;

/**
 * Decodes a large payload and, for a collection, stores its snapshot chunks ahead of the commit.
 * The result is reused when the transaction is retried. If a retried script passes a different
 * payload, that payload is decoded synchronously.
 */
function prepareLargePayload(
  call: CommandContext,
  txn: Transaction,
  key: Buffer,
  payload: Buffer,
): RdbValue | PreparedSnapshot {
  const target = { db: call.session.db, key: ownedCopy(key) };
  const checksum = payload.toString('hex', payload.length - checksumBytes);
  const prepared = txn.memoize(`dump for ${databaseKeyId(target.db, target.key)}`, async () => {
    const value = decodePayload(call, payload);
    if (value.type === 'string')
      return { checksum, value: { ...value, bytes: ownedCopy(value.bytes) } };
    const { kind, elements } = fromRdbCollection(call, value);
    void txn.coordinator.update(target.db, target.key, { kind: 'delete' });
    const stored = txn.elements(target.db, target.key, kind);
    return { checksum, value: await prepareSnapshot(call, target, stored, elements) };
  });
  return prepared.checksum === checksum ? prepared.value : decodePayload(call, payload);
}

function write(
  call: CommandContext,
  key: Buffer,
  value: RdbValue | PreparedSnapshot,
  { expireAtMs, replace }: { readonly expireAtMs: number; readonly replace: boolean },
): MaybePromise<Reply> {
  if ('type' in value && value.type === 'string') {
    const plain = { kind: 'set', bytes: ownedCopy(value.bytes), expireAtMs } as const;
    const change = replace ? plain : ({ ...plain, condition: 'nx' } as const);
    const events = [keyEvents.new, restoreEvent];
    return andThen(updateKey(call, key, change, call.session.db, events), ({ applied }) => {
      if (!applied) throw new RedisError(busyKey);
      return ok;
    });
  }
  requireTransaction(call, key);
  return andThen(restoreElements(call, key, value), () => {
    if (expireAtMs === 0) return ok;
    const change = { kind: 'expire', expireAtMs, condition: noExpireCondition } as const;
    return andThen(updateKey(call, key, change, call.session.db, []), () => ok);
  });
}

function restoreElements(
  call: CommandContext,
  key: Buffer,
  value: RdbCollection | PreparedSnapshot,
): MaybePromise<number> {
  // Delete first so that, as in Redis, a `new` event is published even when an existing key is
  // replaced.
  void currentTransaction(call).coordinator.update(call.session.db, key, { kind: 'delete' });
  if ('dot' in value) return replaceWithSnapshot(call, key, value, restoreEvent);
  const { kind, elements } = fromRdbCollection(call, value);
  return replaceElements(call, key, kind, elements, restoreEvent);
}

const restoreAtomically = withStringFallback(restore);

const onKey = { group: 'generic', keys: firstArgumentKey, since: '2.6.0' } as const;

const restoreDefaults = {
  ...onKey,
  arity: -4,
  summary: 'Create a key from a value serialized by DUMP',
  syntax: 'key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]',
  overlaps: true,
  path: 'transaction',
  handler: (call: CommandContext, args: readonly Buffer[]) => {
    // The access to the key must not overtake the IDLETIME or FREQ that its coordinator sets.
    call.deps.memory.flushAccesses();
    return restoreAtomically(call, args);
  },
} as const;

export const dumpCommands: readonly Command[] = [
  {
    ...onKey,
    name: 'dump',
    arity: 2,
    flags: ['readonly'],
    summary: 'Return the value of a key in the Redis serialization format',
    syntax: 'key',
    overlaps: true,
    path: 'transaction',
    handler: withStringFallback(dump),
  },
  { ...restoreDefaults, name: 'restore', flags: ['write', 'denyoom'] },
  // Redis Cluster nodes send RESTORE-ASKING during MIGRATE.
  {
    ...restoreDefaults,
    name: 'restore-asking',
    group: 'server',
    since: '3.0.0',
    flags: ['write', 'denyoom', 'asking'],
  },
];
