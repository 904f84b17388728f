/**
 * DYN.RESTORE, which creates a collection of any size from a series of DUMP payloads. They are stored
 * as the chunks of a base snapshot, and the last command installs it atomically.
 */

import { notLoaded, RedisError } from '../../base/errors.ts';
import type { Dot } from '../../model/causal/version-vector.ts';
import { BulkInsert } from '../../model/collections/bulk-insert.ts';
import type { CopyDestination } from '../../model/collections/elements-copy.ts';
import { noExpireCondition } from '../../model/strings/update.ts';
import type { RdbCollection } from '../../redis/rdb/value.ts';
import { ok, type Reply } from '../../redis/resp/reply.ts';
import type { SnapshotChunks, Transaction } from '../../replication/transactions/transaction.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import type { ElementKind } from '../../storage/engine/element-keys.ts';
import { elementsAt, installSnapshot } from '../collections/elements.ts';
import { storeSnapshotChunks } from '../collections/snapshot-writes.ts';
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
  /** Resolves when the buffered elements have been inserted. */
  flushing: Promise<void> | undefined;
  readonly #bulk: BulkInsert;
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
    this.#bulk = new BulkInsert(this.destination.into);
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
    this.#requireDistinct();
    if (isUsable && position === this.#pieces - 1) return this.#latest;
    if (!isUsable || position !== this.#pieces) throw new RedisError(expiredCursorMessage);
    if (value.type !== this.kind) throw new RedisError(`${badData}: the pieces differ in type`);
    this.#isBroken = true;
    const preceding = { count: this.#length, sinceMs: this.#startedAtMs };
    for (const [name, text] of fromRdbCollection(call, value, preceding).elements) {
      if (this.kind === 'stream' && name === streamMetadataName && !isLast) continue;
      this.#bulk.add(name, text);
      chunks.add(name, text);
    }
    this.#requireDistinct();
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

  /** Starts to insert the buffered elements after the last piece, or if all restores together hold too many. */
  flushIfDue(call: CommandContext, key: Buffer, isLast: boolean): void {
    const { destination, dot } = this;
    if (this.#bulk.bytes === 0) return;
    const restores = call.deps.disk.transfers.all(PiecewiseRestore);
    const bytes = restores.reduce((sum, restore) => sum + restore.#bulk.bytes, 0);
    if (!isLast && bytes <= destination.into.limits.maxBulkBytes) return;
    const to = { db: call.session.db, key: Buffer.from(key) };
    this.flushing = storeSnapshotChunks(call, to, dot, destination, this.#bulk.flush())
      .catch((error: unknown) => {
        this.#isBroken = true;
        throw error;
      })
      .finally(() => {
        this.flushing = undefined;
      });
  }

  #requireDistinct(): void {
    if (this.#bulk.hasDuplicates) throw new RedisError(`${badData}: duplicate element`);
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
  waitFor(txn, transfer.flushing ?? transfer.destination.whenReadable());
  const chunks = transfer.add(call, position, value, ending !== undefined);
  transfer.flushIfDue(call, key, ending !== undefined);
  waitFor(txn, transfer.flushing);
  txn.storeChunks(db, key, chunks);
  if (ending === undefined) return transfers.formatCursor({ id, position: position + 1 });
  txn.onCommit(() => transfers.delete(id));
  return install(call, key, transfer, ending);
};

/** Each `memoize` returns the cached result of an earlier wait, or aborts the run to wait again. */
function waitFor(txn: Transaction, event: PromiseLike<void> | undefined): void {
  while (event !== undefined) txn.memoize('wait', () => event);
}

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
