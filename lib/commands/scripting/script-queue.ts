/**
 * Batches the scripts that one client pipelines in a ring, if they may use undeclared keys and so must
 * run strictly in order. Scripts that arrive while one is in flight are queued, and then submitted as
 * a single transaction.
 */

import { hasCode, NotCoordinator } from '../../base/errors.ts';
import {
  andThen,
  Deferred,
  isPromise,
  type MaybePromise,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { CommandContext, CommandEntry, Handler } from '../core/command.ts';
import { RemoteBatch } from '../forwarding/forwarded-batch.ts';
import { largeRequestArguments } from '../metadata/command-metadata.ts';
import { copyArguments } from '../protocol/arguments.ts';
import {
  atomicHandler,
  contextInTransaction,
  createTimeSlicedRunner,
  runHandlerCatchingErrors,
  submitTransaction,
} from '../transactions/atomic-handler.ts';
import { usesOnlyDeclaredKeys } from './declared-keys.ts';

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
  const independent = atomicHandler(inside, keysOf, crossShard, {
    traits: { declaresAllKeys: true },
  });
  return (call, args) => {
    const { session, deps, txn } = call;
    const mayQueue = deps.cluster.isMultiNode && session.contexts === undefined;
    if (txn !== undefined || !mayQueue) return handlers.alone(call, args);
    const entry = call.canonicalCommands.find(args);
    if (entry !== undefined && isIndependentScript(call, entry, args))
      return independent(call, args);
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

/**
 * True if a script in a ring can be ordered by its keys like any other command, so that its
 * connection's commands on other keys need not wait for it.
 */
export function isIndependentScript(
  call: CommandContext,
  entry: CommandEntry,
  args: readonly Buffer[],
): boolean {
  const { deps, session } = call;
  if (!deps.cluster.isMultiNode || session.scripts?.isRunning === true) return false;
  if (session.caching !== undefined || args.length > largeRequestArguments) return false;
  return usesOnlyDeclaredKeys(call, entry, args);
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
  if (scripts.length === 1) return alone();
  const keys = scripts.flatMap((script) => script.keys.map((key) => ({ db, key })));
  const remote = new RemoteBatch<readonly Reply[]>(
    call,
    () => ({ watched: [], commands: scripts.map(({ args }) => args), mayStop: true }),
    (reply) => (Array.isArray(reply) ? reply : scripts.map(() => reply)),
  );
  const withinTimeSlice = createTimeSlicedRunner(deps.system, scripts);
  const options = { keys, r, w, recipient: session, remote, otherwise: alone };
  return submitTransaction(call, options, (txn) => {
    const inside = contextInTransaction(call, txn);
    return withinTimeSlice((script) => {
      txn.nextCommand();
      return txn.once(() => runOne(inside, script, 'inside'));
    });
  });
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
