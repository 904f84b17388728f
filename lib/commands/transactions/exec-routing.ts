/**
 * Routes an EXEC. Its commands are forwarded to a node that owns all their keys and run there as
 * one transaction. If there is no such node, they run sequentially without atomicity (sequential-exec.ts).
 */
import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
import { ErrorReply, NoReply, nullArray, ok, type Reply } from '../../redis/resp/reply.ts';
import type { PeerRef } from '../../replication/coordinator/common/coordinator.ts';
import type { Transaction } from '../../replication/transactions/transaction.ts';
import { combineLookupModes, type PointLookupMode } from '../../storage/replica/point-lookup.ts';
import type { CommandContext, QueuedCommand } from '../core/command.ts';
import { ReplyBudget } from '../core/reply-budget.ts';
import { forwardBatch, isForwardable, isNodeIndependent } from '../forwarding/forwarded-batch.ts';
import { recordWriteForWait } from '../keyspace/key-effects.ts';
import type { WatchedKey } from '../session/session.ts';
import {
  contextInTransaction,
  createTimeSlicedRunner,
  runInTransaction,
  withForkedContexts,
} from './atomic-handler.ts';
import { BlindWrites } from './blind-writes.ts';
import { anyKeyLacksLiveOwner, requireLiveOwners } from './cross-shard.ts';
import { watchedKeysChanged } from './key-versions.ts';
import { collectExecReply, startSequentialExec } from './sequential-exec.ts';

/**
 * `reroutesLeft` limits how often the batch may be rerouted to a new coordinator before it starts.
 */
export function routeExec(
  call: CommandContext,
  batch: Batch,
  reroutesLeft: number,
): MaybePromise<Reply> {
  const { session, deps } = call;
  const { db, watched, queue, used } = batch;
  const keys = watched.length === 0 ? used : [...watched.map(({ key }) => key), ...used];
  const node = deps.keyspace.transactions.nodeFor(db, keys);
  const reroute = reroutesLeft > 0 ? () => routeExec(call, batch, reroutesLeft - 1) : undefined;
  if (node === 'cross-shard') return execAcrossShards(call, watched, queue, keys);
  if (call.mustRunLocally || node === 'here') return execAtomically(call, batch, reroute);
  // Commands that refer to this node or connection cannot be forwarded.
  if (session.contexts === undefined && queue.every(isForwardable)) {
    return forwardAll(call, node, watched, queue);
  }
  if (deps.keyspace.transactions.mayRunHere(db, keys)) return execAtomically(call, batch, reroute);
  const maySplit = session.contexts === undefined && !changesSessionBeforeForwarding(queue);
  return maySplit && deps.cluster.members.allSupport('keyless-batches')
    ? forwardDataCommands(call, node, batch)
    : execAcrossShards(call, watched, queue, keys);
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
  peer: PeerRef,
  { watched, queue }: Batch,
): Promise<Reply> {
  const reply = await send(call, peer, watched, queue.filter(isNodeIndependent));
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

function forwardAll(
  call: CommandContext,
  peer: PeerRef,
  watched: readonly WatchedKey[],
  queue: readonly QueuedCommand[],
): MaybePromise<Reply> {
  const reply = send(call, peer, watched, queue);
  if (!call.diagnostics.isMonitored) return reply;
  return andThen(reply, (results) => {
    const hasRun = Array.isArray(results);
    if (hasRun)
      for (const { entry, args } of queue) call.diagnostics.feedMonitors(entry, call, args);
    return results;
  });
}

interface Batch {
  readonly db: number;
  readonly watched: readonly WatchedKey[];
  readonly queue: readonly QueuedCommand[];
  /** The keys of the queued commands. */
  readonly used: readonly Buffer[];
}

function lookUpOf({ entry }: QueuedCommand): PointLookupMode | undefined {
  return entry.row.looksUp;
}

/** Runs all commands as one transaction, unless a watched key has changed. */
function execAtomically(
  call: CommandContext,
  { db, watched, queue, used }: Batch,
  reroute: (() => MaybePromise<Reply>) | undefined,
): MaybePromise<Reply> {
  const { session, deps } = call;
  const { r, w, user } = session;
  const keys = used.map((key) => ({ db, key }));
  const withinTimeSlice = session.allowPartialExec
    ? createTimeSlicedRunner(deps.system, queue)
    : undefined;
  const looksUp = watched.length === 0 ? combineLookupModes(queue, lookUpOf) : undefined;
  const blindWrites = new BlindWrites(db, () => queue, watched);
  const { ignores: ignoresValue } = blindWrites;
  const needs = { keys: [...watched, ...keys], r, w, looksUp, ignoresValue, recipient: session };
  const run = (txn: Transaction): Reply => {
    session.db = db;
    session.user = user;
    return withForkedContexts(session, txn, () => {
      const inside = contextInTransaction(call, txn);
      if (txn.once(() => watchedKeysChanged(inside, watched))) return nullArray;
      const budget = new ReplyBudget(call);
      const runOne = (command: QueuedCommand): Reply => {
        txn.nextCommand();
        if (budget.skips(command.entry)) return null;
        const reply = runInTransaction(inside, command.entry, command.args);
        if (reply instanceof ErrorReply) blindWrites.onCommandFailed(command, reply);
        return reply instanceof NoReply ? ok : budget.admitReplyOf(command.entry, reply);
      };
      return budget.finish(withinTimeSlice?.(runOne) ?? queue.map(runOne));
    });
  };
  return deps.keyspace.transactions.run(needs, run, reroute);
}

/**
 * Runs the commands in order when no node can update all keys atomically. If one node coordinates
 * all keys, slot locks isolate the batch from other read-modify-writes. Otherwise other clients may
 * interleave, because holding locks while waiting for nodes that do the same could deadlock. Slots
 * are independent of the database, so keys watched in another database are locked too.
 */
function execAcrossShards(
  call: CommandContext,
  watched: readonly WatchedKey[],
  queue: readonly QueuedCommand[],
  keys: readonly Buffer[],
): MaybePromise<Reply> {
  const { session, coordinator } = call;
  const { db } = session;
  if (keys.length === 0) return collectExecReply(startSequentialExec(call, watched, queue));
  requireLiveOwners(call, queue);
  // Take no locks if a key has no live owner. It would be treated as local, and transactions in the
  // queue would then wait for the locked slots.
  if (anyKeyLacksLiveOwner(call, keys))
    return collectExecReply(startSequentialExec(call, watched, queue));
  const target = call.mustRunLocally ? 'here' : coordinator.coordinatorOf(db, keys);
  if (target === 'here') {
    const settled = { ...call, mustRunLocally: true };
    return collectExecReply(
      coordinator.exclusive(db, keys, (inside) =>
        startSequentialExec({ ...settled, coordinator: inside }, watched, queue),
      ),
    );
  }
  const travels = session.contexts === undefined && queue.every(isForwardable);
  return target === 'cross-shard' || !travels
    ? collectExecReply(startSequentialExec(call, watched, queue))
    : forwardAll(call, target, watched, queue);
}

function send(
  call: CommandContext,
  peer: PeerRef,
  watched: readonly WatchedKey[],
  queue: readonly QueuedCommand[],
): MaybePromise<Reply> {
  for (const { entry, args } of queue) {
    if (!entry.mayWrite) continue;
    for (const key of entry.keysOf(args)) recordWriteForWait(call, call.session.db, key);
  }
  return forwardBatch(call, peer, { watched, commands: queue.map(({ args }) => args) });
}
