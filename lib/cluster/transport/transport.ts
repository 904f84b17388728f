/**
 * The request/reply interface between nodes, over links that reconnect indefinitely.
 * `peer-transport.ts` implements it on TCP or simulated sockets, and both variants must pass
 * `spec/contract/transport-contract.ts`.
 *
 * A peer is identified by its node ID (40 hex digits), which the handshake authenticates. Every
 * node dials all the others. It sends requests on its outbound links and replies on its inbound
 * links.
 *
 * Incoming request and reply bodies are valid only during the current tick. An outgoing body must
 * not be modified after it is passed in, but may be reused for several calls.
 */

import { CodecError } from '../../base/byte-reader.ts';
import {
  decodeErrorCode,
  type ErrorCode,
  errorPrefix,
  withoutPrefix,
} from '../../base/error-codes.ts';
import {
  isStoreErrorCode,
  RedisError,
  StoreError,
  type StoreErrorCode,
} from '../../base/errors.ts';
import type { Deferred, MaybePromise } from '../../base/maybe-promise.ts';
import type { BusyPeriods } from './busy-periods.ts';
import type { PeerAccess } from './peer-messages.ts';

export type PeerId = string;

export interface PeerAddress {
  readonly host: string;
  readonly port: number;
}

const peerErrorCodes = {
  unreachable: 'there is no link to the peer; nothing was sent',
  overloaded: 'the send queue to the peer is full; nothing was sent',
  lost: 'the link broke after the request was sent',
  timeout: 'the peer did not answer in time',
  refused: 'the peer refused the request',
} as const;

export type PeerErrorCode = keyof typeof peerErrorCodes;

/**
 * A failed peer call. If `code` is `refused`, the message is the remote handler's complete RESP
 * error.
 */
export class PeerError extends Error {
  readonly code: PeerErrorCode;

  constructor(code: PeerErrorCode, message: string = peerErrorCodes[code]) {
    super(message);
    this.name = 'PeerError';
    this.code = code;
  }

  /** The error that the peer's handler threw, or undefined if no reply arrived. */
  get remoteError(): RedisError | StoreError | undefined {
    if (this.code !== 'refused') return undefined;
    const detail = withoutPrefix(this.message);
    return errorPrefix(this.message) === 'STORE' && isStoreErrorCode(detail)
      ? new StoreError(detail)
      : this.toRedisError();
  }

  /** Converts a refusal so that it can be passed on unchanged. */
  toRedisError(): RedisError {
    return new RedisError(this.message, decodeErrorCode(this.message));
  }

  /** False if the peer definitely did not receive the request. */
  get wasSent(): boolean {
    return this.code !== 'unreachable' && this.code !== 'overloaded';
  }
}

/** True if a peer refused a request with this code. */
export function isRefusedWith(error: unknown, code: ErrorCode | StoreErrorCode): boolean {
  return error instanceof PeerError && error.remoteError?.code === code;
}

/** Returns the error text to send to the calling peer, or undefined if the error is a bug. */
export function refusalText(error: unknown): string | undefined {
  if (error instanceof RedisError) return error.message;
  if (error instanceof CodecError) return `ERR ${error.message}`;
  return error instanceof StoreError ? `STORE ${error.code}` : undefined;
}

/**
 * True for an expected failure of a peer, its reply or a disk, which may be temporary. False for a
 * bug.
 */
export function isTransientError(error: unknown): error is Error {
  return error instanceof PeerError || refusalText(error) !== undefined;
}

export interface PeerRequest {
  readonly from: PeerId;
  readonly fromHost: string;
  /** Valid only during the current tick. */
  readonly body: Buffer;
  /**
   * An upper bound on the request's age, measured on this node's monotonic clock: every reply gives
   * the peer a reading of that clock, and every request echoes the latest one. Requests older than
   * 60 s are rejected before they reach a handler (rule: maximum message age). The bound is within
   * 300 ms for timed messages (peer-messages.ts), and otherwise includes the link's idle time.
   */
  readonly ageMs: number;
  /**
   * How long a gap in traffic may have delayed this request, if there was one. During that gap the
   * peer may have marked this node down and retried elsewhere.
   */
  readonly delayedMs?: number | undefined;
  /**
   * Sends a partial reply ahead of the final one. A part that exceeds the maximum frame size
   * fails the call.
   */
  sendPart(body: Buffer): void;
}

/** Receives a partial reply. The body is valid only during the current tick. */
export type PartListener = (body: Buffer) => void;

/**
 * Handles a peer request and returns the reply body. A thrown `RedisError` reaches the caller as a
 * `refused` error with the same text.
 */
export type PeerRequestHandler = (request: PeerRequest) => MaybePromise<Buffer>;

/** Throws a `RedisError` if the peer's request must not reach its handler. */
export type PeerGuard = (from: PeerId, access: Exclude<PeerAccess, 'open'>) => void;

