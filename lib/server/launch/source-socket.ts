/** The TCP or TLS connection to a server whose data is copied by the replication protocol. */

import { connect, isIP, type Socket } from 'node:net';
import { type ConnectionOptions, connect as connectTls } from 'node:tls';
import { noop } from '../../base/maybe-promise.ts';
import { SourceError, type SourceSocket } from '../live-import/source-link.ts';

export type SocketAddress =
  { readonly host: string; readonly port: number } | { readonly path: string };

/** A failure to connect is reported by the first `read`. */
export function connectToSource(address: SocketAddress, tls?: ConnectionOptions): SourceSocket {
  const hostname = 'host' in address && isIP(address.host) === 0 ? address.host : undefined;
  return adoptSocket(
    tls === undefined
      ? connect(address)
      : connectTls({ ...address, ...tls, servername: tls.servername ?? hostname }),
  );
}

/** Takes over a socket that nothing else reads. A timeout of 0 means no limit. */
export function adoptSocket(socket: Socket): SourceSocket {
  const pieces: AsyncIterator<Buffer> = socket
    .setNoDelay()
    .on('error', noop)
    [Symbol.asyncIterator]();
  return {
    async read(timeoutMs) {
      const abort = (): void => void socket.destroy(new Error(`no reply in ${timeoutMs / 1000} s`));
      const timer = timeoutMs === 0 ? undefined : setTimeout(abort, timeoutMs);
      try {
        const { done, value } = await pieces.next();
        if (done !== true) return value;
      } catch (error) {
        const { message, code, reason } = error as NodeJS.ErrnoException & { reason?: string };
        throw new SourceError(reason ?? (message || code));
      } finally {
        clearTimeout(timer);
      }
      throw new SourceError('the server closed the connection');
    },
    write: (bytes) => void socket.write(bytes),
    close: () => void socket.destroy(),
  };
}
