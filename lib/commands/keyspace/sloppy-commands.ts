/** Derives a request's quorum policy from the command table and the connection's settings. */

import type { Coordinator } from '../../replication/operations/coordinator.ts';
import {
  type QuorumPolicy,
  quorumPolicy,
  type SloppyScope,
} from '../../replication/operations/quorum-policy.ts';
import type { CommandEntry, QueuedCommand } from '../core/command.ts';
import type { Session } from '../session/session.ts';

/** Backups and optimistic locking depend on these, so a stale reply could lose data. */
const quorumReads: ReadonlySet<string> = new Set(['dyn.dump', 'dyn.version']);

type Defaults = Pick<Coordinator, 'quorum'>;

export function commandPolicy(
  defaults: Defaults,
  session: Session,
  entry: CommandEntry,
  args: readonly Buffer[],
): QuorumPolicy {
  return quorumPolicy(session.strict, scopeOf(defaults, session, entry, args));
}

/** A transaction may run only where each of its commands may. */
export function transactionPolicy(
  defaults: Defaults,
  session: Session,
  queue: readonly QueuedCommand[],
): QuorumPolicy {
  const isRead = ({ entry, args }: QueuedCommand): boolean =>
    mayReadSloppily(defaults, session, entry, args);
  if (queue.some(isRead))
    return quorumPolicy(session.strict, queue.every(isRead) ? 'read' : 'nowhere');
  let narrowest: SloppyScope = 'anywhere';
  for (const { entry, args } of queue) {
    if (entry.pathOf(args) === 'overwrite') continue;
    const scope = scopeOf(defaults, session, entry, args);
    if (scope !== 'anywhere') narrowest = scope;
    if (scope === 'nowhere') break;
  }
  return quorumPolicy(session.strict, narrowest);
}

function scopeOf(
  defaults: Defaults,
  session: Session,
  entry: CommandEntry,
  args: readonly Buffer[],
): SloppyScope {
  if (mayReadSloppily(defaults, session, entry, args)) return 'read';
  const { sloppy } = entry;
  const effect = typeof sloppy === 'function' ? sloppy(args) : sloppy;
  if (effect === undefined) return 'nowhere';
  if (effect === 'removes') return 'owner';
  if (effect === 'adds') return 'anywhere';
  const isAllowed = session.sloppyIncrements ?? defaults.quorum(session.db).sloppyIncrements;
  return isAllowed ? 'anywhere' : 'nowhere';
}

/** A client-side cache would keep a stale value, because the write that it lacks invalidates nothing. */
function mayReadSloppily(
  defaults: Defaults,
  session: Session,
  entry: CommandEntry,
  args: readonly Buffer[],
): boolean {
  if (entry.mayWrite || entry.isScript || session.caching !== undefined) return false;
  const { sloppyReads, strict } = defaults.quorum(session.db);
  if (!(session.sloppyReads ?? sloppyReads) || (session.strict ?? strict)) return false;
  const { flags } = entry.row;
  if (!flags.includes('readonly') || quorumReads.has(entry.fullName)) return false;
  const keyCount = entry.keysOf(args).length;
  // XREAD ends with a key and an ID for each stream.
  const mayBlock = flags.includes('blocking') && args.slice(1, -2 * keyCount).some(isBlockOption);
  return keyCount > 0 && !mayBlock;
}

function isBlockOption(argument: Buffer): boolean {
  return argument.length === 5 && argument.toString('latin1').toLowerCase() === 'block';
}
