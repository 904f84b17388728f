/**
 * Byte streams as the transport needs them, so that TCP and the simulated network are each a small
 * file and everything above (handshake, frames, deadlines, reconnecting) is the same code over
 * either.
 */
import type { Later } from '../../base/later.ts';
import type { PeerAddress } from './transport.ts';

/**
 * Events of one socket; each called in a turn of its own. `onClose` comes once, last, when the
 * other side or the network has ended it; nothing is called after `destroy`.
 */
export interface SocketEvents {
  /** Called for a socket that was connected; an accepted one is open from the start. */
  onOpen(): void;
  /** `bytes` are borrowed for the turn. */
  onBytes(bytes: Buffer): void;
  onClose(reason: string): void;
}

export interface Socket {
  /** The host of the other end, once the socket is open. */
  readonly remoteHost: string;
  readonly isLoopback: boolean;
  /** Bytes handed over that the network has not taken yet. */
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
   * `accept` makes the events of each new connection, which is open already. Port 0: any free one.
   * Fails with a ListenError.
   */
  listen(address: PeerAddress, accept: (socket: Socket) => SocketEvents): Promise<Listener>;
  /** All IP addresses of a host. An IP address resolves to itself, synchronously. */
  resolve(host: string): Later<readonly string[]>;
  connect(address: PeerAddress, events: SocketEvents): Socket;
}
