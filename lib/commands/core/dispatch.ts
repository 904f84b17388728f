/**
 * The interface between client connections and command execution: it takes parsed requests and
 * returns replies. Connections know nothing else about the lower layers, and the simulator's
 * clients call the same methods.
 */
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { PipelineOverlap } from '../metadata/command-metadata.ts';
import type { Session } from '../session/session.ts';
import type { CommandEntry } from './command.ts';

export interface Dispatch {
  /**
   * Prefetches data for a connection's upcoming requests. The buffers are valid only during the
   * call.
   */
  prefetch(requests: readonly (readonly Buffer[])[]): void;
  /**
   * Returns the request's command, or undefined if it is unknown. Within the same tick, the result
   * can be passed to the methods below to save a second lookup.
   */
  find(args: readonly Buffer[]): CommandEntry | undefined;
  overlaps(session: Session, args: readonly Buffer[], command?: CommandEntry): PipelineOverlap;
  /**
   * Starts one request. Failures are returned as an `ErrorReply`, not thrown. The exception is an
   * internal bug (`AssertionFailure`), which propagates and stops the node.
   */
  execute(session: Session, args: readonly Buffer[], command?: CommandEntry): MaybePromise<Reply>;
  /** Sends heartbeats while a large reply is being encoded; see `HealthDeps.heartbeat`. */
  heartbeat(): void;
}
