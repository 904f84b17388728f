/** The command layer's interface to this node's client connections. */
import type { Subscriber } from '../../cluster/pubsub/topics.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { Session } from './session.ts';

/** Buffer usage and idle time of one connection, for CLIENT LIST. */
export interface ClientUsage {
  /** File descriptor, or -1 if there is none. */
  readonly fd: number;
  /** Size of the buffered input that has not been parsed. */
  readonly queryBytes: number;
  /** Size of the replies that have not been written to the socket. */
  readonly outputBytes: number;
  /** Number of requests whose replies are not ready. */
  readonly pendingReplies: number;
  /** Time since the last input or output, with one-second resolution. */
  readonly idleMs: number;
}

export interface Client extends Subscriber {
  readonly session: Session;
  use(): ClientUsage;
  /**
   * Like `push`, but sends the message after the replies to all requests that have started. It does
   * not wait for a command that is blocked on a key.
   */
  pushAfterReplies(message: Reply): void;
  /** Closes the connection, either immediately or after sending its pending replies. */
  kill(when: 'now' | 'after-replies'): void;
}

/** The connections of this node, oldest first. */
export interface Clients {
  /** Makes all future client ids greater than `id`. */
  startIdsAfter(id: number): void;
  all(): readonly Client[];
  byId(id: number): Client | undefined;
  readonly count: number;
}

/** Client traffic counters since startup or the last CONFIG RESETSTAT. */
export interface TrafficCounters {
  connectionsReceived: number;
  connectionsRejected: number;
  bytesRead: number;
  bytesWritten: number;
  /** Clients closed because their output or query buffer passed its limit. */
  outputLimitDisconnections: number;
  queryLimitDisconnections: number;
}