/** `dialled` is the peer's address as `host:port`, or undefined if the peer opened the link. */
export type OutdatedPeerListener = (peer: PeerId, dialled: string | undefined) => void;

/** Totals over all links since startup. */
export interface SentCounts {
  frames: number;
  messages: number;
}

/** What the failure detector observes of one peer. */
export interface PeerTraffic {
  /** Increases whenever data arrives on the outbound link to the peer. */
  readonly receiveCount: number;
  /** Counts the foreground requests in both directions (peer-messages.ts). */
  readonly foregroundCount: number;
  /** True if this node is waiting for a reply from the peer. */
  readonly hasPendingCalls: boolean;
}

export const noTraffic: PeerTraffic = {
  receiveCount: 0,
  foregroundCount: 0,
  hasPendingCalls: false,
};

/** Numbers of authenticated links, inbound and outbound. */
export interface LinkCounts {
  readonly open: number;
  readonly plaintext: number;
  /** Links that are still to be replaced after a change of secrets or certificates. */
  readonly renewing: number;
}

export interface Transport {
  linkCounts(): LinkCounts;
  readonly sent: Readonly<SentCounts>;
  readonly busy: BusyPeriods;
  /** The listening port, or 0 before `start`. */
  readonly port: number;
  /** Starts listening under the given 20-byte node ID. Register all handlers first. */
  start(nodeId: Buffer): Promise<void>;
  /** Closes all links. Calls in flight fail with `lost`. */
  stop(): Promise<void>;

  /** Registers the handler for a kind of request (peer-messages.ts). */
  handle(kind: number, handler: PeerRequestHandler): void;
  /** Sets the check that precedes the handlers of all requests that are not open to every node. */
  setGuard(guard: PeerGuard): void;

  /**
   * Keeps a link to this address, reconnecting with backoff. Repeated calls have no effect.
   * Dialling stops if the address turns out to be this node's own (see `onOwnAddress`).
   */
  dial(address: PeerAddress): void;
  stopDialling(address: PeerAddress): void;
  /** All IP addresses of a host. An IP address resolves to itself, synchronously. */
  resolve(host: string): MaybePromise<readonly string[]>;

  /**
   * Sends a request and resolves with the reply body. Rejects with a `PeerError`. `onPart` receives
   * the handler's partial replies in order, until the call ends.
   *
   * A lazy request and its reply each wait for the next frame on their link, or for `lazyDelayMs`.
   */
  call(
    peer: PeerId,
    kind: number,
    body: Buffer,
    timeoutMs: number,
    onPart?: PartListener,
    isLazy?: boolean,
  ): Deferred<Buffer>;
  /**
   * Runs the callback once at the end of this tick, before buffered messages are sent. Its calls and
   * replies go out in the same flush.
   */
  beforeFlush(run: () => void): void;
  /**
   * Sends buffered frames now instead of at the end of the tick. Messages that follow in this tick wait
   * for the next one, so that a busy link needs no additional frame.
   */
  flush(): void;
  /** Sends the waiting lazy messages at the end of this tick. */
  flushLazy(): void;
  /** Fails all pending calls to the peer with `timeout`. Call it when the peer is marked down. */
  failPendingCalls(peer: PeerId): void;
  isConnected(peer: PeerId): boolean;
  /** Reconnects immediately, skipping any backoff, because the peer is known to be up. */
  redial(peer: PeerId): void;
  /**
   * Resolves once the peer has no open inbound link, which means that all its requests have
   * arrived.
   */
  inboundClosed(peer: PeerId): Deferred<void>;
  /** Sends a heartbeat to all peers immediately, for use during a long tick. */
  sendHeartbeat(): void;
  /** Tells all peers immediately that this node may be silent for `busyMs`. Does nothing for 0. */
  announceBusy(busyMs: number): void;
  /** The result is valid only during the current tick. */
  traffic(peer: PeerId): PeerTraffic;
  /** Makes the age of the next requests to the peer precise, which may delay them by a round trip. */
  refreshToken(peer: PeerId, maxAgeMs?: number): void;

  /**
   * These listeners run synchronously when an outbound link becomes ready or is lost. A lost link
   * is redialled immediately, and calls are queued meanwhile. The peer is reported as unreachable
   * only if that fails, because a broken link alone does not mean that its process has died.
   */
  onConnected(listener: (peer: PeerId, address: PeerAddress) => void): void;
  onDisconnected(listener: (peer: PeerId) => void): void;
  onUnreachable(listener: (peer: PeerId) => void): void;
  /** Reports each refusal of an authenticated peer whose protocol is too old. */
  onOutdated(listener: OutdatedPeerListener): void;
  /** Reports a dialled address that belongs to this node. The address is not dialled again. */
  onOwnAddress(listener: (address: PeerAddress) => void): void;
}
