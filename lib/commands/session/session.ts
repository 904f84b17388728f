import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { ClientSubscriptions } from '../../cluster/pubsub/channels.ts';
import { type Reply, ReplySequence } from '../../redis/resp/reply.ts';
import type { PopRecipient, UnackedPop } from '../../replication/transactions/transaction.ts';
import type { CommandMetadata } from '../metadata/command-metadata.ts';
import type { KeysInFlight } from './keys-in-flight.ts';
import type { TrackedContexts } from './tracked-contexts.ts';
import type { User } from './users.ts';
import type { WrittenKeys } from './written-keys.ts';

/** A command queued by MULTI, with its own copy of the arguments. */
export interface QueuedRequest {
  readonly entry: CommandMetadata;
  readonly args: readonly Buffer[];
}

/** A key and its version at the time of WATCH. Equal versions imply equal visible states. */
export interface WatchedKey {
  readonly db: number;
  readonly key: Buffer;
  readonly version: string;
}

/** A command that is blocked or may be about to block. */
export interface ClientWait {
  /**
   * What the command is waiting for: a key, replicas (WAIT), or its first attempt (`first-attempt`), which
   * determines whether it blocks.
   */
  readonly on: 'key' | 'members' | 'first-attempt';
  /** Unblocks the command with the given reply. */
  end(reply: Reply): void;
}

/** Sends a reply in parts. Only a command that overlaps no other may use it. */
export interface ReplyStream {
  /**
   * Settles when the client has taken the part or has disconnected. The command returns the last
   * part as its reply. If it fails instead, the connection is closed.
   */
  sendPart(part: Reply): MaybePromise<void>;
}

/**
 * Per-connection state that commands read and modify. The server creates one session for each
 * connection (the simulator for each simulated client) and passes it to every command.
 */
export class Session implements PopRecipient {
  readonly id: number;
  /** The remote and local addresses, as `ip:port`. */
  readonly address: string;
  readonly localAddress: string;
  /** Creation time on the monotonic clock. */
  readonly createdAtMs: number;
  /**
   * The last clock reading in this connection's time slice: its start, or the end of the previous
   * command. 0 outside the slice. This lets a pipeline read the clock once per command instead of
   * twice.
   */
  lastClockMs = 0;
  /** The origin that MONITOR shows for this session's commands. */
  source: string;
  /** Lowercase full name, such as `client|list`. Empty before the first command. */
  lastCommand = '';

  authenticated = false;
  /** The ACL user. Undefined for internal sessions, which are unrestricted. */
  user: User | undefined;
  protocol: 2 | 3 = 2;
  db = 0;
  name = '';
  libraryName = '';
  libraryVersion = '';
  /**
   * CLIENT REPLY mode. `skip` suppresses the next request's reply, and becomes `skipping` while
   * that request runs.
   */
  replies: 'on' | 'off' | 'skip' | 'skipping' = 'on';
  /** Undefined if the session has no connection of its own. */
  stream: ReplyStream | undefined;
  noEvict = false;
  noTouch = false;
  /**
   * If true, the connection runs no more commands and closes after its pending replies (QUIT, or
   * CLIENT KILL on itself).
   */
  closing = false;

  wait: ClientWait | undefined;
  /**
   * False once the client has half-closed the connection or the server is stopping. A blocked
   * command then ends without a reply, as in Redis.
   */
  mayBlock = true;
  /** True while a request is held by CLIENT PAUSE. */
  isPaused = false;

  /** Set between MULTI and EXEC. */
  queue: QueuedRequest[] | undefined;
  /** True if a command was rejected during MULTI, so EXEC must abort. */
  queueFailed = false;
  /** The approximate memory of the queue, limited by client-query-buffer-limit. */
  queuedBytes = 0;
  /** True if a WATCH has failed since the last EXEC, DISCARD or UNWATCH. */
  watchFailed = false;
  #watched: Map<string, WatchedKey> | undefined;

  /** Undefined until the client first subscribes. */
  subscriptions: ClientSubscriptions | undefined;

  /** True after MONITOR. */
  isMonitor = false;

  /** Client-side caching options, set by CLIENT TRACKING ON. */
  caching: TrackingState | undefined;

  /** Quorum overrides from DYN.QUORUM. Undefined means the node's default. */
  r: number | undefined;
  w: number | undefined;
  /** Overrides from DYN.POLICY. Undefined means the database's setting. */
  strict: boolean | undefined;
  sloppyIncrements: boolean | undefined;
  sloppyReads: boolean | undefined;
  /** The causal context last seen for each key. Set by DYN.CONTEXT TRACK ON. */
  contexts: TrackedContexts | undefined;

  /** The internal session in which this connection's scripts run their commands. */
  scriptSession: Session | undefined;
  /** For an internal session, such as a script's, the client session that it acts for. */
  caller: Session | undefined;

