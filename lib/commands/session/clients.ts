/** The client connections of this node, as commands see them. */
import type { Subscriber } from '../../cluster/pubsub/topics.ts';
import type { Reply } from '../../redis/resp/reply.ts';
import type { Session } from './session.ts';

/** Buffer sizes of one connection, for CLIENT LIST. All in bytes, or counts where named so. */
export interface ClientUse {
  /** File descriptor, or -1 where there is none. */
  readonly fd: number;
  /** Unparsed input held. */
  readonly queryBytes: number;
  /** Replies not yet taken by the socket. */
  readonly outputBytes: number;
  /** Replies not yet ready. */
  readonly pendingReplies: number;
  /** Since something last came or went, to the second. */
  readonly idleMs: number;
}

export interface Client extends Subscriber {
  readonly session: Session;
  use(): ClientUse;
  /**
   * As `push`, but behind the replies to all requests that have begun. Only a reply for which the
   * client waits until a key has something comes later.
   */
  pushBehind(message: Reply): void;
  /** Closes the connection: at once, or after its pending replies. */
  kill(when: 'now' | 'after-replies'): void;
}

/** The connections of this node, oldest first. */
export interface Clients {
  /** Clients that connect from now on have ids above this one. */
  numberAbove(id: number): void;
  all(): readonly Client[];
  byId(id: number): Client | undefined;
  readonly count: number;
}

/** Counters of the client side since start (or CONFIG RESETSTAT). */
export interface Traffic {
  connectionsReceived: number;
  connectionsRejected: number;
  bytesRead: number;
  bytesWritten: number;
  /** Clients closed because their output or query buffer passed its limit. */
  outputLimitDisconnections: number;
  queryLimitDisconnections: number;
}
