/** Commands that a command runs for itself: none of them is counted, shown or logged. */
import type { Call } from '../core/command.ts';
import { CommandIndex } from '../core/command.ts';
import { Diagnostics } from '../diagnostics/diagnostics.ts';
import { Statistics } from '../diagnostics/statistics.ts';
import { Session } from '../session/session.ts';

/** The call, as if another client had it that nothing is told of. */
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

/** An unseen call on a connection of its own, for what runs beside it. */
export function beside(call: Call, db: number): Call {
  return { ...call, session: sessionIn(call, db) };
}

function sessionIn({ ports }: Call, db: number): Session {
  const session = new Session(0, '', '', ports.system.clock.monotonicMs());
  return Object.assign(session, { authenticated: true, db });
}
