/**
 * WAIT numreplicas timeout: returns how many replicas, not counting the first, hold all writes of
 * this connection. It polls the owners until there are enough or the timeout expires, and blocks
 * only the calling connection.
 *
 * If more replicas are requested than exist, timeout 0 (forever) returns immediately, while any
 * other timeout runs to its end as in Redis. Also as in Redis, a connection that has written
 * nothing gets the full replica count of its database.
 *
 * WAITAOF counts only the copies that have been synced to disk, and syncs them itself. Its local copy
 * is the first of them, on whichever owner that is.
 */

import { RedisError } from '../../base/errors.ts';
import { Deferred } from '../../base/maybe-promise.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import { queryOtherMembers } from '../connection/ring-clients.ts';
import type { Command, CommandContext } from '../core/command.ts';
import type { CommandDeps } from '../core/deps.ts';
import { argument, parseClampedInteger, parseIntegerInRange } from '../protocol/arguments.ts';

/** Polling backs off exponentially, because an owner may be down for a long time. */
const initialPollMs = 25;
const backoffFactor = 1.125;
const maxPollMs = 1000;
const maxTimeoutMs = 2 ** 31 - 1;

/** Resolves with the number of copies of the connection's writes. */
type CopyCounter = () => Promise<number>;

async function countCopies(call: CommandContext, wanted: number): Promise<number> {
  const { session, coordinator } = call;
  const { n } = coordinator.quorum(session.db);
  await session.written?.poll(coordinator, wanted, n);
  return session.written?.minReplicaCount(n) ?? n;
}

function wait(call: CommandContext, args: readonly Buffer[]): Promise<Reply> {
  const { session, coordinator } = call;
  const wanted = parseClampedInteger(argument(args, 1)) + 1;
  const { n } = coordinator.quorum(session.db);
  const known = (): number => session.written?.minReplicaCount(n) ?? n;
  const goal = { wanted, timeoutMs: parseTimeout(argument(args, 2)) };
  return waitForCopies(
    call,
    goal,
    () => countCopies(call, wanted),
    () => Math.max(0, known() - 1),
  );
}

const syncLocally = ['waitaof', '1', '0', '0'].map((word) => Buffer.from(word));

/** Syncs this node's disk and those of the members that are up. Returns false if any of them fails. */
export async function syncAllMembers(deps: CommandDeps): Promise<boolean> {
  const [isSynced, answers] = await Promise.all([
    deps.disk.sync(),
    deps.cluster.isMultiNode ? queryOtherMembers(deps, syncLocally) : [],
  ]);
  return isSynced && answers.every(confirmsSync);
}

function confirmsSync([reply]: readonly Reply[]): boolean {
  return Array.isArray(reply) && reply[0] === 1;
}

/** Any member that does not confirm its sync is assumed to hold one of the copies. */
async function countSyncedCopies(call: CommandContext): Promise<number> {
  const { coordinator, deps, session } = call;
  const { n } = coordinator.quorum(session.db);
  const isAlone = session.isRemote || !deps.cluster.isMultiNode;
  const copies = isAlone ? 1 : await countCopies(call, n);
  const [isSynced, answers] = await Promise.all([
    deps.disk.sync(),
    isAlone ? [] : queryOtherMembers(deps, syncLocally),
  ]);
  const down = isAlone ? 0 : deps.cluster.ring().members.length - 1 - answers.length;
  const failed = answers.filter((answer) => !confirmsSync(answer)).length;
  return Math.max(0, Math.min(copies, n - down) - failed - (isSynced ? 0 : 1));
}

function waitaof(call: CommandContext, args: readonly Buffer[]): Promise<Reply> {
  const local = parseClampedInteger(argument(args, 1));
  if (local < 0 || local > 1)
    throw new RedisError('ERR value is out of range, value must between 0 and 1');
  const text = 'ERR value is out of range, must be positive';
  const replicas = parseIntegerInRange(argument(args, 2), 0, Number.MAX_SAFE_INTEGER, text);
  const wanted = replicas > 0 ? replicas + 1 : local;
  const goal = { wanted, timeoutMs: parseTimeout(argument(args, 3)) };
  let synced = 0;
  const count = async (): Promise<number> => {
    synced = await countSyncedCopies(call);
    return synced;
  };
  return waitForCopies(call, goal, count, () => [Math.min(synced, 1), Math.max(synced - 1, 0)]);
}

async function waitForCopies(
  { session, coordinator, deps, batched }: CommandContext,
  { wanted, timeoutMs }: { readonly wanted: number; readonly timeoutMs: number },
  count: CopyCounter,
  toReply: () => Reply,
): Promise<Reply> {
  const { timers } = deps.system;
  const isUnsatisfiable = wanted > coordinator.quorum(session.db).n;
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
      next.resolveWith(count);
      const copies = await next;
      if (isDone || Number(copies) >= wanted) break;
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
  return unblockError ?? toReply();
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

export const waitAofCommand: Command = {
  name: 'waitaof',
  arity: 4,
  flags: ['noscript', 'blocking'],
  group: 'generic',
  allowedFromPeers: true,
  since: '7.2.0',
  summary: 'Wait until the writes of this connection have been synced to disk on enough nodes',
  syntax: 'numlocal numreplicas timeout',
  handler: waitaof,
};
