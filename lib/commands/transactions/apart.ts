/**
 * What a command is told whose keys have to change together, where no node can do that: for good,
 * if none owns all of them, or as long as those that do are down.
 */
import { RedisError } from '../../base/errors.ts';
import type { Key } from '../../replication/transactions/unit.ts';
import type { Call, Handler, QueuedCommand } from '../core/command.ts';
import { isOfFirstRelease } from '../forwarding/first-release.ts';
import { argument } from '../protocol/arguments.ts';

const ownersDown = 'CLUSTERDOWN need 1 node that owns all keys, 0 reachable';
const tracked = 'ERR a connection that tracks contexts can run this only at an owner of its keys';

export function noOwnerOfAll(what: 'command' | 'function' | 'script'): string {
  return `CROSSSLOT no node owns all keys of this ${what}: give them one {hash tag} in their names`;
}

/** `text`: the error where no node owns all the keys, or members are too old to tell. */
export function refuseApart({ ports, session }: Call, keys: readonly Key[], text: string): never {
  const names = keys.map(({ key }) => key);
  const isElsewhere = typeof ports.keyspace.units.nodeFor(session.db, names) === 'object';
  if (session.contexts !== undefined && isElsewhere) throw new RedisError(tracked);
  const areDown =
    ports.cluster.members.allCan('units') && ports.keyspace.units.haveCommonOwner(keys);
  throw new RedisError(areDown ? ownersDown : text);
}

/** Refuses a transaction of which a command would be, because no owner of its key is there. */
export function refuseWithoutOwners(call: Call, queue: readonly QueuedCommand[]): void {
  for (const command of queue) {
    const keys = isOfFirstRelease(command) ? [] : command.entry.keysOf(command.args);
    if (lackOwners(call, keys)) throw new RedisError(ownersDown);
  }
}

/** Whether all owners of one of these keys are down, in a ring that runs units of work. */
export function lackOwners({ ports, session }: Call, keys: readonly Buffer[]): boolean {
  if (!ports.cluster.members.allCan('units')) return false;
  return keys.some((key) => ports.keyspace.units.nodeFor(session.db, [key]) === 'several');
}

/** For a command that makes no sense key by key. */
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
