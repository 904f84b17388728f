/**
 * What a command is told whose keys have to change together, where no node can do that: for good,
 * if none owns all of them, or as long as those that do are down.
 */
import { RedisError } from '../base/errors.ts';
import type { Key } from '../units/unit.ts';
import { argument } from './arguments.ts';
import type { Call, Handler } from './command.ts';

const ownersDown = 'CLUSTERDOWN need 1 node that owns all keys, 0 reachable';
const tracked = 'ERR a connection that tracks contexts can run this only at an owner of its keys';

export function noOwnerOfAll(what: 'command' | 'function' | 'script'): string {
  return `CROSSSLOT no node owns all keys of this ${what}: give them one {hash tag} in their names`;
}

/** `text`: the error where no node owns all the keys, or members are too old to tell. */
export function refuseApart({ ports }: Call, keys: readonly Key[], text: string): never {
  const areDown = ports.members.allCan('units') && ports.units.haveCommonOwner(keys);
  throw new RedisError(areDown ? ownersDown : text);
}

/** For a command that makes no sense key by key. */
export function refusingApart(
  keysOf: (args: readonly Buffer[]) => readonly Buffer[],
  text: string,
): Handler {
  return (call, args) => {
    call.ports.members.requireAll('units', argument(args, 0).toString().toUpperCase());
    const { db, contexts } = call.session;
    const node = call.ports.units.nodeFor(db, keysOf(args));
    if (contexts !== undefined && typeof node === 'object') throw new RedisError(tracked);
    const keys = keysOf(args).map((key) => ({ db, key }));
    return refuseApart(call, keys, text);
  };
}
