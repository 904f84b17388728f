/**
 * The byte-stream interface under the peer transport. TCP and the simulated network both implement
 * it, so they share the code for handshakes, framing, deadlines and reconnecting.
 */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { PeerAddress } from './transport.ts';

/**
 * Socket callbacks, each invoked in its own tick. `onClose` is called last, and once, when the peer
 * or the network ends the connection. Nothing is called after `destroy`.
 */
export interface SocketEvents {
  /** Called when the socket opens. An accepted one starts open, unless it `isNegotiating`. */
  onOpen(): void;
  onTlsStart?(): void;
  /** Followed by `onClose`, or by `onOpen` if the socket falls back to plaintext. */
  onTlsFailure?(reason: string): void;
  /** `bytes` is valid only during this tick. */
  onBytes(bytes: Buffer): void;
  onClose(reason: string): void;
}

export interface Socket {
  /** The host of the other end, once the socket is open. */
  readonly remoteHost: string;
  readonly isLoopback: boolean;
  /** True until the two ends have settled whether to use TLS. */
  readonly isNegotiating?: boolean;
  /** A value that only the two ends of this TLS session know. Undefined for plaintext. */
  readonly channelBinding?: Buffer | undefined;
  /** Number of bytes written but not yet handed to the network. */
  readonly unsentBytes: number;
  /** The caller must not change the bytes afterwards. */
  write(parts: readonly Buffer[]): void;
  /** Closes the socket at once; unsent bytes are dropped. */
  destroy(): void;
}

export interface Listener {
  readonly port: number;
  close(): Promise<void>;
}

export interface Sockets {
  /**
   * Listens on an address; port 0 picks any free port. `accept` receives each new, already open
   * connection and returns its callbacks. Rejects with a `ListenError`.
   */
  listen(address: PeerAddress, accept: (socket: Socket) => SocketEvents): Promise<Listener>;
  /** All IP addresses of a host. An IP address resolves to itself, synchronously. */
  resolve(host: string): MaybePromise<readonly string[]>;
  connect(address: PeerAddress, events: SocketEvents): Socket;
}
