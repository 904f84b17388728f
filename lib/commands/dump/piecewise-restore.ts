/**
 * DYN.RESTORE, which creates a collection of any size from a series of DUMP payloads. They are stored
 * as the chunks of a base snapshot, and the last command installs it atomically.
 */

import { notLoaded, RedisError } from '../../base/errors.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import type { CopyDestination } from '../../model/collections/elements-copy.ts';
import { noExpireCondition } from '../../model/strings/update.ts';
import type { RdbCollection } from '../../redis/rdb/value.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { SnapshotChunks } from '../../replication/transactions/transaction.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import { elementsAt, installSnapshot } from '../collections/elements.ts';
import {
  type Command,
  type CommandContext,
  expiryTimeOf,
  type Handler,
  wallMsOf,
} from '../core/command.ts';
import { expiredCursorMessage, parseTransferCursor } from '../core/value-transfers.ts';
import { updateKey } from '../keyspace/access.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import { argument, isKeyword, OptionReader } from '../protocol/arguments.ts';
import { streamMetadataName } from '../stream/stream-format.ts';
import { currentTransaction } from '../transactions/atomic-handler.ts';
import { fromRdbCollection } from './contents.ts';
import { badData, busyKey, decodePayload, parseExpiry, restoreEvent } from './dump-commands.ts';
import { transferHandler } from './transfer-handler.ts';

/** Chunks that no key references are removed after an hour (dead-element-cleaner.ts). */
const maxDurationMs = 55 * 60_000;

class PiecewiseRestore {
  readonly kind: ElementKind;
  readonly dot: Dot;
  readonly destination: CopyDestination;
  readonly #startedAtMs: number;
  #pieces = 0;
  /** The number of list items or stream entries so far. */
  #length = 0;
  /** The chunks of the latest piece, whose transaction may run again. */
  #latest: SnapshotChunks;
  #isBroken = false;

  constructor(call: CommandContext, key: Buffer, kind: ElementKind) {
    const txn = currentTransaction(call);
    const mark = txn.mark();
    // The key may hold another type, which stays in place until the last piece.
    void txn.coordinator.update(call.session.db, key, { kind: 'delete' });
    const target = elementsAt(call, key, kind);
    this.kind = kind;
    this.dot = target.newSnapshotId();
    this.destination = target.newDestination(call.deps.bulkLimits.chunkBytes);
    txn.revert(mark);
    if (txn.isSpeculative) throw notLoaded;
    this.#startedAtMs = wallMsOf(call);
    this.#latest = { snapshot: this.dot, first: 0, chunks: [] };
  }

  /** Returns the chunks that the piece at `position` has completed. */
  add(
    call: CommandContext,
    position: number,
    value: RdbCollection,
    isLast: boolean,
  ): SnapshotChunks {
    const { attach, chunks, into } = this.destination;
    if (wallMsOf(call) - this.#startedAtMs > maxDurationMs)
      throw new RedisError('ERR restoring one key may take at most 55 minutes');
    const isUsable = !this.#isBroken && into.paged?.pager.isClosed !== true;
    if (isUsable && position === this.#pieces - 1) return this.#latest;
    if (!isUsable || position !== this.#pieces) throw new RedisError(expiredCursorMessage);
    if (value.type !== this.kind) throw new RedisError(`${badData}: the pieces differ in type`);
    this.#isBroken = true;
    const preceding = { count: this.#length, sinceMs: this.#startedAtMs };
    for (const [name, text] of fromRdbCollection(call, value, preceding).elements) {
      if (this.kind === 'stream' && name === streamMetadataName && !isLast) continue;
      if (into.set(name, text) !== undefined) throw new RedisError(`${badData}: duplicate element`);
      chunks.add(name, text);
    }
    chunks.end();
    attach();
    this.#isBroken = false;
    this.#pieces += 1;
    if (value.type === 'list') this.#length += value.items.length;
    if (value.type === 'stream') this.#length += value.entries.length;
    const first = this.#latest.first + this.#latest.chunks.length;
    this.#latest = { snapshot: this.dot, first, chunks: chunks.take() };
    return this.#latest;
  }
}

interface Ending {
  readonly expireAtMs: number;
  readonly replaces: boolean;
}

function parseEnding(call: CommandContext, args: readonly Buffer[]): Ending | undefined {
  const options = new OptionReader(args, 4);
  if (options.done) return undefined;
  if (!options.take('end', 1)) options.reject();
  const expireAtMs = parseExpiry(call, options.value(), true);
  const replaces = options.take('replace');
  if (!options.done) options.reject();
  return { expireAtMs, replaces };
}

const restore: Handler = (call, args) => {
  const txn = currentTransaction(call);
  const { transfers } = call.deps.disk;
  const { db } = call.session;
  const [key, cursor] = [argument(args, 1), argument(args, 2)];
  const ending = parseEnding(call, args);
  const keyId = databaseKeyId(db, key);
  const value = decodePayload(call, argument(args, 3));
  if (value.type === 'string') throw new RedisError(`${badData}: use RESTORE for a string`);
  const { id, position } = isKeyword(cursor, '0')
    ? txn.memoize('restore', () => ({
        id: transfers.add(keyId, new PiecewiseRestore(call, key, value.type)),
        position: 0,
      }))
    : parseTransferCursor(cursor);
  const transfer = transfers.get(keyId, id, PiecewiseRestore);
  // Each call returns the cached result of an earlier wait, or aborts the run to wait again.
  const readable = transfer.destination.whenReadable();
  while (readable !== undefined) txn.memoize('readable', () => readable);
  txn.storeChunks(db, key, transfer.add(call, position, value, ending !== undefined));
  if (ending === undefined) return transfers.formatCursor({ id, position: position + 1 });
  txn.onCommit(() => transfers.delete(id));
  return install(call, key, transfer, ending);
};

function install(
  call: CommandContext,
  key: Buffer,
  { destination, dot, kind }: PiecewiseRestore,
  { expireAtMs, replaces }: Ending,
): Reply {
  const txn = currentTransaction(call);
  const { db } = call.session;
  const exists = txn.once(() => txn.coordinator.read(db, key)) !== undefined;
  if (exists && !replaces) throw new RedisError(busyKey);
  if (expireAtMs !== 0 && expireAtMs <= expiryTimeOf(call)) {
    txn.once(() => updateKey(call, key, { kind: 'delete' }));
    return ok;
  }
  installSnapshot(call, key, { kind, dot, elements: destination.into }, restoreEvent);
  const expire = { kind: 'expire', expireAtMs, condition: noExpireCondition } as const;
  if (expireAtMs !== 0) txn.once(() => updateKey(call, key, expire, db, []));
  return ok;
}

export const piecewiseRestoreCommand: Command = {
  group: 'dynamo',
  since: '0.3.0',
  name: 'dyn.restore',
  arity: -4,
  flags: ['write', 'denyoom', 'noscript', 'no_multi'],
  keys: firstArgumentKey,
  summary: 'Create a collection of any size from a series of DUMP payloads',
  syntax: 'key cursor serialized-value [END unix-time-milliseconds [REPLACE]]',
  overlaps: true,
  path: 'transaction',
  handler: transferHandler(restore),
};
