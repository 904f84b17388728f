/**
 * DYN.DUMP, which returns a value of any size in pieces. Together they form the body of a DUMP
 * payload, as the value was at one instant. SAVE uses it to keep its memory bounded.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen } from '../../base/maybe-promise.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import {
  dumpFooterBytes,
  encodeDump,
  writeCollectionHeader,
  writeElements,
  writeStringHeader,
} from '../../redis/rdb/dump.ts';
import { RdbWriter } from '../../redis/rdb/rdb-writer.ts';
import { entriesPerPack, writeStreamPack, writeStreamTrailer } from '../../redis/rdb/streams.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import { anyElementsOf } from '../collections/elements.ts';
import {
  canTakeSnapshot,
  estimatedBytes,
  PieceTransfer,
  pieceBytes,
  SnapshotTransfer,
} from '../collections/snapshot-transfer.ts';
import type { Command, CommandContext, Handler } from '../core/command.ts';
import { finalCursor, parseTransferCursor } from '../core/value-transfers.ts';
import { isCollection, lookUpAny, lookUpWhole } from '../keyspace/access.ts';
import { HashView } from '../keyspace/hash-view.ts';
import { firstArgumentKey } from '../metadata/command-metadata.ts';
import { argument, isKeyword } from '../protocol/arguments.ts';
import { Stream, toStreamEntry } from '../stream/stream.ts';
import { currentTransaction } from '../transactions/atomic-handler.ts';
import { rdbTypeOf, streamTrailer, toRdbCollection, toRdbElements } from './contents.ts';
import { SegmentTransfer } from './segment-transfer.ts';
import { transferHandler } from './transfer-handler.ts';

/** Returned in place of a large value, so that looking at many keys pins none of them. */
const startCursor = 'start';
const maxWholeBytes = 2 * pieceBytes;

/** Returns the bytes before the elements, and the transfer of the rest. */
function startDump(
  call: CommandContext,
  key: Buffer,
  elements: KeyElements,
): [Buffer, PieceTransfer] {
  const string = currentTransaction(call).segments(call.session.db, key);
  if (string !== undefined) {
    const header = Buffer.from(writeStringHeader(new RdbWriter(), string.length).finish());
    return [header, new SegmentTransfer(elements, string)];
  }
  const { size } = elements;
  const kind = rdbTypeOf(elements);
  const earliestMs = kind === 'hash' ? new HashView(call, elements).earliestExpiryMs : 0;
  const headerFor = (count: number): Buffer =>
    Buffer.from(writeCollectionHeader(new RdbWriter(), kind, count, earliestMs).finish());
  if (kind !== 'stream') {
    const encode = (piece: readonly Element[]): Buffer => {
      const writer = new RdbWriter();
      writeElements(writer, toRdbElements(kind, piece), earliestMs);
      return writer.finish();
    };
    return [headerFor(size), new SnapshotTransfer(elements, { from: 0, to: size }, encode)];
  }
  const stream = new Stream(elements);
  const trailerWriter = new RdbWriter();
  trailerWriter.heartbeat = call.deps.health.heartbeat;
  writeStreamTrailer(trailerWriter, streamTrailer(stream), stream.length, stream.firstId);
  const trailer = Buffer.from(trailerWriter.finish());
  const perPack = entriesPerPack(elements.textBytes / size);
  const encode = (piece: readonly Element[], isLast: boolean): Buffer => {
    const writer = new RdbWriter();
    for (let at = 0; at < piece.length; at += perPack)
      writeStreamPack(writer, piece.slice(at, at + perPack).map(toStreamEntry));
    return writer.bytes(isLast ? trailer : emptyBytes).finish();
  };
  // A stream's entries follow its other elements.
  const entries = { from: size - stream.length, to: size };
  const transfer = new SnapshotTransfer(elements, entries, encode, perPack);
  return [headerFor(Math.ceil(stream.length / perPack)), transfer];
}

/** Every reply has the next cursor, a piece and the expiry time. */
const dump: Handler = (call, args) => {
  const [key, cursor] = [argument(args, 1), argument(args, 2)];
  const isStart = isKeyword(cursor, startCursor);
  if (!isStart && !isKeyword(cursor, finalCursor)) return nextPiece(call, key, cursor);
  const string = currentTransaction(call).segments(call.session.db, key);
  const isLongString = string !== undefined && string.length > maxWholeBytes;
  return andThen((isLongString ? lookUpAny : lookUpWhole)(call, key), (current) => {
    if (current === undefined) return null;
    const { expireAtMs } = current;
    const elements = isCollection(current) ? anyElementsOf(call, key) : undefined;
    if (elements && (isLongString || estimatedBytes(elements, elements.size) > maxWholeBytes))
      return isStart ? firstPiece(call, key, elements) : [startCursor, emptyBytes, expireAtMs];
    const value = elements
      ? toRdbCollection(call, elements)
      : ({ type: 'string', bytes: current.bytes } as const);
    const payload = encodeDump(value, call.deps.health.heartbeat);
    return [finalCursor, payload.subarray(0, -dumpFooterBytes), expireAtMs];
  });
};

function firstPiece(call: CommandContext, key: Buffer, elements: KeyElements): Reply {
  if (!canTakeSnapshot(call, elements))
    throw new RedisError('TRYAGAIN the key has uncommitted changes; dump it outside a transaction');
  return currentTransaction(call).memoize('dump', () => {
    const [header, transfer] = startDump(call, key, elements);
    const id = call.deps.disk.transfers.add(databaseKeyId(call.session.db, key), transfer);
    const cursor = call.deps.disk.transfers.formatCursor({ id, position: 0 });
    return [cursor, header, transfer.expireAtMs];
  });
}

function nextPiece(call: CommandContext, key: Buffer, cursor: Buffer): Reply {
  const txn = currentTransaction(call);
  const { transfers } = call.deps.disk;
  const { id, position } = parseTransferCursor(cursor);
  const transfer = transfers.get(databaseKeyId(call.session.db, key), id, PieceTransfer);
  const { bytes, next } = txn.memoize(`piece ${id} ${position}`, () => transfer.read(position));
  if (next !== undefined)
    return [transfers.formatCursor({ id, position: next }), bytes, transfer.expireAtMs];
  txn.onCommit(() => {
    transfer.close();
    transfers.delete(id);
  });
  return [finalCursor, bytes, transfer.expireAtMs];
}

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
  handler: transferHandler(dump),
};
