/**
 * Streams a reply that is too long to build in memory. The command's transaction takes a snapshot of
 * the range and returns a handle, a status reply of the form `shape count cursor`. The client's node
 * then fetches pieces with DYN.DUMP, at the pace of the client.
 *
 * A command in MULTI or a script cannot wait for its client, so its reply is always built.
 */
import { assert } from '../../base/assert.ts';
import { pooledCopy } from '../../base/bytes.ts';
import { mapResult } from '../../base/maybe-promise.ts';
import type { Element } from '../../model/collections/pages/ordering.ts';
import {
  AggregateHeader,
  type Reply,
  ReplySequence,
  SimpleString,
  StreamedReply,
} from '../../redis/resp/reply.ts';
import { decodeReply, encodeReply } from '../../redis/resp/reply-codec.ts';
import type { KeyElements } from '../../replication/transactions/key-elements.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import type { SnapshotRange } from '../../storage/replica/indexes/index-snapshot.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { finalCursor } from '../core/value-transfers.ts';
import { argument } from '../protocol/arguments.ts';
import { atomicOnlyHandler, currentTransaction } from '../transactions/atomic-handler.ts';
import { canTakeSnapshot, estimatedBytes, SnapshotTransfer } from './snapshot-transfer.ts';

const maxBuiltBytes = 16 * 1024 * 1024;

/** In a map or a list of pairs, each element's reply is an array of two items. */
type Shape = 'array' | 'set' | 'map' | 'pairs';

export interface RangeReply {
  readonly range: SnapshotRange;
  readonly shape: Shape;
  toReply(element: Element): Reply;
  readonly view?: RangeView | undefined;
}

/** Shows only `size` of the elements in a range. `visible` must not depend on later changes. */
interface RangeView {
  readonly size: number;
  visible(element: Element): Element | undefined;
}

/** Creates the handler of a command that reads its first key and may call `handleIfLong`. */
export function longReplyHandler(run: Handler): Handler {
  const firstKey = (args: readonly Buffer[]): readonly Buffer[] => args.slice(1, 2);
  const building = atomicOnlyHandler(run, firstKey);
  const runAlone: Handler = (call, args) => {
    call.session.takesHandle = true;
    try {
      return run(call, args);
    } finally {
      call.session.takesHandle = false;
    }
  };
  const streaming = atomicOnlyHandler(runAlone, firstKey, { takesHandle: true });
  return (call, args) => {
    const { batched, session } = call;
    const mayStream = !batched && session.stream !== undefined && session.replies === 'on';
    if (!mayStream) return building(call, args);
    const key = pooledCopy(argument(args, 1));
    return mapResult(streaming(call, args), (reply) =>
      reply instanceof SimpleString ? new StreamedReply(fetchParts(call, key, reply.text)) : reply,
    );
  };
}

/** Returns undefined if the caller must build the reply. */
export function handleIfLong(
  call: CommandContext,
  key: Buffer,
  elements: KeyElements,
  { range, shape, toReply, view }: RangeReply,
): Reply | undefined {
  const count = range.to - range.from;
  if (!call.session.takesHandle || estimatedBytes(elements, count) <= maxBuiltBytes)
    return undefined;
  if (!canTakeSnapshot(call, elements)) return undefined;
  return currentTransaction(call).memoize('handle', () => {
    const encode = (piece: readonly Element[]): Buffer => {
      const shown = view ? piece.flatMap((element) => view.visible(element) ?? []) : piece;
      return encodeReply(shown.map(toReply));
    };
    const transfer = new SnapshotTransfer(elements, range, encode);
    const id = call.deps.disk.transfers.add(databaseKeyId(call.session.db, key), transfer);
    const cursor = call.deps.disk.transfers.formatCursor({ id, position: 0 });
    return new SimpleString(`${shape} ${view?.size ?? count} ${cursor}`);
  });
}

/** Like `handleIfLong`, for all elements in any order. */
export function handleIfLarge(
  call: CommandContext,
  key: Buffer,
  elements: KeyElements,
  shape: Shape,
  toReply: RangeReply['toReply'],
  view?: RangeView,
): Reply | undefined {
  const range = { from: 0, to: elements.size };
  return handleIfLong(call, key, elements, { range, shape, toReply, view });
}

async function* fetchParts(
  call: CommandContext,
  key: Buffer,
  handle: string,
): AsyncGenerator<Reply> {
  const [shape, count, firstCursor] = handle.split(' ') as [Shape, string, string];
  const dump = call.canonicalCommands.findByFullName('dyn.dump')?.row.handler;
  assert(dump !== undefined, 'the command table must contain dyn.dump');
  const isFlat = shape === 'map' || (shape === 'pairs' && call.session.protocol === 2);
  for (let cursor = firstCursor; cursor !== finalCursor;) {
    const request = [Buffer.from('dyn.dump'), key, Buffer.from(cursor)];
    const [next, piece] = (await dump(call, request)) as readonly [Reply, Buffer];
    // The header follows the first piece, so that an early failure is an ordinary error reply.
    if (cursor === firstCursor)
      yield shape === 'pairs'
        ? new AggregateHeader('array', Number(count) * (isFlat ? 2 : 1))
        : new AggregateHeader(shape, Number(count));
    const items = decodeReply(piece) as readonly Reply[];
    yield new ReplySequence(isFlat ? items.flatMap((pair) => pair as readonly Reply[]) : items);
    cursor = String(next);
  }
}
