/**
 * Errors for commands whose keys must be updated atomically when no node can do so. The condition
 * is permanent if the keys have no common owner, and temporary if their common owners are down.
 */
import { RedisError } from '../../base/errors.ts';
import type { DatabaseKey } from '../../replication/transactions/unit.ts';
import type { Call, Handler, QueuedCommand } from '../core/command.ts';
import { isOfFirstRelease } from '../forwarding/first-release.ts';
import { argument } from '../protocol/arguments.ts';

const ownersDown = 'CLUSTERDOWN need 1 node that owns all keys, 0 reachable';
const tracked = 'ERR with DYN.CONTEXT TRACK on, this command must be sent to an owner of its keys';

export function noOwnerOfAll(what: 'command' | 'function' | 'script'): string {
  return `CROSSSLOT no node owns all keys of this ${what}: use the same {hash tag} in their names`;
}

/**
 * Throws the appropriate error. `text` is used if the keys have no common owner, or if some members
 * are too old to run transactions.
 */
export function refuseApart(
  { ports, session }: Call,
  keys: readonly DatabaseKey[],
  text: string,
): never {
  const names = keys.map(({ key }) => key);
  const isElsewhere = typeof ports.keyspace.units.nodeFor(session.db, names) === 'object';
  if (session.contexts !== undefined && isElsewhere) throw new RedisError(tracked);
  const areDown =
    ports.cluster.members.allSupport('units') && ports.keyspace.units.haveCommonOwner(keys);
  throw new RedisError(areDown ? ownersDown : text);
}

/**
 * Rejects the whole transaction if one of its commands would fail because all owners of its key are
 * down.
 */
export function refuseWithoutOwners(call: Call, queue: readonly QueuedCommand[]): void {
  for (const command of queue) {
    const keys = isOfFirstRelease(command) ? [] : command.entry.keysOf(command.args);
    if (lackOwners(call, keys)) throw new RedisError(ownersDown);
  }
}

/**
 * True if all owners of any of the keys are down. Always false if the ring does not support
 * transactions.
 */
export function lackOwners({ ports, session }: Call, keys: readonly Buffer[]): boolean {
  if (!ports.cluster.members.allSupport('units')) return false;
  return keys.some((key) => ports.keyspace.units.nodeFor(session.db, [key]) === 'several');
}

/** Creates a cross-shard fallback that always fails, for commands that cannot run key by key. */
export function refusingApart(
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  text: string,
): Handler {
  return (call, args) => {
    call.ports.cluster.members.requireAll('units', argument(args, 0).toString().toUpperCase());
    const { db } = call.session;
    const keys = keysOf(args).map((key) => ({ db, key }));
    return refuseApart(call, keys, text);
  };
}
