/**
 * MULTI, EXEC, DISCARD, WATCH and UNWATCH. The dispatcher queues the commands, and EXEC runs them
 * as one batch (exec.ts). WATCH records each key's version. EXEC reads the versions again inside
 * the transaction and aborts if any has changed.
 */

import { assert } from '../../base/assert.ts';
import { ownedCopy } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { ErrorReply, ok, type Reply } from '../../redis/resp/reply.ts';
import { databaseKeyId } from '../../replication/transactions/transaction.ts';
import { logAclDenial } from '../acl/denials.ts';
import { checkExecPermissions, execDenialMessage } from '../acl/permissions.ts';
import type { Command, CommandContext, QueuedCommand } from '../core/command.ts';
import { isExecutable } from '../core/command.ts';
import { readEach } from '../keyspace/fan-out.ts';
import { transactionPolicy } from '../keyspace/sloppy-commands.ts';
import { execAbortError } from '../protocol/errors.ts';
import { withMessagesDeferred } from '../pubsub/subscription-state.ts';
import type { Session } from '../session/session.ts';
import { runExec } from './exec.ts';
import { currentKeyVersion } from './key-versions.ts';

/** Maximum number of keys that one connection may watch. */
export const maxWatchedKeys = 10_000;

function multi({ session }: CommandContext): Reply {
  if (session.queue !== undefined) throw new RedisError('ERR MULTI calls can not be nested');
  session.queue = [];
  return ok;
}

function discard({ session }: CommandContext): Reply {
  if (session.queue === undefined) throw new RedisError('ERR DISCARD without MULTI');
  resetMultiState(session);
  return ok;
}

/** Discards the MULTI queue and unwatches all keys. */
export function resetMultiState(session: Session): void {
  session.queue = undefined;
  session.queueFailed = false;
  session.queuedBytes = 0;
  // Map.clear() allocates a new table even if the map is empty.
  if (session.watched.size > 0) session.watched.clear();
  session.watchFailed = false;
}

function watch(call: CommandContext, args: readonly Buffer[]): MaybePromise<Reply> {
  const { session } = call;
  const { db } = session;
  if (session.queue !== undefined) throw new RedisError('ERR WATCH inside MULTI is not allowed');
  const keys = args.slice(1).filter((key) => !session.watched.has(databaseKeyId(db, key)));
  if (keys.length === 0) return ok;
  if (session.watched.size + keys.length > maxWatchedKeys) {
    throw new RedisError(
      `ERR a connection may watch at most ${maxWatchedKeys} keys; use UNWATCH to release them`,
    );
  }
  const owned = keys.map(ownedCopy);
  const { watchFailed } = session;
  session.watchFailed = true;
  return andThen(
    readEach(call, owned, (key) => currentKeyVersion(call, db, key)),
    (versions) => {
      session.watchFailed = watchFailed;
      for (const [index, key] of owned.entries()) {
        session.watched.set(databaseKeyId(db, key), { db, key, version: versions[index] ?? '' });
      }
      return ok;
    },
  );
}

function unwatch({ session }: CommandContext): Reply {
  session.watched.clear();
  session.watchFailed = false;
  return ok;
}

function exec(execCall: CommandContext): MaybePromise<Reply> {
  const { session } = execCall;
  const { queue, queueFailed, watchFailed } = session;
  if (queue === undefined) throw new RedisError('ERR EXEC without MULTI');
  const watched = session.watched.size === 0 ? [] : [...session.watched.values()];
  execCall.deps.health.announceWork(queue.length, session.queuedBytes);
  resetMultiState(session);
  if (queueFailed) throw new RedisError(execAbortError);
  assert(queue.every(isExecutable), 'queued commands must come from a command index');
  // A transaction with a condition needs a quorum, even if its client ignored the error from WATCH.
  const mayBeSloppy = execCall.deps.cluster.isMultiNode && watched.length === 0 && !watchFailed;
  const call = mayBeSloppy
    ? { ...execCall, policy: transactionPolicy(execCall.coordinator, session, queue) }
    : execCall;
  const run = (allowed: readonly QueuedCommand[]): MaybePromise<Reply> => {
    if (!allowed.some(changesSubscriptions)) return runExec(call, watched, allowed);
    return withMessagesDeferred(call, () => runExec(call, watched, allowed));
  };
  const skipsAclCheck = session.user?.restrictions === undefined;
  return skipsAclCheck ? run(queue) : runAllowed(call, queue, run);
}

function changesSubscriptions({ entry }: QueuedCommand): boolean {
  return entry.notInScripts && entry.row.group === 'pubsub';
}

/**
 * Rechecks the ACL rules, which may have changed since the commands were queued. A denied command
 * gets an error at its position in the reply.
 */
function runAllowed(
  call: CommandContext,
  queue: readonly QueuedCommand[],
  run: (allowed: readonly QueuedCommand[]) => MaybePromise<Reply>,
): MaybePromise<Reply> {
  const denials = checkExecPermissions(call, queue);
  const errors = queue.map(({ entry }, at) => {
    const denial = denials[at];
    if (denial === undefined) return undefined;
    logAclDenial(call, entry, denial, 'multi');
    return new ErrorReply(execDenialMessage(denial));
  });
  return andThen(run(queue.filter((_, at) => errors[at] === undefined)), (reply) => {
    if (!Array.isArray(reply)) return reply;
    const replies: IterableIterator<Reply> = reply.values();
    return errors.map((error) => error ?? replies.next().value ?? null);
  });
}

export const transactionCommands: readonly Command[] = [
  {
    name: 'multi',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    overlaps: 'after-execution',
    group: 'transactions',
    since: '1.2.0',
    summary: 'Mark the start of a transaction block',
    syntax: '',
    handler: multi,
  },
  {
    name: 'exec',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'skip_slowlog'],
    overlaps: 'after-execution',
    group: 'transactions',
    since: '1.2.0',
    summary: 'Execute all commands issued after MULTI',
    syntax: '',
    handler: exec,
  },
  {
    name: 'discard',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    group: 'transactions',
    since: '2.0.0',
    summary: 'Discard all commands issued after MULTI',
    syntax: '',
    handler: discard,
  },
  {
    name: 'watch',
    arity: -2,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    keys: { first: 1, last: -1, step: 1 },
    group: 'transactions',
    since: '2.2.0',
    summary: 'Watch the given keys to determine execution of the MULTI/EXEC block',
    syntax: 'key [key ...]',
    handler: watch,
  },
  {
    name: 'unwatch',
    arity: 1,
    flags: ['noscript', 'loading', 'stale', 'fast', 'allow_busy'],
    group: 'transactions',
    since: '2.2.0',
    summary: 'Forget about all watched keys',
    syntax: '',
    handler: unwatch,
  },
];
