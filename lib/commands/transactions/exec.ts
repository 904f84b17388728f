/**
 * Runs the commands of an EXEC as one transaction. If no node can, they are refused, or run
 * sequentially where `requireAtomicityWaiver` allows it (sequential-exec.ts).
 */

import { appendItem } from '../../base/arrays.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import { ErrorReply, NoReply, nullArray, ok, type Reply } from '../../redis/resp/reply.ts';
import type {
  DatabaseKey,
  TransactionOptions,
} from '../../replication/transactions/transaction.ts';
import { combineLookupModes, type PointLookupMode } from '../../storage/replica/point-lookup.ts';
import type { CommandContext, QueuedCommand } from '../core/command.ts';
import { ReplyBudget } from '../core/reply-budget.ts';
import type { Batch } from '../forwarding/forwarded-batch.ts';
import { isForwardable, isNodeIndependent, RemoteBatch } from '../forwarding/forwarded-batch.ts';
import type { WatchedKey } from '../session/session.ts';
import {
  contextInTransaction,
  createTimeSlicedRunner,
  runInTransaction,
  submitTransaction,
  withForkedContexts,
} from './atomic-handler.ts';
import { BlindWrites } from './blind-writes.ts';
import { requireAtomicityWaiver, requireSeparable } from './cross-shard.ts';
import { isSingleKeyCommand, planCommand } from './key-operations.ts';
import { watchedKeysChanged } from './key-versions.ts';
import { collectExecReply, startSequentialExec } from './sequential-exec.ts';

export interface ExecBatch
  extends Pick<
    TransactionOptions<Reply>,
    'deadlineMs' | 'encodeResult' | 'otherwise' | 'remote' | 'traits'
  > {
  readonly watched: readonly WatchedKey[];
  readonly queue: readonly QueuedCommand[];
  /** If true, only as many commands run as fit into one time slice. */
  readonly mayStop?: boolean | undefined;
}

export function runExec(
  call: CommandContext,
  watched: readonly WatchedKey[],
  queue: readonly QueuedCommand[],
): MaybePromise<Reply> {
  const { session, deps } = call;
  const otherwise = (): MaybePromise<Reply> => {
    const maySplit = session.contexts === undefined && !changesSessionBeforeForwarding(queue);
    const keys = keysOf(session.db, watched, queue).map(({ key }) => key);
    if (maySplit && deps.keyspace.transactions.nodeFor(session.db, keys) !== 'cross-shard')
      return forwardDataCommands(call, watched, queue);
    requireAtomicityWaiver(call, watched.length > 0);
    requireSeparable(call, queue);
    return collectExecReply(startSequentialExec(call, watched, queue));
  };
  // Commands that refer to this node or connection cannot be forwarded.
  const mayForward = session.contexts === undefined && queue.every(isForwardable);
  const remote = mayForward ? remoteExec(call, watched, queue) : undefined;
  return runBatch(call, { watched, queue, remote, otherwise });
}

function remoteExec(
  call: CommandContext,
  watched: readonly WatchedKey[],
  queue: readonly QueuedCommand[],
): RemoteBatch<Reply> {
  const feedMonitors = (reply: Reply): Reply => {
    if (call.diagnostics.isMonitored && Array.isArray(reply))
      for (const { entry, args } of queue) call.diagnostics.feedMonitors(entry, call, args);
    return reply;
  };
  const batch = (): Batch => ({ watched, commands: queue.map(({ args }) => args) });
  return new RemoteBatch(call, batch, feedMonitors);
}

function keysOf(
  db: number,
  watched: readonly WatchedKey[],
  queue: readonly QueuedCommand[],
): readonly DatabaseKey[] {
  let keys: DatabaseKey[] = [...watched];
  for (const { entry, args } of queue) {
    for (const key of entry.keysOf(args)) keys = appendItem(keys, { db, key });
  }
  return keys;
}

