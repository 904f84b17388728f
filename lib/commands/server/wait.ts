/**
 * WAIT numreplicas timeout: how many members beyond the first hold every write of this connection,
 * asked again until there are enough or the time is up. Only its own connection waits.
 *
 * If it asks for more members than exist, WAIT with timeout 0 ("for ever") answers at once; with a
 * timeout it waits that long, as in Redis. A connection that has written nothing is answered the
 * number of replicas that a write of its database has, as Redis does.
 */
import { RedisError } from '../../base/errors.ts';
import { Deferred } from '../../base/later.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { Call, Command } from '../core/command.ts';
import { argument, clampedInteger } from '../protocol/arguments.ts';

/** The pauses before the members are asked again grow, since an owner may be away for long. */
const firstStepMs = 25;
const stepGrowth = 1.125;
const stepMsMax = 1000;
const timeoutMsMax = 2 ** 31 - 1;

async function wait(call: Call, args: readonly Buffer[]): Promise<Reply> {
  const wanted = clampedInteger(argument(args, 1));
  const timeoutMs = timeoutOf(argument(args, 2));
  const { session, coordinator, ports, batched } = call;
  const { timers } = ports.system;
  const membersCount = coordinator.quorum(session.db).n;
  const replicasCount = () =>
    Math.max(0, (session.written?.fewestHolders(membersCount) ?? membersCount) - 1);

  const ask = () => session.written?.ask(coordinator, wanted + 1, membersCount);

  const isHopeless = wanted >= membersCount;
  let isOver = batched || (timeoutMs === 0 && isHopeless);
  let refusal: ErrorReply | undefined;
  let next = new Deferred<unknown>();
  const end = (reply?: Reply) => {
    if (reply instanceof ErrorReply) refusal = reply;
    isOver = true;
    next.settle(undefined);
  };
  session.wait = { on: 'members', end };
  const stays = session.onLeave(end);
  const deadline = isOver || timeoutMs === 0 ? undefined : timers.after(timeoutMs, end);
  try {
    for (let stepMs = firstStepMs; ; stepMs = Math.min(stepMs * stepGrowth, stepMsMax)) {
      next = new Deferred();
      next.follow(ask);
      await next;
      if (isOver || replicasCount() >= wanted) break;
      // A client that has closed its side gets the answer, if that is sure to come.
      if (!session.mayWait && timeoutMs === 0) return session.giveUp();
      next = new Deferred();
      const step = isHopeless ? undefined : timers.after(stepMs, () => next.settle(undefined));
      await next;
      step?.cancel();
    }
  } finally {
    session.wait = undefined;
    deadline?.cancel();
    stays();
  }
  return refusal ?? replicasCount();
}

function timeoutOf(text: Buffer): number {
  const notATimeout = 'ERR timeout is not an integer or out of range';
  const timeoutMs = clampedInteger(text, notATimeout);
  if (timeoutMs < 0) throw new RedisError('ERR timeout is negative');
  return Math.min(timeoutMs, timeoutMsMax);
}

export const waitCommand: Command = {
  name: 'wait',
  arity: 3,
  flags: ['noscript'],
  group: 'generic',
  since: '3.0.0',
  summary: 'Wait until the writes of this connection are held by so many further members',
  syntax: 'numreplicas timeout',
  handler: wait,
};
