/**
 * What members of the first release can do with keys. A transaction may run at such a member, or be
 * changed there key by key: what it does not know would fail between commands that are done. So the
 * transaction is refused before it begins, until all members are newer.
 */

import type { QueuedCommand } from '../core/command.ts';
import type { ClusterPort } from '../core/ports.ts';
import { mayTravel } from './delegated.ts';

const known: ReadonlySet<string> = new Set(
  [
    'get set setnx setex psetex getset getdel getex mget mset msetnx incr decr incrby decrby',
    'incrbyfloat append strlen getrange substr setrange lcs setbit getbit bitcount bitpos',
    'del unlink exists touch type expire pexpire expireat pexpireat ttl pttl expiretime',
    'pexpiretime persist rename renamenx copy move object memory dyn.get dyn.put dyn.del',
    'dyn.explain',
  ].flatMap((names) => names.split(' ')),
);

const discarded = 'EXECABORT Transaction discarded because of:';

function nameOf({ entry }: QueuedCommand): string {
  return entry.fullName.split('|')[0] ?? '';
}

/** Such a command needs no unit of work for a string. */
export function isOfFirstRelease(command: QueuedCommand): boolean {
  return known.has(nameOf(command));
}

/** Throws if a member does not know what is queued. */
export function refuseUnknownToMembers(
  { members, severalMembers }: Pick<ClusterPort, 'members' | 'severalMembers'>,
  queue: readonly QueuedCommand[],
): void {
  if (!severalMembers || members.allCan('collections')) return;
  for (const command of queue) {
    if (isOfFirstRelease(command) || !mayTravel(command)) continue;
    members.requireAll('collections', nameOf(command).toUpperCase(), discarded);
  }
}
