/**
 * Adds TLS to `Sockets`. Encrypted and plaintext links share the peer port, so that a ring can
 * switch one node at a time: an acceptor tells them apart by their first byte.
 */

import type { ConnectionOptions, TlsOptions } from 'node:tls';
import { tlsHandshakeByte } from './handshake.ts';
import type { Socket, SocketEvents, Sockets } from './sockets.ts';
import { TlsSession } from './tls-session.ts';

export interface PeerTls {
  /** If false, a dialler whose TLS handshake fails connects again in plaintext. */
  readonly isRequired: boolean;
  readonly incoming: TlsOptions;
  readonly outgoing: ConnectionOptions;
}

/** `currentTls` is called for each connection. If it returns undefined, the socket is not wrapped. */
export function withTls(sockets: Sockets, currentTls: () => PeerTls | undefined): Sockets {
  return {
    resolve: (host) => sockets.resolve(host),
    listen: (address, accept) =>
      sockets.listen(address, (socket) => {
        const tls = currentTls();
        return tls === undefined ? accept(socket) : new NegotiatingSocket(tls, { socket, accept });
      }),
    connect: (address, events) => {
      const tls = currentTls();
      const connect: Connect = (receiver) => sockets.connect(address, receiver);
      return tls === undefined ? connect(events) : new NegotiatingSocket(tls, { connect, events });
    },
  };
}

type Connect = (events: SocketEvents) => Socket;

type Origin =
  | { readonly connect: Connect; readonly events: SocketEvents }
  | { readonly socket: Socket; accept(socket: Socket): SocketEvents };

/** A socket that opens once it is known to be either encrypted or plaintext. */
class NegotiatingSocket implements Socket, SocketEvents {
  isNegotiating = true;
  channelBinding: Buffer | undefined;
  readonly #tls: PeerTls;
  readonly #events: SocketEvents;
  /** Undefined for an accepted socket. */
  readonly #connect: Connect | undefined;
  #inner: Socket;
  #session: TlsSession | undefined;

  constructor(tls: PeerTls, origin: Origin) {
    this.#tls = tls;
    if ('connect' in origin) {
      this.#connect = origin.connect;
      this.#events = origin.events;
      this.#inner = origin.connect(this);
    } else {
      this.#inner = origin.socket;
      this.#events = origin.accept(this);
    }
  }

  get remoteHost(): string {
    return this.#inner.remoteHost;
  }

  get isLoopback(): boolean {
    return this.#inner.isLoopback;
  }

  get unsentBytes(): number {
    return this.#inner.unsentBytes + (this.#session?.unsentBytes ?? 0);
  }

  write(parts: readonly Buffer[]): void {
    (this.#session ?? this.#inner).write(parts);
  }

  destroy(): void {
    this.#session?.destroy();
    this.#inner.destroy();
  }

  onOpen(): void {
    this.#startSession().dial(this.#tls.outgoing);
  }

  onBytes(bytes: Buffer): void {
    if (this.isNegotiating && this.#session === undefined) {
      if (bytes[0] === tlsHandshakeByte) this.#startSession().accept(this.#tls.incoming);
      else this.#open(undefined);
    }
    if (this.#session === undefined) this.#events.onBytes(bytes);
    else this.#session.receive(bytes);
  }

  onClose(reason: string): void {
    this.destroy();
    const hasFailed = this.isNegotiating && this.#session !== undefined;
    if (hasFailed) this.#events.onTlsFailure?.(reason);
    if (hasFailed && this.#connect !== undefined && !this.#tls.isRequired) {
      this.isNegotiating = false;
      this.#session = undefined;
      this.#inner = this.#connect(this.#events);
    } else this.#events.onClose(reason);
  }

  #startSession(): TlsSession {
    this.#events.onTlsStart?.();
    this.#session = new TlsSession(this.#inner, {
      onSecure: (channelBinding) => this.#open(channelBinding),
      onBytes: (bytes) => this.#events.onBytes(bytes),
      onFailure: (reason) => this.onClose(reason),
    });
    return this.#session;
  }

  #open(channelBinding: Buffer | undefined): void {
    this.isNegotiating = false;
    this.channelBinding = channelBinding;
    this.#events.onOpen();
  }
}
