/**
 * Batches edits, the commands that modify part of a string: APPEND, SETRANGE, SETBIT and BITFIELD.
 * Strings are stored and replicated whole, so 100 edits of a 10 MB bitmap would write 1 GB. To
 * avoid that, edits that reach this node while another edit of the key is in flight are queued,
 * whichever client sent them. They then run in order as one transaction, which writes the value
 * once.
 *
 * A client with a queued edit starts no other kind of command (dispatcher.ts, and keys-in-flight.ts in a
 * ring), so its commands stay in order. In a ring, time spent in the queue counts toward
 * `request-timeout-ms`.
 */
import { NotCoordinator, RedisError } from '../../base/errors.ts';
import {
  andThen,
  Deferred,
  isPromise,
  type MaybePromise,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import type { Timer } from '../../base/runtime/interfaces.ts';
import { maxReroutes } from '../../cluster/leadership/leadership.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import type { Command, CommandContext, EditScheduler, Handler } from '../core/command.ts';
import { forwardBatch } from '../forwarding/forwarded-batch.ts';
import { recordWriteForWait } from '../keyspace/key-effects.ts';
import { argument, copyArguments } from '../protocol/arguments.ts';
import { contextInTransaction, runHandlerCatchingErrors } from '../transactions/atomic-handler.ts';

/** Maximum request bytes that one client may have queued, and also the maximum size of a batch. */
export const maxQueuedEditBytes: number = 1024 * 1024;
/** Approximate memory overhead of one queued edit. */
const overheadBytes = 256;
/**
 * On a single node, records up to this size skip the edit queue: rewriting them is faster than
 * batching.
 */
const maxUnqueuedBytes = 4096;

const queueTimeoutError =
  'CLUSTERDOWN timed out waiting for earlier writes to the key; nothing was written';
const ackTimeoutError =
  'UNCERTAIN the write was not acknowledged in time; it may still take effect';

interface QueuedEdit {
  readonly call: CommandContext;
  readonly handler: Handler;
  readonly args: readonly Buffer[];
  readonly bytes: number;
  readonly answer: Deferred<Reply>;
  /** Arrival time on the monotonic clock. */
  readonly queuedAtMs: number;
  deadline: Timer | undefined;
}

/**
 * Returns the command table fields that route a command through the edit queue. Its first argument
 * must be the key.
 */
export function viaEditQueue(handler: Handler): Pick<Command, 'handler' | 'path'> {
  return {
    path: 'edit',
    handler: (call, args) =>
      call.batched ? handler(call, args) : call.editScheduler.run(call, args, handler),
  };
}

export class EditQueues implements EditScheduler {
  /** The queue of each key that has an edit in flight, indexed by `databaseKeyId`. */
  readonly #queues = new Map<string, QueuedEdit[]>();
  readonly #storedBytes: (db: number, key: Buffer) => number | undefined;

  /**
   * `storedBytes` returns the size of a key's record, or undefined if the record is not in memory.
   */
  constructor(storedBytes: (db: number, key: Buffer) => number | undefined) {
    this.#storedBytes = storedBytes;
  }

  run(call: CommandContext, args: readonly Buffer[], handler: Handler): MaybePromise<Reply> {
    const { session, deps } = call;
    const key = argument(args, 1);
    const skipsQueue = !deps.cluster.isMultiNode && this.#isSmall(session.db, key);
    if (skipsQueue && this.#queues.size === 0) return handler(call, args);
    const name = databaseKeyId(session.db, key);
    const queue = this.#queues.get(name);
    if (queue !== undefined) return enqueue(queue, call, args, handler);
    const reply = handler(call, args);
    if (skipsQueue || !isPromise(reply)) return reply;
    const newQueue: QueuedEdit[] = [];
    const drain = (): void => void this.#drain(name, newQueue);
    this.#queues.set(name, newQueue);
    reply.then(drain, drain);
    return reply;
  }

  #isSmall(db: number, key: Buffer): boolean {
    return (this.#storedBytes(db, key) ?? Number.POSITIVE_INFINITY) <= maxUnqueuedBytes;
  }

  async #drain(name: string, queue: QueuedEdit[]): Promise<void> {
    for (let [first] = queue; first !== undefined; [first] = queue) {
      await answer(first, queue.splice(0, batchSize(first, queue)));
    }
    this.#queues.delete(name);
  }
}

function enqueue(
  queue: QueuedEdit[],
  call: CommandContext,
  borrowedArgs: readonly Buffer[],
  handler: Handler,
) {
  const args = copyArguments(borrowedArgs);
  const bytes = args.reduce((sum, { length }) => sum + length, overheadBytes);
  const { settings, system } = call.deps;
  const { isMultiNode } = call.deps.cluster;
  const queuedAtMs = system.clock.monotonicMs();
  const answer = new Deferred<Reply>();
  const edit: QueuedEdit = { call, handler, args, bytes, queuedAtMs, answer, deadline: undefined };
  if (isMultiNode) {
    const timeoutMs = settings.number('request-timeout-ms');
    edit.deadline = system.timers.after(timeoutMs, () => expire(queue, edit));
  }
  call.session.editBytes += bytes;
  queue.push(edit);
  return answer;
}

function expire(queue: QueuedEdit[], edit: QueuedEdit): void {
  const at = queue.indexOf(edit);
  if (at >= 0) queue.splice(at, 1);
  release(edit)?.reject(new RedisError(at >= 0 ? queueTimeoutError : ackTimeoutError));
}

/**
 * Releases a queued edit's timer and byte quota. Returns its pending reply, or undefined if it has
 * timed out.
 */
function release({ call, bytes, answer, deadline }: QueuedEdit): Deferred<Reply> | undefined {
  if (!answer.pending) return undefined;
  deadline?.cancel();
  call.session.editBytes -= bytes;
  return answer;
}

/**
 * Returns how many edits at the head of the queue can run as one batch. They must use the same
 * quorums and must not track contexts.
 */
function batchSize({ call, args, queuedAtMs }: QueuedEdit, queue: readonly QueuedEdit[]): number {
  const { session, deps } = call;
  const cannotBatch =
    deps.keyspace.transactions.nodeFor(session.db, [argument(args, 1)]) === 'cross-shard';
  if (cannotBatch || deps.health.stalledSince(queuedAtMs)) return 1;
  let bytes = 0;
  const other = queue.findIndex((edit) => {
    const { r, w, contexts } = edit.call.session;
    bytes += edit.bytes;
    return (
      r !== session.r || w !== session.w || contexts !== undefined || bytes > maxQueuedEditBytes
    );
  });
  return other < 0 ? queue.length : Math.max(other, 1);
}

/** Runs a batch of edits and resolves once all of them have their replies. */
function answer(first: QueuedEdit, queued: readonly QueuedEdit[]): Deferred<void> {
  const done = new Deferred<void>();
  const end = (complete: (answer: Deferred<Reply> | undefined, at: number) => void): void => {
    for (const [at, edit] of queued.entries()) complete(release(edit), at);
    done.resolve();
  };
  runWithCallbacks(
    () => executeBatch(first, queued),
    (replies) => end((answer, at) => answer?.resolve(replies[at] ?? null)),
    (error) => end((answer) => answer?.reject(error)),
  );
  return done;
}

function executeBatch(
  first: QueuedEdit,
  queued: readonly QueuedEdit[],
): MaybePromise<readonly Reply[]> {
  const { call, handler, args, queuedAtMs } = first;
  const { session, deps } = call;
  const { db, r, w } = session;
  if (deps.health.stalledSince(queuedAtMs)) throw new NotCoordinator();
  if (queued.length === 1) return andThen(handler(call, args), (reply) => [reply]);
  const key = argument(args, 1);
  const attempt = (reroutesLeft: number): MaybePromise<readonly Reply[]> => {
    const node = deps.keyspace.transactions.nodeFor(db, [key]);
    if (node === 'cross-shard') throw new NotCoordinator();
    if (node !== 'here') {
      for (const edit of queued) recordWriteForWait(edit.call, db, key);
      const batch = { watched: [], commands: queued.map((edit) => edit.args), isCounted: true };
      return andThen(forwardBatch(call, node, batch), (reply) =>
        Array.isArray(reply) ? reply : queued.map(() => reply),
      );
    }
    return deps.keyspace.transactions.run(
      { keys: [{ db, key }], r, w },
      (txn) =>
        queued.map((edit) => {
          txn.nextCommand();
          return txn.once(() =>
            runHandlerCatchingErrors(edit.handler, contextInTransaction(edit.call, txn), edit.args),
          );
        }),
      reroutesLeft > 0 ? () => attempt(reroutesLeft - 1) : undefined,
    );
  };
  return attempt(maxReroutes);
}
