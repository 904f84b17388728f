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
import { Deferred } from '../../base/maybe-promise.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { Command, CommandContext } from '../core/command.ts';
import { argument, parseClampedInteger } from '../protocol/arguments.ts';

/** Polling backs off exponentially, because an owner may be down for a long time. */
const initialPollMs = 25;
const backoffFactor = 1.125;
const maxPollMs = 1000;
const maxTimeoutMs = 2 ** 31 - 1;

async function wait(call: CommandContext, args: readonly Buffer[]): Promise<Reply> {
  const required = parseClampedInteger(argument(args, 1));
  const timeoutMs = parseTimeout(argument(args, 2));
  const { session, coordinator, deps, batched } = call;
  const { timers } = deps.system;
  const membersCount = coordinator.quorum(session.db).n;
  const replicasCount = () =>
    Math.max(0, (session.written?.minReplicaCount(membersCount) ?? membersCount) - 1);

  const poll = () => session.written?.poll(coordinator, required + 1, membersCount);

  const isUnsatisfiable = required >= membersCount;
  let isDone = batched || (timeoutMs === 0 && isUnsatisfiable);
  let unblockError: ErrorReply | undefined;
  let next = new Deferred<unknown>();
  const end = (reply?: Reply) => {
    if (reply instanceof ErrorReply) unblockError = reply;
    isDone = true;
    next.resolve(undefined);
  };
  session.wait = { on: 'members', end };
  const removeListener = session.onDisconnect(end);
  const deadline = isDone || timeoutMs === 0 ? undefined : timers.after(timeoutMs, end);
  try {
    for (let pollMs = initialPollMs; ; pollMs = Math.min(pollMs * backoffFactor, maxPollMs)) {
      next = new Deferred();
      next.resolveWith(poll);
      await next;
      if (isDone || replicasCount() >= required) break;
      // A client that has half-closed its connection gets a reply only if the wait has a timeout.
      if (!session.mayBlock && timeoutMs === 0) return session.closeWithoutReply();
      next = new Deferred();
      const pollTimer = isUnsatisfiable
        ? undefined
        : timers.after(pollMs, () => next.resolve(undefined));
      await next;
      pollTimer?.cancel();
    }
  } finally {
    session.wait = undefined;
    deadline?.cancel();
    removeListener();
  }
  return unblockError ?? replicasCount();
}

function parseTimeout(text: Buffer): number {
  const notATimeout = 'ERR timeout is not an integer or out of range';
  const timeoutMs = parseClampedInteger(text, notATimeout);
  if (timeoutMs < 0) throw new RedisError('ERR timeout is negative');
  return Math.min(timeoutMs, maxTimeoutMs);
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
