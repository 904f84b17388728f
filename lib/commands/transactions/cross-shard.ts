/** Errors for commands whose keys must be updated atomically while too many owners are down. */

import { RedisError } from '../../base/errors.ts';
import type { DatabaseKey } from '../../replication/transactions/transaction.ts';
import type { CommandContext, Handler, QueuedCommand } from '../core/command.ts';
import { commandPolicy } from '../keyspace/sloppy-commands.ts';

const ownersDownError = 'CLUSTERDOWN need 1 node that owns all keys, 0 reachable';
const noQuorumError = 'CLUSTERDOWN too few owners of a key in this transaction are reachable';
const contextTrackingError =
  'ERR with DYN.CONTEXT TRACK on, this command must be sent to an owner of its keys';

/** The commands that can operate on strings without a transaction on an owner. */
const standaloneCommands: ReadonlySet<string> = new Set(
  [
    'get set setnx setex psetex getset getdel getex mget mset msetnx incr decr incrby decrby',
    'incrbyfloat append strlen getrange substr setrange lcs setbit getbit bitcount bitpos',
    'del unlink exists touch type expire pexpire expireat pexpireat ttl pttl expiretime',
    'pexpiretime persist rename renamenx copy move object memory dyn.get dyn.put dyn.del',
    'dyn.explain',
  ].flatMap((names) => names.split(' ')),
);

/** Throws the error that says why no node can run the command. */
export function throwCrossShardError(
  { deps, session }: CommandContext,
  keys: readonly DatabaseKey[],
): never {
  const names = keys.map(({ key }) => key);
  const isRemote = typeof deps.keyspace.transactions.nodeFor(session.db, names) === 'object';
  if (session.contexts !== undefined && isRemote) throw new RedisError(contextTrackingError);
  const { transactions } = deps.keyspace;
  throw new RedisError(transactions.haveCommonOwner(keys) ? ownersDownError : noQuorumError);
}

/**
 * Called when no node can run a transaction. Throws unless its commands may run key by key, which
 * they do for availability outside strict mode.
 */
export function requireAtomicityWaiver(call: CommandContext, isWatching = false): void {
  if (isWatching || isStrictCall(call)) throw new RedisError(noQuorumError);
}

export function isStrictCall({ coordinator, policy, session }: CommandContext): boolean {
  return policy.strict ?? coordinator.quorum(session.db).strict;
}

/** Disables a command's non-atomic fallback on fenced connections (rule: split transactions). */
export function unlessFenced(handler: Handler): Handler {
  return (call, args) => {
    if (usesFencing(call)) throw new RedisError(noQuorumError);
    return handler(call, args);
  };
}

/** True if the connection's requests are fenced whenever their keys have a majority. */
function usesFencing({ coordinator, session }: CommandContext): boolean {
  if (session.contexts !== undefined) return false;
  return coordinator.multiKey?.areFenced(session.db, [], session) === true;
}

/**
 * Rejects the whole transaction if one of its commands must stay atomic with the others, or would fail
 * because owners of its key are down (rule: split transactions).
 */
export function requireSeparable(call: CommandContext, queue: readonly QueuedCommand[]): void {
  for (const command of queue) {
    const [name = ''] = command.entry.fullName.split('|');
    const keys = standaloneCommands.has(name) ? [] : command.entry.keysOf(command.args);
    if (anyKeyLacksLiveOwner(call, keys)) throw new RedisError(ownersDownError);
    if (lacksWriteQuorum(call, command)) throw new RedisError(noQuorumError);
  }
  if (usesFencing(call) && queue.some((command) => needsQuorum(call, command)))
    throw new RedisError(noQuorumError);
}

function needsQuorum(
  { coordinator, session }: CommandContext,
  { entry, args }: QueuedCommand,
): boolean {
  const usesData = entry.mayWrite || entry.isScript || entry.keysOf(args).length > 0;
  if (!usesData || entry.pathOf(args) === 'overwrite') return false;
  return commandPolicy(coordinator, session, entry, args).sloppy === 'nowhere';
}

function lacksWriteQuorum(call: CommandContext, command: QueuedCommand): boolean {
  const { deps, session } = call;
  const { entry, args } = command;
  if (!entry.mayWrite || !needsQuorum(call, command)) return false;
  return !deps.keyspace.transactions.haveQuorums(session.db, entry.keysOf(args), session);
}

/** True if all owners of any of the keys are down, and no fallback may replace them. */
function anyKeyLacksLiveOwner(
  { deps, policy, session }: CommandContext,
  keys: readonly Buffer[],
): boolean {
  return keys.some(
    (key) => deps.keyspace.transactions.nodeFor(session.db, [key], policy) === 'cross-shard',
  );
}

/** Creates a cross-shard fallback that always fails, for commands that cannot run key by key. */
export function createCrossShardRejection(
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
): Handler {
  return (call, args) => {
    const { db } = call.session;
    const keys = keysOf(args).map((key) => ({ db, key }));
    return throwCrossShardError(call, keys);
  };
}
