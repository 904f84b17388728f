/**
 * DUMP and RESTORE, which use Redis' serialization format so that migration tools can move keys
 * between servers.
 */
import { CodecError } from '../../base/byte-reader.ts';
import { ownedCopy } from '../../base/bytes.ts';
import { notAnInteger, RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/later.ts';
import { noExpireCondition } from '../../model/strings/update.ts';
import { decodeDump, encodeDump, isValidDump } from '../../redis/rdb/dump.ts';
import { UnsupportedValue } from '../../redis/rdb/extensions.ts';
import type { RdbCollection, RdbValue } from '../../redis/rdb/value.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { Transaction } from '../../replication/transactions/unit.ts';
import { databaseKeyId } from '../../replication/transactions/unit.ts';
import { anyElementsOf, replaceByFill, replaceElements } from '../collections/elements.ts';
import { type Fill, fillAhead, mayFill } from '../collections/filling.ts';
import { type Call, type Command, type Handler, wallMsOf } from '../core/command.ts';
import { elementsIn, lookUpAny, update } from '../keyspace/access.ts';
import { firstArgument } from '../metadata/command-metadata.ts';
import { type KeyEvent, keyEvents } from '../notifications/notifier.ts';
import {
  argument,
  clampedInteger,
  expiryForms,
  expiryInstantOrPast,
  firstKey,
  integer64,
  Options,
} from '../protocol/arguments.ts';
import { noOwnerOfAll, refuseApart } from '../transactions/apart.ts';
import { asUnit, unitOf } from '../transactions/together.ts';
import { contentsOf, elementsFor } from './contents.ts';

const restoreEvent: KeyEvent = { letter: 'g', name: 'restore' };
const busyKey = 'BUSYKEY Target key name already exists.';
const badData = 'ERR Bad data format';

/**
 * Runs the handler in a transaction if possible. If members are too old or no owner is reachable,
 * it runs without one, which works only for strings.
 */
function orForStrings(handler: Handler): Handler {
  return asUnit(handler, firstKey, handler, { travels: true });
}

function requireUnit(call: Call, key: Buffer, what: string): void {
  call.ports.cluster.members.requireAll('collections', `${what} of non-string keys`);
  if (call.unit !== undefined) return;
  refuseApart(call, [{ db: call.session.db, key }], noOwnerOfAll('command'));
}

const dump: Handler = (call, args) => {
  const key = argument(args, 1);
  return andThen(lookUpAny(call, key), (shown) => {
    if (shown === undefined) return null;
    if (elementsIn(shown) !== undefined) requireUnit(call, key, 'DUMP');
    const elements = call.unit && anyElementsOf(call, key);
    if (elements === undefined) return encodeDump({ type: 'string', bytes: shown.bytes });
    return encodeDump(contentsOf(call, elements), call.ports.health.goesOn);
  });
};

interface Terms {
  readonly replace: boolean;
  readonly isAbsolute: boolean;
}

/** IDLETIME and FREQ are validated but have no effect. */
function termsOf(args: readonly Buffer[]): Terms {
  const options = new Options(args, 4);
  let [replace, isAbsolute] = [false, false];
  let usage: 'idletime' | 'freq' | undefined;
  while (!options.done) {
    if (options.take('replace')) replace = true;
    else if (options.take('absttl')) isAbsolute = true;
    else if (usage !== 'freq' && options.take('idletime')) {
      usage = 'idletime';
      if (clampedInteger(options.value()) < 0) {
        options.refuse('ERR Invalid IDLETIME value, must be >= 0');
      }
    } else if (usage !== 'idletime' && options.take('freq')) {
      usage = 'freq';
      const frequency = clampedInteger(options.value());
      if (frequency < 0 || frequency > 255) {
        options.refuse('ERR Invalid FREQ value, must be >= 0 and <= 255');
      }
    } else options.refuse();
  }
  return { replace, isAbsolute };
}

const restore: Handler = (call, args) => {
  const { replace, isAbsolute } = termsOf(args);
  const key = argument(args, 1);
  return andThen(call.coordinator.read(call.session.db, key), (shown) => {
    if (shown !== undefined && !replace) throw new RedisError(busyKey);
    const expireAtMs = expiryOf(call, argument(args, 2), isAbsolute);
    const payload = argument(args, 3);
    const isLong = payload.length > quickBytes && mayFill(call.ports, payload.length);
    const value =
      isLong && call.unit ? readAhead(call, call.unit, key, payload) : valueIn(call, payload);
    if (expireAtMs !== 0 && expireAtMs <= wallMsOf(call)) {
      return andThen(update(call, key, { kind: 'delete' }), () => ok);
    }
    return write(call, key, value, { expireAtMs, replace });
  });
};

/** Returns the absolute expiry time in milliseconds, or 0 for no expiry. */
function expiryOf(call: Call, text: Buffer, isAbsolute: boolean): number {
  const given = integer64(text, notAnInteger);
  if (given < 0n) throw new RedisError('ERR Invalid TTL value, must be >= 0');
  if (given === 0n) return 0;
  const form = isAbsolute ? expiryForms.pxat : expiryForms.px;
  return expiryInstantOrPast({ form, text }, wallMsOf(call), 'restore');
}

function valueIn({ ports }: Call, payload: Buffer): RdbValue {
  if (!isValidDump(payload)) throw new RedisError('ERR DUMP payload version or checksum are wrong');
  try {
    return decodeDump(payload, ports.health.goesOn);
  } catch (error) {
    if (!(error instanceof CodecError)) throw error;
    throw new RedisError(
      error instanceof UnsupportedValue ? `${badData}: ${error.message}` : badData,
    );
  }
}

/** Larger payloads are restored incrementally, so that they do not block other clients. */
const quickBytes = 64 * 1024;
/** A dump ends with its CRC-64. */
const checksumBytes = 8;

/**
 * Decodes a large payload and, for a collection, stores its snapshot chunks ahead of the commit.
 * The result is reused when the transaction is retried. If a retried script passes a different
 * payload, that payload is decoded synchronously.
 */
function readAhead(call: Call, unit: Transaction, key: Buffer, payload: Buffer): RdbValue | Fill {
  const target = { db: call.session.db, key: ownedCopy(key) };
  const checksum = payload.toString('hex', payload.length - checksumBytes);
  const ahead = unit.memoize(`dump for ${databaseKeyId(target.db, target.key)}`, async () => {
    const value = valueIn(call, payload);
    if (value.type === 'string')
      return { checksum, value: { ...value, bytes: ownedCopy(value.bytes) } };
    const { kind, elements } = elementsFor(call, value);
    void unit.coordinator.update(target.db, target.key, { kind: 'delete' });
    const stored = unit.elements(target.db, target.key, kind);
    return { checksum, value: await fillAhead(call, target, stored, elements) };
  });
  return ahead.checksum === checksum ? ahead.value : valueIn(call, payload);
}

function write(
  call: Call,
  key: Buffer,
  value: RdbValue | Fill,
  { expireAtMs, replace }: { readonly expireAtMs: number; readonly replace: boolean },
): MaybePromise<Reply> {
  if ('type' in value && value.type === 'string') {
    const plain = { kind: 'set', bytes: ownedCopy(value.bytes), expireAtMs } as const;
    const change = replace ? plain : ({ ...plain, condition: 'nx' } as const);
    const told = [keyEvents.new, restoreEvent];
    return andThen(update(call, key, change, call.session.db, told), ({ applied }) => {
      if (!applied) throw new RedisError(busyKey);
      return ok;
    });
  }
  requireUnit(call, key, 'RESTORE');
  return andThen(restoreElements(call, key, value), () => {
    if (expireAtMs === 0) return ok;
    const change = { kind: 'expire', expireAtMs, condition: noExpireCondition } as const;
    return andThen(update(call, key, change, call.session.db, []), () => ok);
  });
}

function restoreElements(
  call: Call,
  key: Buffer,
  value: RdbCollection | Fill,
): MaybePromise<number> {
  // Delete first so that, as in Redis, a `new` event is published even when an existing key is
  // replaced.
  void unitOf(call).coordinator.update(call.session.db, key, { kind: 'delete' });
  if ('dot' in value) return replaceByFill(call, key, value, restoreEvent);
  const { kind, elements } = elementsFor(call, value);
  return replaceElements(call, key, kind, elements, restoreEvent);
}

const onKey = { group: 'generic', keys: firstArgument, since: '2.6.0' } as const;

const restoring = {
  ...onKey,
  arity: -4,
  summary: 'Create a key from a value serialized by DUMP',
  syntax: 'key ttl serialized-value [REPLACE] [ABSTTL] [IDLETIME seconds] [FREQ frequency]',
  overlaps: true,
  path: 'unit',
  handler: orForStrings(restore),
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
    path: 'unit',
    handler: orForStrings(dump),
  },
  { ...restoring, name: 'restore', flags: ['write', 'denyoom'] },
  // Redis Cluster nodes send RESTORE-ASKING during MIGRATE.
  {
    ...restoring,
    name: 'restore-asking',
    group: 'server',
    since: '3.0.0',
    flags: ['write', 'denyoom', 'asking'],
  },
];
