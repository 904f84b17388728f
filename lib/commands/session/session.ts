import type { Later } from '../../base/later.ts';
import type { ClientSubscriptions } from '../../cluster/pubsub/channels.ts';
import { Replies, type Reply } from '../../redis/resp/reply.ts';
import type { Parcel, Recipient } from '../../replication/transactions/unit.ts';
import type { CommandMetadata } from '../metadata/command-metadata.ts';
import type { KeysInFlight } from './in-flight.ts';
import type { SeenContexts } from './seen-contexts.ts';
import type { User } from './users.ts';
import type { WrittenKeys } from './written-keys.ts';

/** A command waiting for EXEC; owns its bytes. */
export interface QueuedRequest {
  readonly entry: CommandMetadata;
  readonly args: readonly Buffer[];
}

/** The version of a key that WATCH saw; equal only for equal visible states. */
export interface Watched {
  readonly db: number;
  readonly key: Buffer;
  readonly version: string;
}

/** A command that waits, or may be about to. */
export interface ClientWait {
  /** For a key, for members (WAIT), or for its first look, which tells whether it has to wait. */
  readonly on: 'key' | 'members' | 'look';
  /** It answers this instead of waiting on. */
  end(reply: Reply): void;
}

/** Sends a reply in parts. Only a command that overlaps no other may use it. */
export interface ReplyStream {
  /**
   * Settles when the client has taken the part or has disconnected. The command returns the last
   * part as its reply. If it fails instead, the connection is closed.
   */
  sendPart(part: Reply): Later<void>;
}

/**
 * The state of one connection that commands read and change. The server makes one per connection
 * (the simulator one per simulated client) and passes it with every command.
 */
export class Session implements Recipient {
  readonly id: number;
  /** `ip:port` of the client and of our end. */
  readonly address: string;
  readonly localAddress: string;
  /** Monotonic clock. */
  readonly createdAtMs: number;
  /**
   * While the connection has its turn: when that began, or the last command in it ended; else 0.
   * So in a pipeline the clock is read once for each command, not twice.
   */
  turnAtMs = 0;
  /** What MONITOR shows as the origin of its commands. */
  source: string;
  /** Lower-case full name, `client|list`; empty before the first. */
  lastCommand = '';

  authenticated = false;
  /** Undefined: no client, and it may do everything. */
  user: User | undefined;
  protocol: 2 | 3 = 2;
  db = 0;
  name = '';
  libraryName = '';
  libraryVersion = '';
  /** skip: the next request is not answered; skipping: it is being run. */
  replies: 'on' | 'off' | 'skip' | 'skipping' = 'on';
  /** Undefined if the session has no connection of its own. */
  stream: ReplyStream | undefined;
  noEvict = false;
  noTouch = false;
  /** Run nothing more and close once the replies so far are sent (QUIT, CLIENT KILL of oneself). */
  closing = false;

  wait: ClientWait | undefined;
  /**
   * False once the client sends nothing more, or the server stops: a command that waits for a key
   * then ends without an answer, as in Redis.
   */
  mayWait = true;
  /** A request waits for the end of CLIENT PAUSE. */
  isPaused = false;

  /** Set between MULTI and EXEC. */
  queue: QueuedRequest[] | undefined;
  /** A queued command was refused, so EXEC will be. */
  queueFailed = false;
  /** The approximate memory of the queue, limited by client-query-buffer-limit. */
  queuedBytes = 0;
  /** EXEC runs only the first of them, as many as fit into a turn. */
  queueMayStop = false;
  /** By `keyText`. */
  watched = new Map<string, Watched>();

  /** What it listens to; undefined: it has never subscribed. */
  subscriptions: ClientSubscriptions | undefined;

  /** MONITOR: it is shown all commands. */
  isMonitor = false;

  /** CLIENT TRACKING ON: it keeps what it has read. */
  caching: Caching | undefined;

  /** DYN.QUORUM; undefined = the node's default. */
  r: number | undefined;
  w: number | undefined;
  /** DYN.CONTEXT TRACK ON: what this connection has seen of each key. */
  contexts: SeenContexts | undefined;