  /** Keys of the commands in flight. Used only in a multi-node ring. */
  inFlight: KeysInFlight | undefined;
  /** The queue of pipelined scripts. Used only in a multi-node ring. */
  scripts: { readonly isOpen: boolean; readonly isRunning: boolean } | undefined;
  /** Keys that this connection has written, for WAIT. Used only in a multi-node ring. */
  written: WrittenKeys | undefined;

  /**
   * Pops whose replies have not been written to the client yet. If undefined, a pop is acknowledged
   * as soon as its reply is ready.
   */
  unackedPops: UnackedPop[] | undefined;
  /** True if the client is connected to another node, which forwarded its commands. */
  isRemote = false;
  /** See `PopRecipient`. */
  defersDelivery = false;
  /** True for the commands of a live import, which may be newer than those that clients have. */
  isReplaying = false;
  /**
   * True if the forwarding node handles statistics, the slow log and MONITOR for these commands.
   */
  isCountedByOrigin = false;
  /** True while the reply may be a handle (collections/long-replies.ts). */
  takesHandle = false;
  /** Collects the side effects of an operation that runs for another node's transaction. */
  keyEffects: KeyEffect[] | undefined;

  #isDisconnected = false;
  #disconnectListeners: Set<() => void> | undefined;

  constructor(id: number, address: string, localAddress: string, nowMonotonicMs: number) {
    this.id = id;
    this.address = address;
    this.source = address;
    this.localAddress = localAddress;
    this.createdAtMs = nowMonotonicMs;
  }

  /** The keys under WATCH, indexed by `databaseKeyId`. */
  get watched(): Map<string, WatchedKey> {
    this.#watched ??= new Map();
    return this.#watched;
  }

  get isDisconnected(): boolean {
    return this.#isDisconnected;
  }

  /** True if CLIENT LIST should show the client as blocked. */
  get isBlocked(): boolean {
    return this.wait !== undefined && this.wait.on !== 'first-attempt';
  }

  /**
   * Calls `run` when the client disconnects, or immediately if it already has. Used to clean up
   * blocked commands and per-connection resources. Returns a function that removes the listener.
   */
  onDisconnect(run: () => void): () => void {
    if (this.#isDisconnected) run();
    this.#disconnectListeners ??= new Set();
    this.#disconnectListeners.add(run);
    return () => void this.#disconnectListeners?.delete(run);
  }

  /**
   * Ends a command that is not allowed to block. The connection closes without sending a reply or
   * running later commands.
   */
  closeWithoutReply(): Reply {
    this.closing = true;
    return new ReplySequence([]);
  }

  addPop(pop: UnackedPop): void {
    if (this.#isDisconnected) this.#handleUndeliveredPop(pop);
    else if (this.unackedPops === undefined) pop.confirm();
    else this.unackedPops.push(pop);
  }

  /** Acknowledges the first `count` pops, after their replies have been written. */
  acknowledgePops(count: number): void {
    for (const pop of this.unackedPops?.splice(0, count) ?? []) pop.confirm();
  }

  /** Marks the connection as closed and runs the disconnect listeners. */
  disconnect(): void {
    if (this.#isDisconnected) return;
    this.#isDisconnected = true;
    for (const pop of this.unackedPops?.splice(0) ?? []) this.#handleUndeliveredPop(pop);
    for (const run of this.#disconnectListeners ?? []) run();
    this.#disconnectListeners = undefined;
  }

  /**
   * Handles a pop whose client has disconnected. A blocked pop is requeued, because Redis pops
   * nothing for a client that is no longer waiting. Any other pop stands even if its reply is never
   * read, since later commands may depend on it.
   */
  #handleUndeliveredPop(pop: UnackedPop): void {
    if (this.wait === undefined) pop.confirm();
    else pop.requeue();
  }
}

export type TrackingMode = 'default' | 'optin' | 'optout' | 'bcast';

/** The options of CLIENT TRACKING ON. */
export interface TrackingState {
  readonly mode: TrackingMode;
  readonly prefixes: readonly Buffer[];
  readonly noLoop: boolean;
  /** Id of the client that receives the invalidations, or 0 if they are not redirected. */
  readonly redirect: number;
  /** The CLIENT CACHING setting for the next command. */
  next: 'yes' | 'no' | undefined;
  /** For a forwarded batch: collects the keys read, which the client's own node then tracks. */
  readonly collected?: Set<string>;
}

/** True if the client has any subscription, which is the Redis client type `pubsub`. */
export function isSubscribed({ subscriptions }: Session): boolean {
  return subscriptions !== undefined && !subscriptions.isEmpty;
}

/**
 * True for a subscribed RESP2 client. Its commands are restricted, because RESP2 cannot distinguish
 * messages from replies.
 */
export function isResp2Subscriber(session: Session): boolean {
  return session.protocol === 2 && isSubscribed(session);
}

/** A side effect in the form in which a key's coordinator reports it to a transaction's node. */
export type KeyEffect = 'miss' | 'write' | readonly (readonly [letter: string, name: string])[];