/** Commands that change the user or the client tracking state for later commands. */
const sessionCommands = new Set(['auth', 'hello', 'client|tracking', 'client|caching']);

/** True if a local session command must take effect before a command that would be forwarded. */
function changesSessionBeforeForwarding(queue: readonly QueuedCommand[]): boolean {
  const at = queue.findIndex(({ entry }) => sessionCommands.has(entry.fullName));
  return at >= 0 && queue.slice(at).some(isNodeIndependent);
}

/**
 * Forwards the data commands to the peer, then runs the node- and connection-specific commands
 * locally.
 */
async function forwardDataCommands(
  call: CommandContext,
  watched: readonly WatchedKey[],
  queue: readonly QueuedCommand[],
): Promise<Reply> {
  const data = queue.filter(isNodeIndependent);
  const batch = (): Batch => ({ watched, commands: data.map(({ args }) => args) });
  const remote = new RemoteBatch(call, batch, (replies) => replies);
  const reply = await runBatch(call, { watched, queue: data, remote });
  if (!Array.isArray(reply)) return reply;
  const peerReplies: IterableIterator<Reply> = reply.values();
  const localCall = { ...call, batched: true };
  const replies: Reply[] = [];
  for (const command of queue) {
    const { entry, args } = command;
    const result = isNodeIndependent(command)
      ? (peerReplies.next().value ?? null)
      : await entry.run(localCall, args);
    if (entry.fullName === 'select') await entry.runUncounted(localCall, args);
    if (call.diagnostics.isMonitored && isNodeIndependent(command))
      call.diagnostics.feedMonitors(entry, call, args);
    replies.push(result instanceof NoReply ? ok : result);
  }
  return replies;
}

function lookUpOf({ entry }: QueuedCommand): PointLookupMode | undefined {
  return entry.row.looksUp;
}

function isReadOnly({ entry }: QueuedCommand): boolean {
  return !entry.mayReplicate;
}

/** Runs all commands as one transaction, unless a watched key has changed. */
export function runBatch(call: CommandContext, batch: ExecBatch): MaybePromise<Reply> {
  const { watched, queue } = batch;
  const { session, deps } = call;
  const { db, r, w, user } = session;
  const withinTimeSlice = batch.mayStop ? createTimeSlicedRunner(deps.system, queue) : undefined;
  const blindWrites = new BlindWrites(db, () => queue, watched);
  const options: TransactionOptions<Reply> = {
    keys: keysOf(db, watched, queue),
    r,
    w,
    looksUp: watched.length === 0 ? combineLookupModes(queue, lookUpOf) : undefined,
    ignoresValue: blindWrites.ignores,
    recipient: session,
    isReadOnly: queue.every(isReadOnly),
    traits: batch.traits,
    remote: batch.remote,
    target: undefined,
    otherwise: batch.otherwise,
    deadlineMs: batch.deadlineMs,
    encodeResult: batch.encodeResult,
  };
  return submitTransaction(call, options, (txn) => {
    session.db = db;
    session.user = user;
    return withForkedContexts(session, txn, () => {
      const inside = contextInTransaction(call, txn);
      if (watched.length > 0 && txn.once(() => watchedKeysChanged(inside, watched)))
        return nullArray;
      const budget = new ReplyBudget(call);
      let areIndependent: boolean | undefined;
      const runOne = (command: QueuedCommand): Reply => {
        txn.nextCommand();
        if (txn.awaitsFirstResults) {
          areIndependent ??= queue.every(isSingleKeyCommand);
          if (areIndependent && planCommand(inside, command)) return null;
        }
        if (budget.skips(command.entry)) return null;
        const reply = runInTransaction(inside, command.entry, command.args);
        if (reply instanceof ErrorReply) blindWrites.onCommandFailed(command, reply);
        return reply instanceof NoReply ? ok : budget.admitReplyOf(command.entry, reply);
      };
      return budget.finish(withinTimeSlice?.(runOne) ?? queue.map(runOne));
    });
  });
}
