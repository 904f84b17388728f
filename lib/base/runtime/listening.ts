/**
 * Listens on the addresses of the `bind` directive: `*` (all IPv4), `::*` (all IPv6) or a host,
 * with a `-` prefix marking an address as optional. Used for both client and peer ports. The caller
 * supplies the function that listens on one address.
 */
const reasons: ReadonlyMap<string, string> = new Map([
  ['EADDRINUSE', 'the port is in use'],
  ['EEXIST', 'a file already exists at that path'],
  ['EADDRNOTAVAIL', 'this machine has no such address'],
  ['EAFNOSUPPORT', 'this machine does not support the address family'],
  ['EACCES', 'permission denied'],
  ['ENOTFOUND', 'the host name cannot be resolved'],
  ['ENOENT', 'there is no such directory'],
]);

/**
 * Options for every listening socket: no dual-stack binding and no port sharing. Otherwise
 * `node:cluster` workers would share the port and each receive some of the clients.
 */
export const exclusiveListenOptions = { ipv6Only: true, exclusive: true } as const;

/**
 * Errors that are ignored for an optional (`-`) address. A port that is in use is still an error.
 */
const absentCodes: ReadonlySet<string> = new Set(['EADDRNOTAVAIL', 'EAFNOSUPPORT', 'ENOTFOUND']);

const wildcards: ReadonlyMap<string, string> = new Map([
  ['*', '0.0.0.0'],
  ['::*', '::'],
]);

/** A failure to bind, with a one-line message for the operator. */
export class ListenError extends Error {
  readonly code: string;

  /**
   * `address` is host:port or a socket path. `reason` is used for a code that is missing from
   * `reasons`. `directive` identifies the port, which the operator may never have set explicitly.
   */
  constructor(address: string, code: string, reason: string = code, directive = '') {
    const where = address + (directive && ` (${directive})`);
    super(`cannot listen on ${where}: ${reasons.get(code) ?? reason}`);
    this.name = 'ListenError';
    this.code = code;
  }
}

interface BoundListener {
  readonly port: number;
  close(): unknown;
}

/**
 * Listens on every address in `binds`. Port 0 picks one free port for all of them. On failure,
 * closes all listeners and rejects with a `ListenError`.
 */
export async function listenOnAll<T extends BoundListener>(
  binds: readonly string[],
  port: number,
  listen: (host: string, port: number) => Promise<T>,
): Promise<{ readonly listeners: readonly T[]; readonly port: number }> {
  const listeners: T[] = [];
  let boundPort = port;
  for (const bind of binds) {
    const optional = bind.startsWith('-');
    const address = optional ? bind.slice(1) : bind;
    try {
      const listener = await listen(wildcards.get(address) ?? address, boundPort);
      listeners.push(listener);
      boundPort = listener.port;
    } catch (error) {
      if (optional && error instanceof ListenError && absentCodes.has(error.code)) continue;
      for (const listener of listeners) listener.close();
      throw error;
    }
  }
  if (listeners.length === 0) {
    throw new ListenError(
      `${binds.join(' ')}:${port}`,
      'none',
      'none of the addresses is available',
    );
  }
  return { listeners, port: boundPort };
}
