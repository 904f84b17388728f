/** Turns connection options and URLs into server addresses. Error messages never quote a URL. */

import { readFileSync } from 'node:fs';
import { type ConnectionOptions, createSecureContext } from 'node:tls';
import { decodeLossless } from '../../base/lossless-utf8.ts';
import { ToolError } from './errors.ts';

export interface Endpoint {
  readonly host: string;
  readonly port: number;
  /** A Unix socket, which takes precedence over the host and port. */
  readonly path?: string | undefined;
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  /** The database in the URL, if any. Connections do not select it. */
  readonly db?: number | undefined;
  readonly tls?: ConnectionOptions | undefined;
}

export interface EndpointFlags {
  readonly uri?: string | undefined;
  readonly host?: string | undefined;
  readonly port?: string | undefined;
  readonly socket?: string | undefined;
  readonly user?: string | undefined;
  readonly pass?: string | undefined;
  readonly tls?: boolean | undefined;
  readonly cacert?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  readonly sni?: string | undefined;
  readonly insecure?: boolean | undefined;
}

const defaults: Endpoint = { host: '127.0.0.1', port: 6379 };

/** Options override the parts of the URL, and both override `fallbackPassword`. */
export function resolveEndpoint(flags: EndpointFlags, fallbackPassword?: string): Endpoint {
  const url = flags.uri === undefined ? defaults : parseUrl(flags.uri);
  const { tls, cacert, cert, key, sni, insecure } = flags;
  if (flags.host === '') throw new ToolError('the host must not be empty', 'usage');
  return {
    host: withoutBrackets(flags.host ?? url.host),
    port: flags.port === undefined ? url.port : parsePort(flags.port),
    path: flags.socket ?? url.path,
    user: flags.user ?? url.user,
    password: flags.pass ?? url.password ?? (fallbackPassword || undefined),
    db: url.db,
    tls: [url.tls, tls, cacert, cert, key, sni, insecure].some(Boolean)
      ? loadTls(flags)
      : undefined,
  };
}

/** True if the text starts with a URL scheme, and is therefore not a file name. */
export function isUrl(text: string): boolean {
  return /^\s*[a-z][a-z\d+]*:\/\//i.test(text);
}

/**
 * Parses `[redis[s]://][[user:]password@]host[:port][/db]` or `unix://[[user:]password@]/path`.
 * Unlike `URL`, it accepts passwords with unescaped punctuation.
 */
export function parseUrl(text: string): Endpoint {
  const [, scheme = 'redis', credentials, location = ''] =
    /^(?:([a-z+]+):\/\/)?(?:(?!(?<=^unix:\/\/)\/)(.*)@)?(.*)$/is.exec(text.trim()) ?? [];
  const [, user, password] = /^(?:([^:]*):)?(.*)$/s.exec(credentials ?? '') ?? [];
  const login = { user: percentDecode(user), password: percentDecode(password) };
  if (/^unix$/i.test(scheme) && location !== '') {
    return { ...defaults, ...login, path: percentDecode(location) };
  }
  const address = /^(\[[^\]]+\]|[\w.-]*)(?::(\d+))?(?:\/(\d{1,9})?)?$/.exec(location);
  if (!/^(redis|valkey)s?$/i.test(scheme) || address === null || location === '') {
    throw new ToolError(
      'invalid URL: expected redis[s]://[[user]:password@]host[:port][/db]',
      'usage',
    );
  }
  const [, host, port, db] = address;
  return {
    host: withoutBrackets(host || defaults.host),
    port: port === undefined ? defaults.port : parsePort(port),
    ...login,
    db: db === undefined ? undefined : Number(db),
    tls: /^(rediss|valkeys)$/i.test(scheme) ? {} : undefined,
  };
}

/** Formats the address, without credentials. */
export function formatEndpoint({ host, port, path }: Endpoint): string {
  return path ?? (host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`);
}

function parsePort(text: string): number {
  const port = /^\d+$/.test(text.trim()) ? Number(text) : 0;
  if (port < 1 || port > 65_535)
    throw new ToolError('the port must be a number from 1 to 65535', 'usage');
  return port;
}

function withoutBrackets(host: string): string {
  return host.replace(/^\[(.*)\]$/, '$1');
}

function percentDecode(text: string | undefined): string | undefined {
  const decode = (run: string): string =>
    decodeLossless(Buffer.from(run.replaceAll('%', ''), 'hex'));
  return text?.replace(/(?:%[0-9a-f]{2})+/gi, decode) || undefined;
}

function loadTls({ cacert, cert, key, sni, insecure }: EndpointFlags): ConnectionOptions {
  if (key !== undefined && cert === undefined) {
    throw new ToolError('a private key was given without a client certificate', 'usage');
  }
  const read = (path: string | undefined) => (path === undefined ? undefined : readFileSync(path));
  try {
    const secureContext = createSecureContext({
      ca: read(cacert),
      cert: read(cert),
      key: read(key ?? cert),
    });
    return { secureContext, servername: sni, rejectUnauthorized: insecure !== true };
  } catch (error) {
    throw new ToolError(`cannot load the TLS files: ${(error as Error).message}`, 'usage');
  }
}
