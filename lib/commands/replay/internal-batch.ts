/** Runs commands of an import as one transaction, so that they share a lock, a read and a commit. */

import { assert } from '../../base/assert.ts';
import { ErrorReply, type Reply } from '../../redis/resp/reply.ts';
import type { CommandContext, QueuedCommand } from '../core/command.ts';
import { RemoteBatch } from '../forwarding/forwarded-batch.ts';
import { toErrorReply } from '../protocol/errors.ts';
import { runBatch } from '../transactions/exec.ts';
import { withNewSession } from './internal-context.ts';
import type { Args } from './replay-table.ts';

/**
 * Limits of one batch. The byte limit is low because a RESTORE payload can hold nearly one element
 * per byte, and each element may become a record.
 */
export const maxBatchCommands = 64;
export const maxBatchBytes = 16 * 1024;

/**
 * Commands of one group can share a batch: their keys have the same coordinator and owners. Returns
 * undefined if no node can run a transaction on these keys.
 */
export function batchGroupOf(
  { coordinator, deps }: CommandContext,
  db: number,
  keys: Args,
): string | undefined {
  const node = deps.keyspace.transactions.nodeFor(db, keys);
  if (node === 'cross-shard') return undefined;
  const executor = node === 'here' ? node : node.peer;
  const [first] = keys;
  if (first === undefined || deps.cluster.members.active.length <= coordinator.quorum(db).n)
    return executor;
  return `${executor} ${coordinator.owners(db, first).toSorted()}`;
}

/** Returns an array with each command's reply, or an error if the transaction as a whole failed. */
export async function runInternalBatch(
  parent: CommandContext,
  db: number,
  commands: readonly Args[],
): Promise<Reply> {
  const call = withNewSession(parent, db);
  const queue = commands.map((args) => lookUp(call, args));
  if (call.deps.memory.isActive) await awaitRoom(call, queue);
  for (const command of queue) {
    const refusal = noRoomError(call, command);
    if (refusal !== undefined) return refusal;
  }
  const remote = new RemoteBatch(
    call,
    () => ({ watched: [], commands, isCounted: true }),
    (replies) => replies,
  );
  call.session.isCountedByOrigin = true;
  try {
    return await runBatch(call, { watched: [], queue, remote });
  } catch (error) {
    return toErrorReply(error);
  }
}

/** Runs one command outside a transaction. */
export async function runInternal(parent: CommandContext, db: number, args: Args): Promise<Reply> {
  const call = withNewSession(parent, db);
  const command = lookUp(call, args);
  if (call.deps.memory.isActive) await awaitRoom(call, [command]);
  return noRoomError(call, command) ?? command.entry.run(call, args);
}

function lookUp({ commands }: CommandContext, args: Args): QueuedCommand {
  const entry = commands.find(args);
  assert(entry !== undefined, 'an internal command must be in the command table');
  return { entry, args };
}

/** Like a client's writes, those of a load must not outrun eviction. */
async function awaitRoom({ deps }: CommandContext, queue: readonly QueuedCommand[]): Promise<void> {
  const keys = queue.flatMap(({ entry, args }) => (entry.addsData ? entry.keysOf(args) : []));
  if (keys.length > 0) await deps.memory.hasRoom(keys);
}

function noRoomError(
  { deps, session }: CommandContext,
  { entry, args }: QueuedCommand,
): ErrorReply | undefined {
  const text = entry.writes ? deps.health.noRoomError(entry, args, session.db) : undefined;
  return text === undefined ? undefined : new ErrorReply(text);
}
