/**
 * The commands of an EXEC that is no unit of work. Its writes are started in one go, so that they
 * share a commit.
 */
import { after, isLater, type Later } from '../../base/later.ts';
import { nextTurn } from '../../base/runtime/in-turns.ts';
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

/** Commands of one EXEC that are started in one go; then other clients have a turn. */
const commandsPerSlice = 1000;

/** Starts everything, unless something watched has changed (undefined). */
export function runBatch(
  call: Call,
  watched: readonly Watched[],
  queue: readonly QueuedCommand[],
): Later<Later<Reply>[] | undefined> {
  const batch = { ...call, batched: true };
  return after(haveChanged(batch, watched), (differs) =>
    differs ? undefined : start(batch, queue),
  );
}

/**
 * What only waits for the disk is handed on, so that others need not wait for it. A command waits
 * for those before it where it would on a connection of its own.
 */
async function start(call: Call, queue: readonly QueuedCommand[]): Promise<Later<Reply>[]> {
  const { ports } = call;
  const { timers } = ports.system;
  const inFlight = ports.cluster.severalMembers ? new KeysInFlight() : undefined;
  const replies: Later<Reply>[] = [];
  const budget = new ReplyBudget(call);
  let open: PromiseLike<Reply>[] = [];
  for (const { entry, args } of queue) {
    if (replies.length > 0 && replies.length % commandsPerSlice === 0) await nextTurn(timers);
    if (budget.skips(entry)) continue;
    const overlaps = entry.overlaps(args);
    if (open.length > 0 && (!overlaps || inFlight?.isCrowded === true)) {
      await Promise.all(open);
      open = [];
    }
    const way = { path: entry.pathOf(args), changes: ports.cluster.wayChanges() };
    const keys = entry.keysOf(args);
    const turn = overlaps ? inFlight?.turnOf(way, keys) : undefined;
    // Waited for here: what comes after the batch begins once all of it has.
    if (turn !== undefined) await turn;
    const reply = after(entry.run(call, args), (answer) =>
      budget.finish(budget.admitReplyOf(entry, answer)),
    );
    if (overlaps && isLater(reply)) {
      open.push(reply);
      inFlight?.add(way, keys, reply, undefined);
      inFlight?.weigh(way.path, args.length, reply);
    }
    replies.push(overlaps ? reply : await reply);
  }
  return replies;
}

/** The reply to EXEC. */
export async function answerOf(batch: Later<Later<Reply>[] | undefined>): Promise<Reply> {
  const replies = await batch;
  if (replies === undefined) return nullArray;
  const answers = await Promise.all(replies);
  if (answers.includes(oversizedReply)) return oversizedReply;
  return uncertainAmong(answers) ?? answers.map((reply) => (reply instanceof NoReply ? ok : reply));
}

/** A write whose outcome is unknown makes that of the whole batch unknown. */
function uncertainAmong(answers: readonly Reply[]): ErrorReply | undefined {
  return answers.find(
    (reply): reply is ErrorReply => reply instanceof ErrorReply && reply.code === 'uncertain',
  );
}
