/**
 * Runs the commands of an EXEC that cannot be atomic. Its writes are started together, so that they
 * share a commit.
 */

import { andThen, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import { yieldToEventLoop } from '../../base/runtime/time-slicing.ts';
import {
  ErrorReply,
  NoReply,
  nullArray,
  ok,
  oversizedReply,
  type Reply,
} from '../../redis/resp/reply.ts';
import type { CommandContext, QueuedCommand } from '../core/command.ts';
import { ReplyBudget } from '../core/reply-budget.ts';
import { KeysInFlight, orderingClassOf } from '../session/keys-in-flight.ts';
import type { WatchedKey } from '../session/session.ts';
import { watchedKeysChanged } from './key-versions.ts';

/** Number of commands that one EXEC starts before yielding to other clients. */
const commandsPerSlice = 1000;

/**
 * Starts all commands and returns their pending replies, or undefined if a watched key has changed.
 */
export function startSequentialExec(
  call: CommandContext,
  watched: readonly WatchedKey[],
  queue: readonly QueuedCommand[],
): MaybePromise<MaybePromise<Reply>[] | undefined> {
  const batch = { ...call, batched: true };
  return andThen(watchedKeysChanged(batch, watched), (hasChanged) =>
    hasChanged ? undefined : start(batch, queue),
  );
}

/**
 * Starts the commands with the same ordering rules as a pipeline. Replies that only await the disk
 * are returned unresolved, so that other clients need not wait for them.
 */
async function start(
  call: CommandContext,
  queue: readonly QueuedCommand[],
): Promise<MaybePromise<Reply>[]> {
  const { deps } = call;
  const { timers } = deps.system;
  const inFlight = deps.cluster.isMultiNode ? new KeysInFlight() : undefined;
  const replies: MaybePromise<Reply>[] = [];
  const budget = new ReplyBudget(call);
  let pending: PromiseLike<Reply>[] = [];
  for (const { entry, args } of queue) {
    if (replies.length > 0 && replies.length % commandsPerSlice === 0)
      await yieldToEventLoop(timers);
    if (budget.skips(entry)) continue;
    const overlaps = entry.overlaps(args);
    if (pending.length > 0 && (!overlaps || inFlight?.isSaturated === true)) {
      await Promise.all(pending);
      pending = [];
    }
    const keys = entry.keysOf(args);
    const route = orderingClassOf(entry, args, keys, deps.cluster, false);
    const barrier = overlaps ? inFlight?.barrierFor(route, keys) : undefined;
    // Wait here, so that nothing after the batch starts until all of its commands have started.
    if (barrier !== undefined) await barrier;
    const reply = andThen(entry.run(call, args), (result) =>
      budget.finish(budget.admitReplyOf(entry, result)),
    );
    if (overlaps && isPromise(reply)) {
      pending.push(reply);
      inFlight?.add(route, keys, reply, undefined);
      inFlight?.addWeight(route.path, args.length, reply);
    }
    replies.push(overlaps ? reply : await reply);
  }
  return replies;
}

/** Waits for the commands' replies and combines them into the reply to EXEC. */
export async function collectExecReply(
  batch: MaybePromise<MaybePromise<Reply>[] | undefined>,
): Promise<Reply> {
  const replies = await batch;
  if (replies === undefined) return nullArray;
  const results = await Promise.all(replies);
  if (results.includes(oversizedReply)) return oversizedReply;
  return findUncertain(results) ?? results.map((reply) => (reply instanceof NoReply ? ok : reply));
}

/** If the outcome of any write is uncertain, so is the outcome of the whole batch. */
function findUncertain(results: readonly Reply[]): ErrorReply | undefined {
  return results.find(
    (reply): reply is ErrorReply => reply instanceof ErrorReply && reply.code === 'uncertain',
  );
}
