/**
 * Contexts for commands that the server runs internally, as in SAVE and DYN.LOAD. These commands do
 * not appear in statistics, MONITOR or SLOWLOG.
 */

import { defaultPolicy } from '../../replication/coordinator/common/quorum-policy.ts';
import type { CommandContext } from '../core/command.ts';
import { CommandIndex } from '../core/command.ts';
import { Diagnostics } from '../diagnostics/diagnostics.ts';
import { Statistics } from '../diagnostics/statistics.ts';
import { Session } from '../session/session.ts';

/**
 * Returns a context with its own session, statistics and diagnostics, outside any enclosing
 * transaction.
 */
export function createInternalContext(call: CommandContext): CommandContext {
  const { deps } = call;
  const statistics = new Statistics();
  const rows = call.canonicalCommands.entries.map(({ row }) => row);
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
  return { ...call, session: createSession(call, db) };
}

function createSession({ deps }: CommandContext, db: number): Session {
  const session = new Session(0, '', '', deps.system.clock.monotonicMs());
  return Object.assign(session, { authenticated: true, db });
}
