/**
 * An authenticated RESP2 connection. It never reconnects or resends a command, and it reports every
 * failure as a `LinkError` or a `ServerError`. Commands issued in the same tick share one write.
 */

import { isIP, type Socket } from 'node:net';
import { Redis } from 'ioredis';
import { encodeLossless } from '../../base/lossless-utf8.ts';
import { type Endpoint, formatEndpoint } from './endpoint.ts';
import { LinkError, ServerError, ToolError } from './errors.ts';

export type Argument = string | number | Buffer;

export class Connection {
  readonly address: string;
  readonly #redis: Redis;
  /** ioredis rejects commands with a generic error, and emits the cause as an event. */
  #cause: (Error & { code?: string; reason?: string }) | undefined;

  /** `timeoutMs` limits the server's silence while connecting or awaiting a reply; 0 means no limit. */
  static async open(endpoint: Endpoint, timeoutMs: number): Promise<Connection> {
    const connection = new Connection(endpoint, timeoutMs);
    try {
      await connection.#connect();
      await connection.#authenticate(endpoint);
      return connection;
    } catch (error) {
      connection.close();
      throw error;
    }
  }

  private constructor(endpoint: Endpoint, timeoutMs: number) {
    const { host, port, path, tls } = endpoint;
    const servername = tls?.servername ?? (isIP(host) === 0 ? host : undefined);
    this.address = formatEndpoint(endpoint);
    this.#redis = new Redis({
      ...(path === undefined ? { host, port } : { path }),
      ...(tls && { tls: { ...tls, servername } }),
      protocol: 2,
      lazyConnect: true,
      enableReadyCheck: false,
      disableClientInfo: true,
      retryStrategy: () => null,
      connectTimeout: timeoutMs,
      disconnectTimeout: 0,
    });
    this.#redis.on('error', (error) => {
      this.#cause ??= error;
    });
    this.setReplyTimeout(timeoutMs);
  }

  /** Applies to later commands. 0 means no limit. */
  setReplyTimeout(timeoutMs: number): void {
    this.#redis.options.socketTimeout = timeoutMs || undefined;
  }

  /** Returns the reply, with bulk strings decoded as UTF-8. */
  call<T = unknown>(command: string, ...args: Argument[]): Promise<T> {
    this.#cork();
    return this.#redis.call(command, args).catch(this.#fail) as Promise<T>;
  }

  /** Returns the reply, with bulk and simple strings as buffers. */
  callBuffer<T = unknown>(command: string, ...args: Argument[]): Promise<T> {
    this.#cork();
    return this.#redis.callBuffer(command, args).catch(this.#fail) as Promise<T>;
  }

  async info(section: string): Promise<ReadonlyMap<string, string>> {
    const lines = (await this.call<string>('INFO', section)).matchAll(/^([^#:\r\n]+):(.*)$/gm);
    return new Map([...lines].map(([, name = '', value = '']) => [name, value]));
  }

  /** Hands over the paused socket for an exchange that is not RESP. No reply may be outstanding. */
  takeSocket(): Socket {
    return (this.#redis.stream as Socket).pause().removeAllListeners('data');
  }

  close(): void {
    this.#redis.disconnect();
  }

  async #connect(): Promise<void> {
    try {
      await this.#redis.connect();
    } catch {
      throw this.#linkFailure('cannot connect to');
    }
  }

  async #authenticate({ user, password }: Endpoint): Promise<void> {
    if (user === undefined && password === undefined) return;
    const words = user === undefined ? [password ?? ''] : [user, password ?? ''];
    try {
      await this.call('AUTH', ...words.map(encodeLossless));
    } catch (error) {
      // Like redis-cli, continue if the server needs no password. If it does need one, the next
      // command fails. The reply is not shown, because "unknown command" quotes the arguments.
      if (!(error instanceof ServerError && error.prefix === 'ERR')) throw error;
    }
  }

  #cork(): void {
    const { stream } = this.#redis;
    if (stream.writableCorked > 0) return;
    stream.cork();
    process.nextTick(() => stream.uncork());
  }

  readonly #fail = (error: Error): never => {
    if (error.name === 'ReplyError') throw new ServerError(this.address, error.message);
    throw this.#linkFailure('lost the connection to');
  };

  #linkFailure(what: string): ToolError {
    const { code = '', reason, message = 'closed by the server' } = this.#cause ?? {};
    const text = `${what} ${this.address}: ${socketErrors[code] ?? reason ?? (message || code)}`;
    const isMisconfigured = /CERT|SIGNATURE|^ERR_(SSL|TLS)/.test(code);
    if (isMisconfigured) return new ToolError(text, 'connection');
    const wasDropped = this.#cause === undefined || code === 'ECONNRESET';
    const isAtStart = wasDropped && this.#redis.stream?.bytesRead === 0;
    const need = this.#redis.options.tls ? 'a client certificate, or no TLS' : 'TLS';
    return new LinkError(isAtStart ? `${text} (the port may require ${need})` : text);
  }
}

const socketErrors: { readonly [code: string]: string } = {
  ECONNREFUSED: 'connection refused',
  ECONNRESET: 'connection reset',
  ENOENT: 'no such socket',
  ENOTFOUND: 'unknown host',
  ETIMEDOUT: 'timed out',
};
