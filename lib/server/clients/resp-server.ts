/**
 * The server for Redis clients. It accepts or rejects connections, flushes their replies and closes
 * connections that exceed their limits.
 *
 * A completed reply only marks its connection as woken; a single commit can complete hundreds of
 * replies. After the event loop has polled all connections, each marked connection sends its output
 * in one write, so clients wake up together, as with Redis' beforeSleep. The flush runs in the same
 * iteration as the commit. If it ran one iteration later, the clients would split into two
 * alternating groups and the number of commits would double.
 */

import type { Socket } from 'node:net';
import { noop } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import { listenOnAll } from '../../base/runtime/listening.ts';
import type { Dispatch } from '../../commands/core/dispatch.ts';
import { redisVersionOf } from '../../commands/protocol/redis-version.ts';
import { Session } from '../../commands/session/session.ts';
import type { UserRegistry } from '../../commands/session/users.ts';
import type { Settings } from '../../commands/settings/settings.ts';
import { OutputPages } from '../../redis/resp/resp-writer.ts';
import { admissionError, isLoopback } from './admission.ts';
import { certificateIdentities } from './client-certificates.ts';
import type { ClientRegistry } from './client-registry.ts';
import { Connection, type ConnectionDeps } from './connection.ts';
import { ConnectionScheduler } from './connection-scheduler.ts';
import { ClientLimits, sweepPeriodMs } from './limits.ts';
import {
  type ClientListener,
  type ListenerEvents,
  listenForClients,
  listenOnUnixSocket,
  listenWithTls,
  type TlsListener,
  type TlsOptions,
} from './listeners.ts';

interface TlsPort {
  readonly port: number;
  options(): TlsOptions;
}

export interface RespServerOptions {
  /** Addresses in the syntax of the `bind` directive, such as `*`, `-::*` or `127.0.0.1`. */
  readonly binds: readonly string[];
  /**
   * The plain TCP port. 0 selects a free port. If omitted, clients can connect only through TLS or
   * the Unix socket.
   */
  readonly port?: number;
  readonly tls?: TlsPort;
  /** Further ports that serve the same clients. */
  readonly secondary?: Pick<RespServerOptions, 'port' | 'tls'>;
  /** If `mode` is 0, the umask determines the socket's permissions. */
  readonly unixSocket?: { readonly path: string; readonly mode: number };
  /** How long `close` waits for commands in flight. */
  readonly closeMs?: number;
}

export interface RespServerDeps {
  readonly registry: ClientRegistry;
  readonly settings: Settings;
  readonly users: UserRegistry;
  readonly system: System;
  /** The clients of another server in this process, which count toward `maxclients` too. */
  readonly otherClients?: { readonly count: number } | undefined;
}

const defaultCloseMs = 2000;
/** Minimum interval between attack warnings, so that they cannot flood the log (as in Redis). */
const attackLogPeriodMs = 60_000;
const attackWarning =
  'Possible SECURITY ATTACK detected. A client sent POST or Host: to this port, which ' +
  'suggests a cross protocol scripting attack through a browser or web server. ' +
  'Connection aborted.';

export class RespServer {
  readonly #settings: Settings;
  readonly #users: UserRegistry;
  readonly #registry: ClientRegistry;
  readonly #otherClients: RespServerDeps['otherClients'];
  readonly #system: System;
  readonly #options: RespServerOptions;
  readonly #connectionDeps: ConnectionDeps;
  readonly #connections = new Set<Connection>();
  /** Connections to service at the end of this event-loop iteration. */
  #woken: Connection[] = [];
  readonly #listeners: ClientListener[] = [];
  readonly #tlsListeners: TlsListener[] = [];
  #lastChange: Promise<void> = Promise.resolve();
  #port = 0;
  #sweepTimer: Timer | undefined;
  #attackLoggedAtMs = Number.NEGATIVE_INFINITY;
  #closing: Promise<void> | undefined;
  #onLastClosed: (() => void) | undefined;

