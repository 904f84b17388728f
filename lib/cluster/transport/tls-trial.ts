/** Tries TLS settings with a handshake in memory, which applies all of OpenSSL's rules. */

import { Duplex } from 'node:stream';
import { connect, createServer, type TlsOptions } from 'node:tls';
import { noop } from '../../base/maybe-promise.ts';
import type { Timers } from '../../base/runtime/interfaces.ts';
import type { Socket } from './sockets.ts';
import { TlsSession } from './tls-session.ts';
import type { PeerTls } from './tls-sockets.ts';

const timeoutMs = 5000;

export const missingRootHint =
  'tls-ca-cert-file or tls-ca-cert-dir must contain the root CA, not only an intermediate one';

/** Ends a trial. `failure` is undefined if the handshake has succeeded. */
type EndTrial = (failure?: string) => void;

/** Resolves with the reason why the two nodes could not connect, or with undefined if they could. */
export function tryPeerHandshake(
  dialler: PeerTls,
  acceptor: PeerTls,
  timers: Timers,
): Promise<string | undefined> {
  return runTrial(timers, (end) => {
    const socketTo = (other: () => TlsSession): Socket => ({
      remoteHost: '',
      isLoopback: true,
      unsentBytes: 0,
      destroy: noop,
      write: (parts) => {
        const bytes = Buffer.concat(parts);
        timers.soon(() => other().receive(bytes));
      },
    });
    const events = { onBytes: noop, onFailure: end };
    // The dialler is the last to learn that both certificates were accepted.
    const dialling: TlsSession = new TlsSession(
      socketTo(() => accepting),
      { ...events, onSecure: () => end() },
    );
    const accepting = new TlsSession(
      socketTo(() => dialling),
      { ...events, onSecure: noop },
    );
    accepting.accept(acceptor.incoming);
    dialling.dial(dialler.outgoing);
    return [dialling, accepting];
  });
}

/** Like `tryPeerHandshake`, for a client that has the server's protocols and ciphers and trusts it. */
export function tryClientHandshake(
  options: TlsOptions,
  timers: Timers,
): Promise<string | undefined> {
  return runTrial(timers, (end) => {
    const streamTo = (other: () => Duplex): Duplex =>
      new Duplex({
        read: noop,
        write: (bytes: Buffer, _, done) => {
          timers.soon(() => other().push(bytes));
          done();
        },
      });
    const clientSide: Duplex = streamTo(() => serverSide);
    const serverSide = streamTo(() => clientSide);
    const fail = ({ message }: Error): void => end(message);
    const server = createServer({ ...options, requestCert: false });
    server.on('secureConnection', (stream) => {
      stream.on('error', noop);
      end();
    });
    server.on('tlsClientError', fail).emit('connection', serverSide);
    const { ciphers, minVersion, maxVersion } = options;
    const offer = { ciphers, minVersion, maxVersion, rejectUnauthorized: false };
    return [connect({ ...offer, socket: clientSide }).on('error', fail), serverSide];
  });
}

/** `start` returns what must be destroyed afterwards. */
async function runTrial(
  timers: Timers,
  start: (end: EndTrial) => readonly { destroy(): void }[],
): Promise<string | undefined> {
  let end: EndTrial = noop;
  const ended = new Promise<string | undefined>((resolve) => {
    end = resolve;
  });
  const parts = start(end);
  const timer = timers.after(timeoutMs, () => end('the handshake timed out'));
  const failure = await ended;
  timer.cancel();
  for (const part of parts) part.destroy();
  return failure && explain(failure);
}

/** OpenSSL's messages have the form `thread:error:code:library:function:reason:file:line`. */
function explain(message: string): string {
  const reason = /:error:\w+:[^:]*:[^:]*:([^:]+)/.exec(message)?.[1] ?? message.trim();
  return /unable.to.get.issuer/i.test(reason) ? `${reason} (${missingRootHint})` : reason;
}
