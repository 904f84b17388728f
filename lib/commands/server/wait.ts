/**
 * WAIT numreplicas timeout: returns how many replicas, not counting the first, hold all writes of
 * this connection. It polls the owners until there are enough or the timeout expires, and blocks
 * only the calling connection.
 *
 * If more replicas are requested than exist, timeout 0 (forever) returns immediately, while any
 * other timeout runs to its end as in Redis. Also as in Redis, a connection that has written
 * nothing gets the full replica count of its database.
 */
import { RedisError } from '../../base/errors.ts';
import { Deferred } from '../../base/later.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { Call, Command } from '../core/command.ts';
import { argument, clampedInteger } from '../protocol/arguments.ts';

/** Polling backs off exponentially, because an owner may be down for a long time. */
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
    next.resolve(undefined);
  };
  session.wait = { on: 'members', end };
  const stays = session.onLeave(end);
  const deadline = isOver || timeoutMs === 0 ? undefined : timers.after(timeoutMs, end);
  try {
    for (let stepMs = firstStepMs; ; stepMs = Math.min(stepMs * stepGrowth, stepMsMax)) {
      next = new Deferred();
      next.resolveWith(ask);
      await next;
      if (isOver || replicasCount() >= wanted) break;
      // A client that has half-closed its connection gets a reply only if the wait has a timeout.
      if (!session.mayWait && timeoutMs === 0) return session.giveUp();
      next = new Deferred();
      const step = isHopeless ? undefined : timers.after(stepMs, () => next.resolve(undefined));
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
  summary:
    'Wait until the writes of this connection have reached the given number of ' +
    'additional replicas',
  syntax: 'numreplicas timeout',
  handler: wait,
};
