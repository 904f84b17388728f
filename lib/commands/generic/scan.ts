/**
 * Commands that iterate over, count or flush a whole database. SCAN is stateless: its cursor is a
 * position in the storage order of keys, so a key that exists throughout a scan is never skipped.
 * SCAN and KEYS read in pages and yield to other clients between pages.
 */

import { mapKey, ownedCopy } from '../../base/bytes.ts';
import { literalPrefixOf, matchesScanPattern } from '../../base/glob.ts';
import { andThen, Deferred, type MaybePromise } from '../../base/maybe-promise.ts';
import { sleepFor } from '../../base/runtime/interfaces.ts';
import { yieldToEventLoop } from '../../base/runtime/time-slicing.ts';
import { slotCount } from '../../model/ring/slots.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import { type KeyScanPage, maxScanPageKeys } from '../../replication/operations/coordinator.ts';
import type { Transaction } from '../../replication/transactions/transaction.ts';
import { scanCursorStep } from '../../storage/engine/keys.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { readEach } from '../keyspace/fan-out.ts';
import {
  argument,
  OptionReader,
  parseClampedInteger,
  parseScanCursor,
} from '../protocol/arguments.ts';
import { typeNameOf } from './types.ts';

const defaultScanCount = 10;
/** SCAN keeps going until it has examined this many keys, unless it finds COUNT matches first. */
const minExaminedKeys = 1000;
/** Maximum length of the literal prefix of a pattern that is sent to other members. */
const maxPrefixBytes = 256;
/**
 * A transaction is re-executed for every SCAN page that it requests, so page sizes double up to
 * this limit. Otherwise a script that scans 1000 keys ten at a time would run 100 times. A page of
 * this size still fits into Lua's `unpack`.
 */
const maxTxnPageKeys = 5000;
/** Number of keys scanned so far in the current attempt of each transaction. */
const scannedByTxn = new WeakMap<Transaction, number>();
/** The position after the last key: positions are slot * 2^32 + hash32. */
const positionEnd = BigInt(slotCount) * 2n ** 32n;
const step = BigInt(scanCursorStep);

const borrowing = { borrows: true } as const;
const matchAll: Buffer = Buffer.from('*');

const scan: Handler = (call, args) => {
  const position = positionOf(parseScanCursor(argument(args, 1)));
  const options = new OptionReader(args, 2);
  let pattern = matchAll;
  let count = defaultScanCount;
  let type: string | undefined;
  while (!options.done) {
    if (options.take('match')) pattern = ownedCopy(options.value());
    else if (options.take('count')) count = parseClampedInteger(options.value());
    else if (options.take('type')) type = mapKey(options.value()).toLowerCase();
    else options.reject();
    if (count < 1) options.reject();
  }
  if (position >= positionEnd) return ['0', []];
  const { txn } = call;
  const size = txn === undefined ? count : nextPageSize(txn, count);
  const start = (): MaybePromise<KeyScanPage> => scanMatching(call, position, size, pattern);
  return andThen(txn === undefined ? start() : txn.once(start), ({ cursor: next, keys }) => {
    const result = type === undefined ? keys : filterByType(call, keys, type);
    return andThen(result, (chosen) => [(next / step).toString(), chosen]);
  });
};

function nextPageSize(txn: Transaction, count: number): number {
  const scanned = scannedByTxn.get(txn) ?? 0;
  const size = Math.max(count, Math.min(scanned, maxTxnPageKeys));
  scannedByTxn.set(txn, scanned + size);
  return size;
}

/**
 * A cursor is a position divided by `scanCursorStep`, so that it fits into a 32-bit integer. Larger
 * values are raw positions, which a client may have received from 0.2.0 before an upgrade.
 */
function positionOf(cursor: bigint): bigint {
  return cursor < positionEnd / step ? cursor * step : cursor;
}

/**
 * Examines at least `count` keys starting at `from`, and more if too few match, because scanning
 * further is cheaper than another client round trip.
 */
async function scanMatching(
  call: CommandContext,
  from: bigint,
  count: number,
  pattern: Buffer,
): Promise<KeyScanPage> {
  const { db } = call.session;
  const found: Buffer[] = [];
  const prefix = literalPrefixOf(pattern.subarray(0, maxPrefixBytes));
  let cursor = from;
  for (let examined = 0; ; await yieldToEventLoop(call.deps.system.timers)) {
    const wanted = examined < count ? count - examined : examined;
    const size = Math.min(wanted, maxScanPageKeys);
    const page = await call.coordinator.scan(db, cursor, size, { prefix });
    found.push(...matching(page.keys, pattern));
    cursor = page.cursor;
    examined += size;
    const hasSkippedMany = prefix.length > 0 && page.keys.length < size;
    const isFull = found.length >= count || examined >= minExaminedKeys || hasSkippedMany;
    if (cursor === 0n || (examined >= count && isFull)) return { cursor, keys: found };
  }
}