  /** The session in which its scripts run their commands. */
  inScripts: Session | undefined;
  /** The session for which this one runs commands, as that of scripts does. */
  caller: Session | undefined;

  /** The bytes of its edits that wait for others of their keys (edit-lines.ts). */
  editBytes = 0;

  /** Only in a ring of several members: what its unanswered commands use. */
  inFlight: KeysInFlight | undefined;
  /** Likewise: its scripts that are unanswered. */
  scripts: { readonly isOpen: boolean } | undefined;
  /** Likewise: what it has written, for WAIT. */
  written: WrittenKeys | undefined;

  /**
   * What its commands have taken for the client, until their answers are written. Left out: an
   * answer counts as written once it is there.
   */
  parcels: Parcel[] | undefined;
  /** The client is connected to another node. */
  isElsewhere = false;
  /** That node counts, logs and shows the commands. */
  isCountedElsewhere = false;

  #isGone = false;
  /** Called when the client leaves. */
  #leavers: Set<() => void> | undefined;

  constructor(id: number, address: string, localAddress: string, nowMonotonicMs: number) {
    this.id = id;
    this.address = address;
    this.source = address;
    this.localAddress = localAddress;
    this.createdAtMs = nowMonotonicMs;
  }

  /** The client has left: no answer reaches it any more. */
  get isGone(): boolean {
    return this.#isGone;
  }

  /** A command of it waits, as CLIENT LIST shows. */
  get isBlocked(): boolean {
    return this.wait !== undefined && this.wait.on !== 'look';
  }

  /**
   * Calls `run` once the client leaves, or now if it has, for commands that wait and for what lasts
   * as long as the connection. The function returned takes that back.
   */
  onLeave(run: () => void): () => void {
    if (this.#isGone) run();
    this.#leavers ??= new Set();
    this.#leavers.add(run);
    return () => void this.#leavers?.delete(run);
  }

  /** The reply of a command that may not wait: none, and what was sent behind it is not run. */
  giveUp(): Reply {
    this.closing = true;
    return new Replies([]);
  }

  expects(parcel: Parcel): void {
    if (this.#isGone) this.#miss(parcel);
    else if (this.parcels === undefined) parcel.confirm();
    else this.parcels.push(parcel);
  }

  /** The answers with the first `count` are written. */
  confirmParcels(count: number): void {
    for (const parcel of this.parcels?.splice(0, count) ?? []) parcel.confirm();
  }

  /** The connection is closed. */
  leave(): void {
    if (this.#isGone) return;
    this.#isGone = true;
    for (const parcel of this.parcels?.splice(0) ?? []) this.#miss(parcel);
    for (const run of this.#leavers ?? []) run();
    this.#leavers = undefined;
  }

  /**
   * Redis takes nothing for a client that has stopped waiting, so that goes back. Any other pop
   * counts whether its answer is read or not, and the commands behind it have built on it.
   */
  #miss(parcel: Parcel): void {
    if (this.wait === undefined) parcel.confirm();
    else parcel.giveBack();
  }
}

export type CachingMode = 'default' | 'optin' | 'optout' | 'bcast';

/** CLIENT TRACKING ON, with its options. */
export interface Caching {
  readonly mode: CachingMode;
  readonly prefixes: readonly Buffer[];
  readonly noLoop: boolean;
  /** The id of the client that is told instead; 0: this one. */
  readonly redirect: number;
  /** What CLIENT CACHING has said for the next command. */
  next: 'yes' | 'no' | undefined;
  /** For a forwarded batch: collects the keys read, which the client's own node then tracks. */
  readonly collected?: Set<string>;
}

/** Listens to something now: Redis' client type `pubsub`. */
export function isSubscribed({ subscriptions }: Session): boolean {
  return subscriptions !== undefined && !subscriptions.isEmpty;
}

/** RESP2 cannot tell a message from the answer to another command. */
export function takesOnlyMessages(session: Session): boolean {
  return session.protocol === 2 && isSubscribed(session);
}
