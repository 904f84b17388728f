/**
 * The key commands that release 5394cea supports. During a rolling upgrade, a transaction may run
 * on such a member, either whole or key by key. An unsupported command would then fail after others
 * had been applied, so these transactions are rejected up front until all members are upgraded.
 */

import type { QueuedCommand } from '../core/command.ts';
import type { ClusterDeps } from '../core/deps.ts';
import { isForwardable } from './forwarded-batch.ts';

const legacyCommands: ReadonlySet<string> = new Set(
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

/**
 * True if release 5394cea supports the command. These commands can operate on strings without a
 * transaction.
 */
export function isLegacyCommand(command: QueuedCommand): boolean {
  return legacyCommands.has(nameOf(command));
}

/** Throws EXECABORT if any member does not support one of the queued commands. */
export function requireMembersSupport(
  { members, isMultiNode }: Pick<ClusterDeps, 'members' | 'isMultiNode'>,
  queue: readonly QueuedCommand[],
): void {
  if (!isMultiNode || members.allSupport('collections')) return;
  for (const command of queue) {
    if (isLegacyCommand(command) || !isForwardable(command)) continue;
    members.requireAll('collections', nameOf(command).toUpperCase(), discarded);
  }
}
