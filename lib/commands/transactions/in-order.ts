/**
 * Runs the commands of an EXEC that cannot be atomic. Its writes are started together, so that they
 * share a commit.
 */
import { andThen, isPromise, type MaybePromise } from '../../base/later.ts';
import { yieldToEventLoop } from '../../base/runtime/in-turns.ts';
import {
  ErrorReply,
  NoReply,
  nullArray,
  ok,
  oversizedReply,
  type Reply,
} from '../../redis/resp/reply.ts';
import type { Call, QueuedCommand } from '../core/command.ts';
import { ReplyBudget } from '../core/reply-budget.ts';
import { KeysInFlight } from '../session/in-flight.ts';
import type { Watched } from '../session/session.ts';
import { haveChanged } from './versions.ts';

/** Number of commands that one EXEC starts before yielding to other clients. */
const commandsPerSlice = 1000;

/**
 * Starts all commands and returns their pending replies, or undefined if a watched key has changed.
 */
export function runBatch(
  call: Call,
  watched: readonly Watched[],
  queue: readonly QueuedCommand[],
): MaybePromise<MaybePromise<Reply>[] | undefined> {
  const batch = { ...call, batched: true };
  return andThen(haveChanged(batch, watched), (differs) =>
    differs ? undefined : start(batch, queue),
  );
}

/**
 * Starts the commands with the same ordering rules as a pipeline. Replies that only await the disk
 * are returned unresolved, so that other clients need not wait for them.
 */
async function start(call: Call, queue: readonly QueuedCommand[]): Promise<MaybePromise<Reply>[]> {
  const { ports } = call;
  const { timers } = ports.system;
  const inFlight = ports.cluster.severalMembers ? new KeysInFlight() : undefined;
  const replies: MaybePromise<Reply>[] = [];
  const budget = new ReplyBudget(call);
  let open: PromiseLike<Reply>[] = [];
  for (const { entry, args } of queue) {
    if (replies.length > 0 && replies.length % commandsPerSlice === 0)
      await yieldToEventLoop(timers);
    if (budget.skips(entry)) continue;
    const overlaps = entry.overlaps(args);
    if (open.length > 0 && (!overlaps || inFlight?.isCrowded === true)) {
      await Promise.all(open);
      open = [];
    }
    const way = { path: entry.pathOf(args), changes: ports.cluster.wayChanges() };
    const keys = entry.keysOf(args);
    const turn = overlaps ? inFlight?.turnOf(way, keys) : undefined;
    // Wait here, so that nothing after the batch starts until all of its commands have started.
    if (turn !== undefined) await turn;
    const reply = andThen(entry.run(call, args), (answer) =>
      budget.finish(budget.admitReplyOf(entry, answer)),
    );
    if (overlaps && isPromise(reply)) {
      open.push(reply);
      inFlight?.add(way, keys, reply, undefined);
      inFlight?.weigh(way.path, args.length, reply);
    }
    replies.push(overlaps ? reply : await reply);
  }
  return replies;
}

/** Waits for the commands' replies and combines them into the reply to EXEC. */
export async function answerOf(
  batch: MaybePromise<MaybePromise<Reply>[] | undefined>,
): Promise<Reply> {
  const replies = await batch;
  if (replies === undefined) return nullArray;
  const answers = await Promise.all(replies);
  if (answers.includes(oversizedReply)) return oversizedReply;
  return uncertainAmong(answers) ?? answers.map((reply) => (reply instanceof NoReply ? ok : reply));
}

/** If the outcome of any write is uncertain, so is the outcome of the whole batch. */
function uncertainAmong(answers: readonly Reply[]): ErrorReply | undefined {
  return answers.find(
    (reply): reply is ErrorReply => reply instanceof ErrorReply && reply.code === 'uncertain',
  );
}
