/** Derives a request's quorum policy from the command table and the connection's settings. */

import type { Coordinator } from '../../replication/operations/coordinator.ts';
import {
  type QuorumPolicy,
  quorumPolicy,
  type SloppyScope,
} from '../../replication/operations/quorum-policy.ts';
import type { CommandEntry, QueuedCommand } from '../core/command.ts';
import type { Session } from '../session/session.ts';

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
  { sloppy }: CommandEntry,
  args: readonly Buffer[],
): SloppyScope {
  const effect = typeof sloppy === 'function' ? sloppy(args) : sloppy;
  if (effect === undefined) return 'nowhere';
  if (effect === 'removes') return 'owner';
  if (effect === 'adds') return 'anywhere';
  const isAllowed = session.sloppyIncrements ?? defaults.quorum(session.db).sloppyIncrements;
  return isAllowed ? 'anywhere' : 'nowhere';
}
