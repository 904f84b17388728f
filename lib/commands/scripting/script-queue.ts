/**
 * Batches the scripts that one client pipelines in a ring, where every transaction costs messages
 * to other nodes. Scripts that arrive while one is in flight are queued, and then run in order as a
 * single transaction.
 */
import { hasCode, NotCoordinator } from '../../base/errors.ts';
import {
  andThen,
  Deferred,
  isPromise,
  type MaybePromise,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { CommandContext, Handler } from '../core/command.ts';
import { forwardBatch } from '../forwarding/forwarded-batch.ts';
import { recordWriteForWait } from '../keyspace/key-effects.ts';
import { copyArguments } from '../protocol/arguments.ts';
import { RelayedError } from '../protocol/errors.ts';
import {
  atomicHandler,
  contextInTransaction,
  createTimeSlicedRunner,
  runHandlerCatchingErrors,
} from '../transactions/atomic-handler.ts';

/** Maximum number of pipelined scripts in one batch. Slow scripts end a batch early. */
const maxBatchSize = 100;

/** Maximum total size of one client's queued scripts. */
const maxWaitingBytes = 1024 * 1024;

interface ScriptHandlers {
  /** Runs a script inside an open transaction. */
  readonly inside: Handler;
  /** Runs a script as its own transaction. */
  readonly alone: Handler;
}

interface QueuedScript {
  readonly handlers: ScriptHandlers;
  readonly args: readonly Buffer[];
  readonly keys: readonly Buffer[];
  readonly result: Deferred<Reply>;
  /** Arrival time on the monotonic clock. */
  readonly queuedAtMs: number;
}

/**
 * Creates the handler of a script command. In a ring, a connection's pipelined scripts are queued
 * and run in batches. See `atomicHandler`.
 */
export function createQueuedScriptHandler(
  inside: Handler,
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  crossShard: Handler,
): Handler {
  const handlers = { inside, alone: atomicHandler(inside, keysOf, crossShard) };
  return (call, args) => {
    const { session, deps, txn, mustRunLocally } = call;
    const mayQueue = deps.cluster.isMultiNode && session.contexts === undefined;
    if (txn !== undefined || mustRunLocally || !mayQueue) return handlers.alone(call, args);
    const queue = session.scripts instanceof ScriptQueue ? session.scripts : new ScriptQueue();
    session.scripts = queue;
    if (!queue.isRunning) return queue.begin(call, handlers.alone(call, args));
    const copiedArgs = copyArguments(args);
    const queuedAtMs = deps.system.clock.monotonicMs();
    return queue.enqueue({
      handlers,
      args: copiedArgs,
      keys: keysOf(copiedArgs),
      result: new Deferred(),
      queuedAtMs,
    });
  };
}

class ScriptQueue {
  #waiting: QueuedScript[] = [];
  #waitingBytes = 0;
  /**
   * Number of scripts at the head of the queue that must run individually because their batch was
   * aborted.
   */
  #individualRetries = 0;
  /** True while a script is in flight. */
  isRunning = false;

  /** True if another script may be queued. */
  get isOpen(): boolean {
    return this.isRunning && this.#waitingBytes < maxWaitingBytes;
  }

  begin(call: CommandContext, reply: MaybePromise<Reply>): MaybePromise<Reply> {
    if (!isPromise(reply)) return reply;
    this.isRunning = true;
    const runNext = (): void => this.#runNext(call);
    reply.then(runNext, runNext);
    return reply;
  }

  enqueue(script: QueuedScript): MaybePromise<Reply> {
    this.#waiting.push(script);
    this.#waitingBytes += bytesOf(script);
    return script.result;
  }

  #runNext(call: CommandContext): void {
    // Drop the queued scripts of a client that has disconnected.
    if (call.session.isDisconnected) this.#waiting = [];
    const scripts = this.#waiting.slice(0, this.#individualRetries > 0 ? 1 : maxBatchSize);
    this.isRunning = scripts.length > 0;
    if (!this.isRunning) return;
    const end = (count: number, complete: (result: Deferred<Reply>, at: number) => void): void => {
      for (const [at, script] of this.#waiting.splice(0, count).entries()) {
        this.#waitingBytes -= bytesOf(script);
        complete(script.result, at);
      }
      this.#individualRetries = Math.max(0, this.#individualRetries - count);
      this.#runNext(call);
    };
    const failed = (error: unknown): void => {
      // One script can abort the whole batch. Nothing was written, so rerun them one by one.
      const retryIndividually = scripts.length > 1 && hasCode(error, 'aborted');
      if (retryIndividually) this.#individualRetries = scripts.length;
      end(retryIndividually ? 0 : scripts.length, (result) => result.reject(error));
    };
    const stalled = scripts.filter(({ queuedAtMs }) => call.deps.health.stalledSince(queuedAtMs));
    if (stalled.length > 0) {
      end(stalled.length, (result) => result.reject(new NotCoordinator()));
      return;
    }
    runWithCallbacks(
      () => runBatch(call, scripts),
      (replies) => end(replies.length, (result, at) => result.resolve(replies[at] ?? null)),
      failed,
    );
  }
}

/**
 * Runs as many scripts from the head of the queue as fit into one time slice, and returns their
 * replies.
 */
function runBatch(
  call: CommandContext,
  scripts: readonly QueuedScript[],
): MaybePromise<readonly Reply[]> {
  const { session, deps } = call;
  const { db, r, w } = session;
  const alone = (): MaybePromise<readonly Reply[]> =>
    andThen(runOne(call, scripts[0], 'alone'), (reply) => [reply]);
  if (scripts.length === 1 || !deps.cluster.members.allSupport('script-batches')) return alone();
  const keys = scripts.flatMap((script) => script.keys);
  const node = deps.keyspace.transactions.nodeFor(db, keys);
  if (node === 'cross-shard') return alone();
  if (node !== 'here') {
    for (const key of keys) recordWriteForWait(call, db, key);
    const commands = scripts.map(({ args }) => args);
    return andThen(forwardBatch(call, node, { watched: [], commands, mayStop: true }), (reply) => {
      if (reply instanceof ErrorReply) throw new RelayedError(reply);
      return Array.isArray(reply) ? reply : scripts.map(() => reply);
    });
  }
  const needs = { keys: keys.map((key) => ({ db, key })), r, w, recipient: session };
  const withinTimeSlice = createTimeSlicedRunner(deps.system, scripts);
  return deps.keyspace.transactions.run(
    needs,
    (unit) => {
      const inside = contextInTransaction(call, unit);
      return withinTimeSlice((script) => {
        unit.nextCommand();
        return unit.once(() => runOne(inside, script, 'inside'));
      });
    },
    alone,
  );
}

function runOne(
  call: CommandContext,
  script: QueuedScript | undefined,
  mode: keyof ScriptHandlers,
): MaybePromise<Reply> {
  return script === undefined
    ? null
    : runHandlerCatchingErrors(script.handlers[mode], call, script.args);
}

function bytesOf({ args }: QueuedScript): number {
  return args.reduce((sum, { length }) => sum + length, 0);
}