/**
 * Filters keys by their current type. As with the scan itself, keys are read outside any enclosing
 * transaction, because this node may not own them all. Keys that the transaction has opened reflect
 * its uncommitted writes.
 */
function filterByType(
  call: CommandContext,
  keys: readonly Buffer[],
  type: string,
): MaybePromise<readonly Buffer[]> {
  const { txn, coordinator, deps, session } = call;
  const { db } = session;
  const types = readEach(call, keys, (key) => {
    const isOutside = txn !== undefined && !txn.hasOpened(db, key);
    const result = (isOutside ? deps.keyspace.coordinator : coordinator).read(db, key, borrowing);
    return andThen(result, typeNameOf);
  });
  return andThen(types, (found) => keys.filter((_, at) => found[at] === type));
}

function matching(keys: readonly Buffer[], pattern: Buffer): readonly Buffer[] {
  return pattern.equals(matchAll) ? keys : keys.filter((key) => matchesScanPattern(pattern, key));
}

const keys: Handler = (call, args) => {
  const all = scanMatching(call, 0n, Number.POSITIVE_INFINITY, ownedCopy(argument(args, 1)));
  return andThen(all, ({ keys }) => keys);
};

const randomkey: Handler = (call) =>
  andThen(call.coordinator.randomKey(call.session.db), (key) => key ?? null);

const dbsize: Handler = (call) =>
  andThen(awaitOwnWrites(call), () =>
    andThen(call.coordinator.counts(call.session.db), (counts) => counts.keys),
  );

/** A hung owner must not delay DBSIZE for longer than this. */
const maxOwnWritesWaitMs = 100;
const ownWritesPollMs = 10;

/** A ring counts replicas, so a key counts fully only once it has reached all its owners. */
function awaitOwnWrites({ coordinator, deps, session, txn }: CommandContext): MaybePromise<void> {
  const { written } = session;
  if (written === undefined || txn !== undefined) return undefined;
  const { n } = coordinator.quorum(session.db);
  const { timers } = deps.system;
  const done = new Deferred<void>();
  const timeout = timers.after(maxOwnWritesWaitMs, () => done.resolve());
  const poll = async (): Promise<void> => {
    for (
      let delayMs = 0;
      done.pending && written.minReplicaCount(n) < n;
      delayMs = ownWritesPollMs
    ) {
      if (delayMs > 0) await sleepFor(timers, delayMs);
      await written.poll(coordinator, n, n);
    }
    timeout.cancel();
  };
  done.resolveWith(poll);
  return done;
}

/**
 * ASYNC and SYNC are equivalent, because a flush only stores a timestamp, whatever the size of the
 * database.
 */
function flush(
  call: CommandContext,
  args: readonly Buffer[],
  dbs: readonly number[],
): MaybePromise<Reply> {
  const options = new OptionReader(args, 1);
  if (!options.done && !options.take('async') && !options.take('sync')) options.reject();
  if (!options.done) options.reject();
  return andThen(call.coordinator.flush(dbs), () => {
    if (call.notifier.caches.isActive) call.notifier.caches.flushed();
    return ok;
  });
}

const flushdb: Handler = (call, args) => flush(call, args, [call.session.db]);

const flushall: Handler = (call, args) => {
  const databases = call.deps.settings.number('databases');
  return flush(call, args, [...Array(databases).keys()]);
};

export const scanCommands: readonly Command[] = [
  {
    name: 'scan',
    arity: -2,
    flags: ['readonly'],
    group: 'generic',
    since: '2.8.0',
    summary: 'Incrementally iterate the keys space',
    syntax: 'cursor [MATCH pattern] [COUNT count] [TYPE type]',
    handler: scan,
  },
  {
    name: 'keys',
    arity: 2,
    flags: ['readonly'],
    group: 'generic',
    since: '1.0.0',
    summary: 'Find all keys matching the given pattern',
    syntax: 'pattern',
    handler: keys,
  },
  {
    name: 'randomkey',
    arity: 1,
    flags: ['readonly'],
    group: 'generic',
    since: '1.0.0',
    summary: 'Return a random key from the keyspace',
    syntax: '',
    handler: randomkey,
  },
  {
    name: 'dbsize',
    arity: 1,
    flags: ['readonly', 'fast'],
    group: 'server',
    since: '1.0.0',
    summary: 'Return the number of keys in the selected database',
    syntax: '',
    handler: dbsize,
  },
  {
    name: 'flushdb',
    arity: -1,
    flags: ['write'],
    group: 'server',
    since: '1.0.0',
    summary: 'Remove all keys from the current database',
    syntax: '[ASYNC | SYNC]',
    handler: flushdb,
  },
  {
    name: 'flushall',
    arity: -1,
    flags: ['write'],
    group: 'server',
    since: '1.0.0',
    summary: 'Remove all keys from all databases',
    syntax: '[ASYNC | SYNC]',
    handler: flushall,
  },
];
