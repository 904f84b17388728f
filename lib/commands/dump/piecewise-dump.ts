/**
 * DYN.DUMP, which returns a value of any size in pieces. Together they form the body of a DUMP
 * payload, as the value was at one instant. SAVE uses it to keep its memory bounded.
 */

import { CodecError } from '../../base/byte-reader.ts';
import { emptyBytes } from '../../base/bytes.ts';
import { notLoaded, RedisError, StoreError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import { yieldToEventLoop } from '../../base/runtime/time-slicing.ts';
import type { Element } from '../../model/collections/ordering.ts';
import { dumpFooterBytes, encodeDump, valueTypeCode, writeElements } from '../../redis/rdb/dump.ts';
import { RdbWriter } from '../../redis/rdb/rdb-writer.ts';
import { entriesPerPack, writeStreamPack, writeStreamTrailer } from '../../redis/rdb/streams.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import type { IndexSnapshot } from '../../storage/replica/indexes/index-snapshot.ts';
import { anyElementsOf, atomicOnFirstKey } from '../collections/elements.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import {
  expiredCursorMessage,
  formatTransferCursor,
  parseTransferCursor,
} from '../dump-files/value-transfers.ts';
import { lookUpAny } from '../keyspace/access.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import { argument, isKeyword } from '../protocol/arguments.ts';
import { Stream, toStreamEntry } from '../stream/stream.ts';
import { currentTransaction } from '../transactions/atomic-handler.ts';
import { streamTrailer, toRdbCollection, toRdbElements } from './contents.ts';

const pieceBytes = 512 * 1024;
/** Approximate memory that serializing an element takes, besides its name and value. */
const elementBytes = 64;
export const finalCursor = '0';
/** Returned in place of a large value, so that looking at many keys pins none of them. */
const startCursor = 'start';

class PiecewiseDump {
  /** The bytes before and after the elements. */
  readonly header: Buffer;
  readonly #trailer: Buffer = emptyBytes;
  /** The rank of the first element to write. A stream has other elements before its entries. */
  readonly first: number = 0;
  readonly expireAtMs: number;
  readonly #snapshot: IndexSnapshot;
  readonly #kind: KeyElements['kind'];
  readonly #perPack: number = 1;

  constructor(call: CommandContext, elements: KeyElements) {
    this.#kind = elements.kind;
    this.expireAtMs = elements.expireAtMs;
    let count = elements.size;
    if (elements.kind === 'stream') {
      const stream = new Stream(elements);
      const writer = new RdbWriter();
      writer.heartbeat = call.deps.health.heartbeat;
      writeStreamTrailer(writer, streamTrailer(stream), stream.length, stream.firstId);
      this.#trailer = Buffer.from(writer.finish());
      this.first = elements.size - stream.length;
      this.#perPack = entriesPerPack(elements.textBytes / elements.size);
      count = Math.ceil(stream.length / this.#perPack);
    }
    this.header = Buffer.from(
      new RdbWriter().byte(valueTypeCode(elements.kind)).writeLength(count).finish(),
    );
    this.#snapshot = elements.snapshot();
  }

  /** Returns the piece that starts at `rank`, and the rank of the next one, if there is any. */
  async read(rank: number): Promise<{ bytes: Buffer; next: number | undefined }> {
    const elements = rank < this.first ? undefined : await this.#readElements(rank);
    if (elements === undefined) throw new RedisError(expiredCursorMessage);
    const writer = new RdbWriter();
    if (this.#kind !== 'stream') writeElements(writer, toRdbElements(this.#kind, elements));
    else {
      for (let at = 0; at < elements.length; at += this.#perPack)
        writeStreamPack(writer, elements.slice(at, at + this.#perPack).map(toStreamEntry));
    }
    const next = rank + elements.length;
    if (next < this.#snapshot.size) return { bytes: writer.finish(), next };
    return { bytes: writer.bytes(this.#trailer).finish(), next: undefined };
  }

  async #readElements(rank: number): Promise<readonly Element[] | undefined> {
    try {
      return await this.#snapshot.read(rank, pieceBytes, this.#perPack);
    } catch (error) {
      if (!(error instanceof StoreError || error instanceof CodecError)) throw error;
      throw new RedisError(`ERR the value could not be read; try again: ${error.message}`);
    }
  }

  close(): void {
    this.#snapshot.close();
  }
}

/** Every reply has the next cursor, a piece and the expiry time. */
const dump: Handler = (call, args) => {
  const [key, cursor] = [argument(args, 1), argument(args, 2)];
  const isStart = isKeyword(cursor, startCursor);
  if (!isStart && !isKeyword(cursor, finalCursor)) return nextPiece(call, key, cursor);
  return andThen(lookUpAny(call, key), (current) => {
    if (current === undefined) return null;
    const { expireAtMs } = current;
    const elements = anyElementsOf(call, key);
    if (elements?.isPaged && elements.textBytes + elements.size * elementBytes > 2 * pieceBytes)
      return isStart ? firstPiece(call, key, elements) : [startCursor, emptyBytes, expireAtMs];
    const value = elements
      ? toRdbCollection(call, elements)
      : ({ type: 'string', bytes: current.bytes } as const);
    const payload = encodeDump(value, call.deps.health.heartbeat);
    return [finalCursor, payload.subarray(0, -dumpFooterBytes), expireAtMs];
  });
};

function firstPiece(call: CommandContext, key: Buffer, elements: KeyElements): Reply {
  const txn = currentTransaction(call);
  if (txn.isSpeculative) throw notLoaded;
  // Earlier commands of an ordered batch have committed by the next run.
  if (elements.hasUnwrittenChanges)
    txn.memoize('commit', () => yieldToEventLoop(call.deps.system.timers));
  if (elements.hasUnwrittenChanges)
    throw new RedisError('TRYAGAIN the key has uncommitted changes; dump it outside a transaction');
  return txn.memoize('dump', () => {
    const transfer = new PiecewiseDump(call, elements);
    const id = call.deps.disk.transfers.add(databaseKeyId(call.session.db, key), transfer);
    const cursor = formatTransferCursor({ id, position: transfer.first });
    return [cursor, transfer.header, transfer.expireAtMs];
  });
}

function nextPiece(call: CommandContext, key: Buffer, cursor: Buffer): Reply {
  const txn = currentTransaction(call);
  const { transfers } = call.deps.disk;
  const { id, position } = parseTransferCursor(cursor);
  const transfer = transfers.get(databaseKeyId(call.session.db, key), id, PiecewiseDump);
  const { bytes, next } = txn.memoize(`piece ${id} ${position}`, () => transfer.read(position));
  if (next !== undefined)
    return [formatTransferCursor({ id, position: next }), bytes, transfer.expireAtMs];
  txn.onCommit(() => {
    transfer.close();
    transfers.delete(id);
  });
  return [finalCursor, bytes, transfer.expireAtMs];
}

const handler = atomicOnFirstKey(dump);

export const piecewiseDumpCommand: Command = {
  group: 'dynamo',
  since: '0.3.0',
  name: 'dyn.dump',
  arity: 3,
  flags: ['readonly', 'noscript'],
  keys: firstArgumentKey,
  summary: 'Return a value of any size in the Redis serialization format, in pieces',
  syntax: 'key cursor',
  overlaps: true,
  path: 'transaction',
  handler: (call, args) => {
    call.deps.cluster.members.requireAll('piecewise-values', 'DYN.DUMP');
    return handler(call, args);
  },
};
