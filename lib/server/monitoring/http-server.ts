/** Serves the monitoring routes on `metrics-port` and on the socket for container health checks. */
import { once } from 'node:events';
import { lstatSync, unlinkSync } from 'node:fs';
import { createServer, type ServerResponse } from 'node:http';
import { connect, type ListenOptions } from 'node:net';
import type { Log } from '../../base/runtime/interfaces.ts';
import { exclusiveListenOptions, ListenError, listenOnAll } from '../../base/runtime/listening.ts';
import { isLoopback } from '../clients/admission.ts';
import { type HttpResponse, type Monitored, respond } from './routes.ts';

export interface HttpListener {
  /** The bound TCP port, or 0 for a Unix socket. */
  readonly port: number;
  close(): Promise<void>;
}

/** Serves the monitoring routes on every `bind` address. Rejects with a `ListenError`. */
export async function serveOnPort(
  binds: readonly string[],
  port: number,
  monitored: Monitored,
  log: Log,
): Promise<readonly HttpListener[]> {
  const bound = await listenOnAll(binds, port, (host) =>
    listen({ host, port, ...exclusiveListenOptions }, monitored, log),
  );
  return bound.listeners;
}

/** Replaces the socket of a killed process, but neither a live socket nor any other file. */
export async function serveOnSocket(
  path: string,
  monitored: Monitored,
  log: Log,
): Promise<HttpListener> {
  if (await isStaleSocket(path)) unlinkSync(path);
  return listen({ path, exclusive: true }, monitored, log);
}

async function isStaleSocket(path: string): Promise<boolean> {
  if (!lstatSync(path, { throwIfNoEntry: false })?.isSocket()) return false;
  const socket = connect({ path });
  try {
    await once(socket, 'connect');
    return false;
  } catch (error) {
    return (error as NodeJS.ErrnoException).code === 'ECONNREFUSED';
  } finally {
    socket.destroy();
  }
}

async function listen(
  address: ListenOptions,
  monitored: Monitored,
  log: Log,
): Promise<HttpListener> {
  const server = createServer(({ method = '', url = '', headers, socket }, response) => {
    const isLocal = address.path !== undefined || isLoopback(socket.remoteAddress ?? '');
    const { host = '', authorization } = headers;
    const client = address.path ?? `${socket.remoteAddress}:${socket.remotePort}`;
    respond({ method, url, isLocal, address: client, host, authorization }, monitored).then(
      (result) => send(response, result),
      (error: unknown) => {
        log.warning('monitoring request failed', { reason: String(error) });
        send(response, { status: 500, text: 'internal error; see the server log' });
      },
    );
  });
  try {
    await once(server.listen(address), 'listening');
  } catch (error) {
    const { code = '', message } = error as NodeJS.ErrnoException;
    if (address.path !== undefined) throw error;
    throw new ListenError(`${address.host}:${address.port}`, code, message, 'metrics-port');
  }
  server.on('error', ({ message }) =>
    log.warning('cannot accept an HTTP connection', { reason: message }),
  );
  return {
    port: address.port ?? 0,
    close: () =>
      new Promise((closed) => {
        server.close(() => closed());
        server.closeAllConnections();
      }),
  };
}

function send(response: ServerResponse, { status, headers, text }: HttpResponse): void {
  const defaults = { 'content-type': 'text/plain; charset=utf-8', 'cache-control': 'no-store' };
  response.writeHead(status, { ...defaults, ...headers }).end(`${text.trimEnd()}\n`);
}
