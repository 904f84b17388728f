/**
 * The sockets on which clients arrive: one server for each address of `bind`, plain or with TLS,
 * and one for `unixsocket`.
 */
import { chmodSync, lstatSync, unlinkSync } from 'node:fs';
import { createServer, type ListenOptions, type Server, type Socket } from 'node:net';
import { createServer as createTlsServer, type TlsOptions as NodeTlsOptions } from 'node:tls';
import { ListenError, ownPort } from '../../base/runtime/listening.ts';
import { withSharedReads } from '../../base/runtime/shared-reads.ts';
import { certificateFault } from './client-certificates.ts';

export interface TlsOptions extends NodeTlsOptions {
  /** Returns the options for the next handshake: a new object once the CA directory has changed. */
  refresh(): TlsOptions;
}

export interface ClientListener {
  /** 0 for a path. */
  readonly port: number;
  /** Accepts no more connections; calls back when the last one is closed. */
  close(): Promise<void>;
}

export interface TlsListener extends ClientListener {
  /** Later connections are greeted with these certificates. */
  renew(options: TlsOptions): void;
}

export interface ListenerEvents {
  /** Maximum number of connections that the kernel queues ahead of `onConnection`. */
  readonly backlog: number;
  /**
   * The bytes of its `data` events are borrowed for the turn. `path`: where it came, if that is a
   * Unix socket.
   */
  onConnection(socket: Socket, path?: string): void;
  onError(error: Error): void;
  /** A client did not finish its greeting with TLS. */
  onRefused(reason: string, socket: Socket): void;
}

const socketOptions = { allowHalfOpen: true, noDelay: true } as const;
/** A client that does not finish its handshake holds a descriptor for so long. */
const handshakeMs = 10_000;

/** Rejects with a ListenError. */
export function listenForClients(
  host: string,
  port: number,
  events: ListenerEvents,
): Promise<ClientListener> {
  return listen(plainServer(events.onConnection), { host, port, ...ownPort }, events);
}

/**
 * The same with TLS. A connection is the client's once both have greeted each other; until then it
 * ends when either side wants it to, and holds up no stop.
 */
export async function listenWithTls(
  host: string,
  port: number,
  events: ListenerEvents,
  options: TlsOptions,
): Promise<TlsListener> {
  const greeted = new Map<string, Socket>();
  let current = options;
  const all = { ...options, noDelay: true, handshakeTimeout: handshakeMs };
  const server = createTlsServer(all, (socket) => {
    greeted.delete(peerOf(socket));
    const fault = certificateFault(socket, current.rejectUnauthorized === true);
    if (fault !== undefined) {
      events.onRefused(fault, socket);
      socket.destroy();
      return;
    }
    socket.allowHalfOpen = true;
    events.onConnection(socket);
  });
  server.on('connection', (socket: Socket) => {
    const peer = peerOf(socket);
    greeted.set(peer, socket);
    socket.once('close', () => greeted.delete(peer));
  });
  server.on('tlsClientError', (error: Error & { reason?: string }, socket) => {
    // Without a reason it went away or fell silent, as those do that only look for an open port.
    const reason = socket.authorizationError ?? error.reason;
    if (reason) events.onRefused(String(reason), socket);
    socket.destroy();
  });
  const listener = await listen(server, { host, port, ...ownPort }, events);
  const renew = (next: TlsOptions): void => {
    if (next === current) return;
    server.setSecureContext(next);
    current = next;
    // Of these two the server itself keeps account.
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
    for (const socket of greeted.values()) socket.destroy();
    return closed;
  };
  return { port: listener.port, close, renew };
}

function peerOf({ remoteAddress, remotePort }: Socket): string {
  return `${remoteAddress} ${remotePort}`;
}

/**
 * An empty file there is replaced, as is a socket that an ended process has left. `mode`: 0 for
 * that of the umask.
 */
export async function listenAtPath(
  path: string,
  mode: number,
  events: ListenerEvents,
): Promise<ClientListener> {
  const there = lstatSync(path, { throwIfNoEntry: false });
  if (there?.isDirectory() || there?.size) throw new ListenError(path, 'EEXIST');
  if (there !== undefined) unlinkSync(path);
  const server = plainServer((socket) => events.onConnection(socket, path));
  const listener = await listen(server, { path, exclusive: true }, events);
  if (mode !== 0) chmodSync(path, mode);
  return listener;
}

function plainServer(onConnection: (socket: Socket) => void): Server {
  const server = createServer({ ...socketOptions, pauseOnConnect: true });
  return server.on('connection', (socket) => onConnection(withSharedReads(socket)));
}

function listen(
  server: Server,
  at: ListenOptions,
  events: ListenerEvents,
): Promise<ClientListener> {
  return new Promise((resolve, reject) => {
    const failed = ({ code = '', message }: NodeJS.ErrnoException): void =>
      reject(new ListenError(at.path ?? `${at.host}:${at.port}`, code, message));
    server.once('error', failed);
    server.listen({ ...at, backlog: events.backlog }, () => {
      server.off('error', failed);
      server.on('error', (error) => events.onError(error));
      const bound = server.address();
      resolve({
        port: typeof bound === 'object' && bound !== null ? bound.port : 0,
        close: () => new Promise((closed) => server.close(() => closed())),
      });
    });
  });
}
