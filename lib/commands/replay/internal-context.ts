/**
 * Contexts for commands that the server runs internally, as in SAVE and DYN.LOAD. These commands do
 * not appear in statistics, MONITOR or SLOWLOG.
 */

import { defaultPolicy } from '../../replication/operations/quorum-policy.ts';
import type { Command, CommandContext } from '../core/command.ts';
import { CommandIndex } from '../core/command.ts';
import { Diagnostics } from '../diagnostics/diagnostics.ts';
import { Statistics } from '../diagnostics/statistics.ts';
import { Session } from '../session/session.ts';

/**
 * Returns a context with its own session, statistics and diagnostics, outside any enclosing
 * transaction.
 */
export function createInternalContext(
  call: CommandContext,
  rows: readonly Command[] = call.canonicalCommands.entries.map(({ row }) => row),
): CommandContext {
  const { deps } = call;
  const statistics = new Statistics();
  const commands = new CommandIndex(rows, statistics);
  return {
    ...call,
    session: createSession(call, 0),
    statistics,
    commands,
    canonicalCommands: commands,
    diagnostics: new Diagnostics({
      system: deps.system,
      settings: deps.settings,
      longWaits: deps.metrics.longWaits,
      placement: deps.cluster.placement,
    }),
    coordinator: deps.keyspace.coordinator,
    batched: false,
    txn: undefined,
    policy: defaultPolicy,
  };
}

/**
 * Copies an internal context with a new session on database `db`, so that commands can run
 * concurrently.
 */
export function withNewSession(call: CommandContext, db: number): CommandContext {
  const session = createSession(call, db);
  if (call.session.isReplaying) {
    // Each replayed command must see the earlier ones, whatever the configured quorums are.
    const { n, w } = call.coordinator.quorum(db);
    session.isReplaying = true;
    session.w = Math.max(w, Math.floor(n / 2) + 1);
    session.r = call.session.r ?? n - session.w + 1;
  }
  return { ...call, session };
}

function createSession({ deps }: CommandContext, db: number): Session {
  const session = new Session(0, '', '', deps.system.clock.monotonicMs());
  return Object.assign(session, { authenticated: true, db });
}
