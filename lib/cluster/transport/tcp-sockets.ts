/**
 * The TCP implementation of `Sockets`. Keep logic out of this file: `peer-transport.ts` also runs
 * in the simulator, while this file is tested only on a real network.
 */
import dns from 'node:dns';
import { createServer, isIP, type Socket as NetSocket, connect as netConnect } from 'node:net';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { Log } from '../../base/runtime/interfaces.ts';
import { exclusiveListenOptions, ListenError } from '../../base/runtime/listening.ts';
import { sharedReads, withSharedReads } from '../../base/runtime/shared-reads.ts';
import { writeParts } from '../../base/runtime/socket-writes.ts';
import type { Listener, Socket, SocketEvents, Sockets } from './sockets.ts';
import type { PeerAddress } from './transport.ts';

export class TcpSockets implements Sockets {
  readonly #log: Log;
  readonly #portDirective: string;

  constructor(log: Log, portDirective = 'peer-port') {
    this.#log = log;
    this.#portDirective = portDirective;
  }

  listen({ host, port }: PeerAddress, accept: (socket: Socket) => SocketEvents): Promise<Listener> {
    return new Promise((resolve, reject) => {
      const server = createServer({ noDelay: true, pauseOnConnect: true });
      const failed = ({ code = '', message }: NodeJS.ErrnoException): void =>
        reject(new ListenError(`${host}:${port}`, code, message, this.#portDirective));
      server.once('error', failed);
      server.on('connection', (raw) => {
        const socket = new TcpSocket(withSharedReads(raw));
        socket.listen(accept(socket));
      });
      server.listen({ host, port, ...exclusiveListenOptions }, () => {
        server.off('error', failed);
        server.on('error', ({ message }) => this.#log.warning(`cannot accept peers: ${message}`));
        const bound = server.address();
        resolve({
          port: typeof bound === 'object' && bound !== null ? bound.port : port,
          close: () => new Promise((closed) => server.close(() => closed())),
        });
      });
    });
  }

  resolve(host: string): MaybePromise<readonly string[]> {
    if (isIP(host) !== 0) return [host];
    return new Promise<readonly string[]>((resolve, reject) => {
      dns.lookup(host, { all: true }, (error, found) => {
        if (error) reject(error);
        else resolve(found.map(({ address }) => address));
      });
    });
  }

  connect({ host, port }: PeerAddress, events: SocketEvents): Socket {
    const socket = new TcpSocket(netConnect({ host, port, noDelay: true, onread: sharedReads }));
    socket.listen(events);
    return socket;
  }
}

class TcpSocket implements Socket {
  readonly #raw: NetSocket;
  /**
   * Empty if the connection closed before its address was read, so it does not count as loopback.
   */
  #host: string;
  #failure = 'closed by the other side';
  #destroyed = false;

  constructor(raw: NetSocket) {
    this.#raw = raw;
    this.#host = raw.remoteAddress ?? '';
  }

  get remoteHost(): string {
    return this.#host;
  }

  get isLoopback(): boolean {
    return /^(::1$|(::ffff:)?127\.)/.test(this.#host);
  }

  get unsentBytes(): number {
    return this.#raw.writableLength;
  }

  /**
   * Attaches the callbacks. Half-closed connections are not supported: an end or an error closes
   * the socket.
   */
  listen(events: SocketEvents): void {
    const raw = this.#raw;
    raw.on('connect', () => {
      this.#host = raw.remoteAddress ?? this.#host;
      if (!this.#destroyed) events.onOpen();
    });
    raw.on('data', (bytes: Buffer) => {
      if (!this.#destroyed) events.onBytes(bytes);
    });
    raw.on('end', () => raw.destroy());
    raw.on('error', ({ message }) => {
      this.#failure = message;
    });
    raw.on('close', () => {
      if (!this.#destroyed) events.onClose(this.#failure);
    });
  }

  write(parts: readonly Buffer[]): void {
    writeParts(this.#raw, parts);
  }

  destroy(): void {
    this.#destroyed = true;
    this.#raw.destroy();
  }
}
