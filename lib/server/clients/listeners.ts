/**
 * Listening sockets for clients: a TCP or TLS server for each `bind` address, and one for
 * `unixsocket`.
 */
import { chmodSync, lstatSync, unlinkSync } from 'node:fs';
import { createServer, type ListenOptions, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer, type TlsOptions as NodeTlsOptions } from 'node:tls';
import { exclusiveListenOptions, ListenError } from '../../base/runtime/listening.ts';
import { withSharedReads } from '../../base/runtime/shared-reads.ts';
import { certificateError } from './client-certificates.ts';

export interface TlsOptions extends NodeTlsOptions {
  /** Returns the options for the next handshake: a new object once the CA directory has changed. */
  refresh(): TlsOptions;
}

export interface ClientListener {
  /** The bound TCP port, or 0 for a Unix socket. */
  readonly port: number;
  /** Stops accepting connections. Resolves when the last connection has closed. */
  close(): Promise<void>;
}

export interface TlsListener extends ClientListener {
  /** Replaces the certificates and options used for new connections. */
  renew(options: TlsOptions): void;
}

export interface ListenerEvents {
  /** Maximum number of connections that the kernel queues ahead of `onConnection`. */
  readonly backlog: number;
  /**
   * Called for each new connection. The buffers of the socket's `data` events are valid only during
   * the current tick. `path` is set for a Unix socket.
   */
  onConnection(socket: Socket, path?: string): void;
  onError(error: Error): void;
  /** Called when a client fails the TLS handshake. */
  onHandshakeFailed(reason: string, socket: Socket): void;
}

const socketOptions = { allowHalfOpen: true, noDelay: true } as const;
/** Limits how long an unfinished TLS handshake can hold a file descriptor. */
const handshakeTimeoutMs = 10_000;

/** Listens for plain TCP connections. Rejects with a `ListenError`. */
export function listenForClients(
  host: string,
  port: number,
  events: ListenerEvents,
): Promise<ClientListener> {
  return listen(
    createPlainServer(events.onConnection),
    { host, port, ...exclusiveListenOptions },
    events,
  );
}

/**
 * Listens for TLS connections and passes each to `onConnection` after its handshake. During the
 * handshake a connection cannot be half-open and does not delay shutdown.
 */
export async function listenWithTls(
  host: string,
  port: number,
  events: ListenerEvents,
  options: TlsOptions,
): Promise<TlsListener> {
  const handshaking = new Map<string, Socket>();
  let current = options;
  const serverOptions = { ...options, noDelay: true, handshakeTimeout: handshakeTimeoutMs };
  const server = createTlsServer(serverOptions, (socket) => {
    handshaking.delete(peerOf(socket));
    const error = certificateError(socket, current.rejectUnauthorized === true);
    if (error !== undefined) {
      events.onHandshakeFailed(error, socket);
      socket.destroy();
      return;
    }
    socket.allowHalfOpen = true;
    events.onConnection(socket);
  });
  server.on('connection', (socket: Socket) => {
    const peer = peerOf(socket);
    handshaking.set(peer, socket);
    socket.once('close', () => handshaking.delete(peer));
  });
  server.on('tlsClientError', (error: Error & { reason?: string }, socket) => {
    // An error without a reason is a disconnect or a timeout, typically a port probe, and is not
    // reported.
    const reason = socket.authorizationError ?? error.reason;
    if (reason) events.onHandshakeFailed(String(reason), socket);
    socket.destroy();
  });
  const listener = await listen(server, { host, port, ...exclusiveListenOptions }, events);
  const renew = (next: TlsOptions): void => {
    if (next === current) return;
    server.setSecureContext(next);
    current = next;
    // These two options are properties of the server, so `setSecureContext` does not update them.
    const { requestCert, rejectUnauthorized } = next;
    Object.assign(server, { requestCert, rejectUnauthorized });
  };
  server.prependListener('connection', () => {
    try {
      renew(current.refresh());
    } catch {
      // The CA directory cannot be listed at the moment. The loaded certificates remain in use.
    }
  });
  const close = (): Promise<void> => {
    const closed = listener.close();
    for (const socket of handshaking.values()) socket.destroy();
    return closed;
  };
  return { port: listener.port, close, renew };
}

function peerOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}

/**
 * Listens on a Unix socket, replacing a stale socket or an empty file at `path`. If `mode` is 0,
 * the umask determines the permissions.
 */
export async function listenOnUnixSocket(
  path: string,
  mode: number,
  events: ListenerEvents,
): Promise<ClientListener> {
  const existing = lstatSync(path, { throwIfNoEntry: false });
  if (existing?.isDirectory() || existing?.size) throw new ListenError(path, 'EEXIST');
  if (existing !== undefined) unlinkSync(path);
  const server = createPlainServer((socket) => events.onConnection(socket, path));
  const listener = await listen(server, { path, exclusive: true }, events);
  if (mode !== 0) chmodSync(path, mode);
  return listener;
}

function createPlainServer(onConnection: (socket: Socket) => void): Server {
  const server = createServer({ ...socketOptions, pauseOnConnect: true });
  return server.on('connection', (socket) => onConnection(withSharedReads(socket)));
}

function listen(
  server: Server,
  address: ListenOptions,
  events: ListenerEvents,
): Promise<ClientListener> {
  return new Promise((resolve, reject) => {
    const onListenError = ({ code = '', message }: NodeJS.ErrnoException): void =>
      reject(new ListenError(address.path ?? `${address.host}:${address.port}`, code, message));
    server.once('error', onListenError);
    server.listen({ ...address, backlog: events.backlog }, () => {
      server.off('error', onListenError);
      server.on('error', (error) => events.onError(error));
      const bound = server.address();
      resolve({
        port: typeof bound === 'object' && bound !== null ? bound.port : 0,
        close: () => new Promise((closed) => server.close(() => closed())),
      });
    });
  });
}
