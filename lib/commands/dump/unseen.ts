/**
 * Contexts for commands that the server runs internally, as in SAVE and DYN.LOAD. These commands do
 * not appear in statistics, MONITOR or SLOWLOG.
 */
import type { Call } from '../core/command.ts';
import { CommandIndex } from '../core/command.ts';
import { Diagnostics } from '../diagnostics/diagnostics.ts';
import { Statistics } from '../diagnostics/statistics.ts';
import { Session } from '../session/session.ts';

/**
 * Returns a context with its own session, statistics and diagnostics, outside any enclosing
 * transaction.
 */
export function unseen(call: Call): Call {
  const { ports } = call;
  const statistics = new Statistics();
  const rows = call.ownNames.entries.map(({ row }) => row);
  const commands = new CommandIndex(rows, statistics);
  return {
    ...call,
    session: sessionIn(call, 0),
    statistics,
    commands,
    ownNames: commands,
    diagnostics: new Diagnostics({
      system: ports.system,
      settings: ports.settings,
      longWaits: ports.metrics.longWaits,
    }),
    coordinator: ports.keyspace.coordinator,
    batched: false,
    unit: undefined,
    settledHere: false,
  };
}

/**
 * Copies an internal context with a new session on database `db`, so that commands can run
 * concurrently.
 */
export function beside(call: Call, db: number): Call {
  return { ...call, session: sessionIn(call, db) };
}

function sessionIn({ ports }: Call, db: number): Session {
  const session = new Session(0, '', '', ports.system.clock.monotonicMs());
  return Object.assign(session, { authenticated: true, db });
}
