/**
 * The seam between a connection and the commands: whole requests go in, replies come out. The
 * server knows nothing else of the floors below it, and the simulator's clients call the same
 * methods.
 */
import type { Later } from '../../base/later.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { Overlap } from '../metadata/command-metadata.ts';
import type { Session } from '../session/session.ts';
import type { CommandEntry } from './command.ts';

export interface Dispatch {
  /** These requests of one connection come next. They are borrowed for the call. */
  prefetch(requests: readonly (readonly Buffer[])[]): void;
  /**
   * The command that a request names, for the methods below, which look it up if it is left out;
   * undefined: there is none. It holds for the turn.
   */
  find(args: readonly Buffer[]): CommandEntry | undefined;
  overlaps(session: Session, args: readonly Buffer[], command?: CommandEntry): Overlap;
  /**
   * Starts one request. Never throws and never fails: what goes wrong is an ErrorReply. Only a
   * fault of this program (AssertionFailure) comes through, and stops the node.
   */
  execute(session: Session, args: readonly Buffer[], command?: CommandEntry): Later<Reply>;
  /** A long reply is being encoded: see `HealthPort.goesOn`. */
  goesOn(): void;
}
