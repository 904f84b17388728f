/**
 * The door to the other nodes: requests with an answer, over links that are dialled for ever.
 * `peer-transport.ts` is the one implementation, over the sockets of TCP or of the simulator; both
 * pass `spec/contract/transport-contract.ts`.
 *
 * A peer is known by its node id (40 hex digits), which its handshake has proved. Each node dials
 * all others and calls over the links that it dialled; it answers over those that it accepted.
 *
 * Bodies that come in, of requests and of answers, are borrowed for the turn. The caller must not
 * change a body after handing it over, but may use it for several calls.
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
import type { Deferred, Later } from '../../base/later.ts';

export type PeerId = string;

export interface PeerAddress {
  readonly host: string;
  readonly port: number;
}

const peerErrorCodes = {
  unreachable: 'there is no link to the peer; nothing was sent',
  overloaded: 'the queue of the link is full; nothing was sent',
  lost: 'the link broke after the request was sent',
  timeout: 'the peer did not answer in time',
  refused: 'the peer refused the request',
} as const;

export type PeerErrorCode = keyof typeof peerErrorCodes;

/** `refused`: the message is the one of the handler's error, a whole RESP error text. */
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

  /** False if the peer has certainly not seen the request. */
  get wasSent(): boolean {
    return this.code !== 'unreachable' && this.code !== 'overloaded';
  }
}

/** True if a peer refused a request with this code. */
export function isRefusedWith(error: unknown, code: ErrorCode | StoreErrorCode): boolean {
  return error instanceof PeerError && error.remoteError?.code === code;
}

/** What the caller is told of a handler's error; undefined: it is a bug of this program. */
export function refusalText(error: unknown): string | undefined {
  if (error instanceof RedisError) return error.message;
  if (error instanceof CodecError) return `ERR ${error.message}`;
  return error instanceof StoreError ? `STORE ${error.code}` : undefined;
}

/** Whether the error comes from another node, from its answer or from a disk, and may pass. */
export function mayPass(error: unknown): error is Error {
  return error instanceof PeerError || refusalText(error) !== undefined;
}

export interface Request {
  readonly from: PeerId;
  /** The host that the request comes from. */
  readonly fromHost: string;
  /** Borrowed for the turn. */
  readonly body: Buffer;
  /**
   * The request was sent at most so long ago, by this node's own monotonic clock: every answer
   * gives the peer a reading of it, and every request returns the latest one. Requests older than
   * 60 s are refused before a handler sees them (rule: message age).
   */
  readonly ageMs: number;
  /**
   * For how long nothing came from the peer after it had sent this, as far as is known: it may
   * have given this node up meanwhile, and asked another one. Left out: the link was not silent.
   */
  readonly heldMs?: number | undefined;
}

/** Answers now or later. If it throws a RedisError, the caller gets a `refused` with its text. */
export type Handler = (request: Request) => Later<Buffer>;

export interface Transport {
  /** The port listened on; 0 before `start`. */
  readonly port: number;
  /** Listens under this id (20 bytes). All handlers must be set before. */
  start(nodeId: Buffer): Promise<void>;
  /** Ends every link; what is under way fails with `lost`. */
  stop(): Promise<void>;

  /** Sets the handler of a kind (1..200; higher ones belong to the transport). */
  handle(kind: number, handler: Handler): void;

  /**
   * Dials this address for ever, with back-off. Repeated calls change nothing. If the address leads
   * to this node itself, dialling stops (`onOwnAddress`).
   */
  dial(address: PeerAddress): void;
  forget(address: PeerAddress): void;
  /** All IP addresses of a host. An IP address resolves to itself, synchronously. */
  resolve(host: string): Later<readonly string[]>;

  /** Fails with a PeerError. */
  call(peer: PeerId, kind: number, body: Buffer, timeoutMs: number): Deferred<Buffer>;
  /**
   * Calls `run` once, when this turn is over and before its calls are sent; `run` may make more
   * calls.
   */
  beforeFlush(run: () => void): void;
  /** Sends now what would leave when this turn is over. */
  flush(): void;
  /** The peer counts as down: calls that wait for its answer fail with `timeout`. */
  giveUp(peer: PeerId): void;
  isConnected(peer: PeerId): boolean;
  /** The peer is known to be there: if it is to be dialled again later, that happens now. */
  redial(peer: PeerId): void;
  /** Settles once no link is open that the peer has dialled: all that came over it has arrived. */
  hungUp(peer: PeerId): Deferred<void>;
  /** Tells all peers that this node is alive, though its turn is not over. */
  showLife(): void;
  /** Grows whenever something arrives from the peer on the link that was dialled to it. */
  heard(peer: PeerId): number;

  /**
   * Listeners are called in the turn in which a dialled link becomes ready for calls, or is lost. A
   * link that is lost is dialled again at once, and calls wait for that. Only if it fails the peer
   * is unreachable: its process may have ended, while a broken link alone says nothing of it.
   */
  onConnected(listener: (peer: PeerId, address: PeerAddress) => void): void;
  onDisconnected(listener: (peer: PeerId) => void): void;
  onUnreachable(listener: (peer: PeerId) => void): void;
  /** An address that was dialled leads to this node itself; it is not dialled again. */
  onOwnAddress(listener: (address: PeerAddress) => void): void;
}