  constructor(dispatch: Dispatch, deps: RespServerDeps, options: RespServerOptions) {
    this.#settings = deps.settings;
    this.#users = deps.users;
    this.#registry = deps.registry;
    this.#otherClients = deps.otherClients;
    this.#system = deps.system;
    this.#options = options;
    this.#connectionDeps = {
      dispatch,
      registry: deps.registry,
      system: deps.system,
      limits: new ClientLimits(deps.settings),
      pages: new OutputPages(
        () => dispatch.heartbeat(),
        () => redisVersionOf(deps),
      ),
      scheduler: new ConnectionScheduler(deps.system),
      wake: (connection) => this.#wake(connection),
      onClosed: (connection) => this.#onClosed(connection),
      onHttpRequest: (session) => this.#logAttack(session),
      onInternalError: (error) => deps.system.timers.soon(() => raise(error)),
    };
    deps.users.onDefaultPasswordless = () => this.#authenticateAll();
  }

  /** The bound client port. Valid once `listen` has resolved. */
  get port(): number {
    return this.#port;
  }

  /** Opens all configured listeners. Rejects with a `ListenError`. */
  async listen(): Promise<void> {
    await this.#openListeners();
    this.#connectionDeps.scheduler.heartbeat();
    this.#sweepTimer = this.#system.timers.every(sweepPeriodMs, () => this.#sweep());
  }

  /**
   * Closes the listeners, so that new connections are refused, or opens them again. Calls take effect
   * in order. Rejects with a `ListenError` if a port has been taken meanwhile.
   */
  setAccepting(isAccepting: boolean): Promise<void> {
    const change = this.#lastChange.then(async () => {
      const isListening = this.#listeners.length > 0;
      if (this.#closing !== undefined || isAccepting === isListening) return;
      if (!isAccepting) return this.#closeListeners();
      await this.#openListeners().catch((error: unknown) => {
        this.#closeListeners();
        throw error;
      });
      if (this.#closing !== undefined) this.#closeListeners();
    });
    this.#lastChange = change.catch(noop);
    return change;
  }

  #closeListeners(): void {
    this.#tlsListeners.length = 0;
    for (const listener of this.#listeners.splice(0)) void listener.close();
  }

  async #openListeners(): Promise<void> {
    const { secondary, unixSocket } = this.#options;
    const events: ListenerEvents = {
      // Node.js would replace 0 with its default.
      backlog: Math.max(1, this.#settings.number('tcp-backlog')),
      onConnection: (socket, path) => this.#accept(socket, path),
      onError: ({ message }) =>
        this.#system.log.warning(`failed to accept a client connection: ${message}`),
      onHandshakeFailed: (reason, { remoteAddress, remotePort }) => {
        const client = formatEndpoint(remoteAddress, remotePort);
        this.#system.log.notice('client TLS handshake failed', { client, reason });
      },
    };
    if (secondary !== undefined) await this.#listenOnTcp(secondary, events);
    this.#port = await this.#listenOnTcp(this.#options, events);
    if (unixSocket !== undefined) {
      this.#listeners.push(await listenOnUnixSocket(unixSocket.path, unixSocket.mode, events));
    }
  }

  /** Returns the plain port, or else the TLS port, or else 0. */
  async #listenOnTcp(
    { port, tls }: Pick<RespServerOptions, 'port' | 'tls'>,
    events: ListenerEvents,
  ): Promise<number> {
    const { binds } = this.#options;
    let boundPort = 0;
    if (tls !== undefined) {
      const options = tls.options();
      const bound = await listenOnAll(binds, tls.port, (host, listenPort) =>
        listenWithTls(host, listenPort, events, options),
      );
      this.#tlsListeners.push(...bound.listeners);
      this.#listeners.push(...bound.listeners);
      boundPort = bound.port;
    }
    if (port !== undefined) {
      const bound = await listenOnAll(binds, port, (host, listenPort) =>
        listenForClients(host, listenPort, events),
      );
      this.#listeners.push(...bound.listeners);
      boundPort = bound.port;
    }
    return boundPort;
  }

  /**
   * Stops accepting connections and starting requests, waits up to `closeMs` for pending replies,
   * then closes all connections. Idempotent.
   */
  close(): Promise<void> {
    this.#closing ??= this.#close();
    return this.#closing;
  }

  async #close(): Promise<void> {
    const listenersClosed = this.#listeners.splice(0).map((listener) => listener.close());
    for (const connection of this.#connections) connection.kill('after-replies');
    if (this.#connections.size > 0) await this.#drain(this.#options.closeMs ?? defaultCloseMs);
    for (const connection of this.#connections) connection.kill('now');
    this.#sweepTimer?.cancel();
    await Promise.all(listenersClosed);
  }

  /** Resolves when the last connection has closed, or after `limitMs`. */
  #drain(limitMs: number): Promise<void> {
    return new Promise((resolve) => {
      const timer = this.#system.timers.after(limitMs, resolve);
      this.#onLastClosed = () => {
        timer.cancel();
        resolve();
      };
    });
  }

  /** Applies the current certificates to all TLS listeners. */
  renewTls(): void {
    const options = (this.#options.tls ?? this.#options.secondary?.tls)?.options();
    if (options !== undefined) for (const listener of this.#tlsListeners) listener.renew(options);
  }

  #accept(socket: Socket, path: string | undefined): void {
    this.#registry.connectionsReceived += 1;
    const { remoteAddress } = socket;
    if (path === undefined && remoteAddress === undefined) {
      socket.destroy();
      return;
    }
    const isLocal = path !== undefined || isLoopback(remoteAddress ?? '');
    const text = admissionError(
      this.#settings,
      this.#registry.count + (this.#otherClients?.count ?? 0),
      isLocal || !this.#users.default.rights.nopass,
    );
    if (text !== undefined) {
      this.#registry.connectionsRejected += 1;
      rejectConnection(socket, text);
      return;
    }
    const keepAliveMs = this.#settings.number('tcp-keepalive') * 1000;
    if (keepAliveMs > 0) socket.setKeepAlive(true, keepAliveMs);
    const connection = new Connection(
      this.#connectionDeps,
      socket,
      this.#createSession(socket, path),
    );
    this.#connections.add(connection);
    connection.start();
  }

  #createSession(socket: Socket, path: string | undefined): Session {
    const session = new Session(
      this.#registry.nextId(),
      formatEndpoint(path ?? socket.remoteAddress, socket.remotePort),
      formatEndpoint(path ?? socket.localAddress, socket.localPort),
      this.#system.clock.monotonicMs(),
    );
    this.#users.resetSession(session);
    if (this.#tlsListeners.length > 0) {
      const field = this.#settings.text('tls-auth-clients-user');
      this.#users.authenticateByCertificate(session, certificateIdentities(socket, field));
    }
    return session;
  }

  /**
   * Marks all sessions as authenticated. Called when the default user no longer requires a
   * password.
   */
  #authenticateAll(): void {
    for (const { session } of this.#connections) session.authenticated = true;
  }

  #onClosed(connection: Connection): void {
    this.#registry.remove(connection);
    this.#connections.delete(connection);
    if (this.#connections.size === 0) this.#onLastClosed?.();
  }

  #wake(connection: Connection): void {
    if (connection.isWoken) return;
    connection.isWoken = true;
    if (this.#woken.push(connection) === 1)
      this.#system.timers.inPhase('send', () => this.#serviceWoken());
  }

  /**
   * Services the woken connections. A connection that is woken during this call is serviced in the
   * next iteration.
   */
  #serviceWoken(): void {
    const woken = this.#woken;
    this.#woken = [];
    for (const connection of woken) {
      connection.isWoken = false;
      connection.service();
    }
  }

  #sweep(): void {
    this.#connectionDeps.scheduler.heartbeat();
    const nowMs = this.#system.clock.monotonicMs();
    for (const connection of this.#connections) connection.sweep(nowMs);
  }

  #logAttack(session: Session): void {
    const nowMs = this.#system.clock.monotonicMs();
    if (nowMs - this.#attackLoggedAtMs < attackLogPeriodMs) return;
    this.#attackLoggedAtMs = nowMs;
    this.#system.log.warning(attackWarning, { client: session.address });
  }
}

function rejectConnection(socket: Socket, text: string): void {
  socket.on('error', () => socket.destroy());
  socket.end(`-${text}\r\n`, () => socket.destroy());
}

/** Formats an address as `127.0.0.1:6379`, `[::1]:6379` or `/run/redis.sock:0`. */
function formatEndpoint(address: string | undefined, port: number | undefined): string {
  const host = address ?? '?';
  return `${host.includes(':') ? `[${host}]` : host}:${port ?? 0}`;
}

function raise(error: unknown): never {
  throw error;
}
