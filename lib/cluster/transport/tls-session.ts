/**
 * A mutually authenticated TLS session over an open `Socket`.
 *
 * In TLS 1.3 the dialler finishes its handshake before its certificate has been checked. The
 * acceptor therefore starts with a verdict: a zero byte, or the reason for refusal as text.
 */

import { Duplex } from 'node:stream';
import {
  type ConnectionOptions,
  connect,
  createServer,
  type TLSSocket,
  type TlsOptions,
} from 'node:tls';
import { emptyBytes, ownedCopy } from '../../base/bytes.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { Socket } from './sockets.ts';

export interface TlsSessionEvents {
  onSecure(channelBinding: Buffer): void;
  onBytes(bytes: Buffer): void;
  onFailure(reason: string): void;
}

const accepted = Buffer.from([0]);
/** Encrypting a large value in one turn of the event loop would stall the node. */
const maxSliceBytes = 2 * 1024 * 1024;
const maxReasonBytes = 100;
/** The `tls-exporter` channel binding of RFC 9266. */
const binding = { bytes: 32, label: 'EXPORTER-Channel-Binding' } as const;

export class TlsSession {
  readonly #events: TlsSessionEvents;
  readonly #ciphertext: Duplex;
  #stream: TLSSocket | undefined;
  /** Plaintext that waits to be encrypted. The link bounds it through `unsentBytes`. */
  readonly #queue: Buffer[] = [];
  #queuedBytes = 0;
  #completeWrite = noop;
  #hasWritten = false;
  #isDestroyed = false;

  constructor(socket: Socket, events: TlsSessionEvents) {
    this.#events = events;
    this.#ciphertext = new Duplex({
      read: noop,
      writev: (chunks, done) => {
        this.#hasWritten = true;
        socket.write(chunks.map(({ chunk }) => chunk));
        done();
      },
    });
  }

  get unsentBytes(): number {
    return this.#queuedBytes + (this.#stream?.writableLength ?? 0);
  }

  dial(options: ConnectionOptions): void {
    // Addresses change, so names are not checked. The peer secret proves ring membership.
    const stream = connect({
      ...options,
      socket: this.#ciphertext,
      rejectUnauthorized: true,
      checkServerIdentity: () => undefined,
    });
    this.#watch(stream);
    stream.once('data', (verdict: Buffer) => {
      if (verdict.equals(accepted)) this.#open(stream);
      else
        this.#fail(
          `the peer rejected this node's certificate: ${verdict.subarray(0, maxReasonBytes)}`,
        );
    });
  }

  accept(options: TlsOptions): void {
    // Each session has its own server, so none can be resumed without checking the certificate.
    const server = createServer({ ...options, requestCert: true, rejectUnauthorized: false });
    server.on('tlsClientError', ({ message }) => this.#fail(message));
    server.on('secureConnection', (stream) => {
      this.#watch(stream);
      const reason = String(stream.authorizationError);
      if (stream.authorized) {
        stream.write(accepted);
        this.#open(stream);
      } else stream.write(reason, () => this.#fail(`the peer's certificate is invalid: ${reason}`));
    });
    server.emit('connection', this.#ciphertext);
  }

  /** Supplies bytes from the socket. */
  receive(bytes: Buffer): void {
    this.#ciphertext.push(ownedCopy(bytes));
  }

  /** Passes the parts to the socket before returning, unless they exceed `maxSliceBytes`. */
  write(parts: readonly Buffer[]): void {
    const isIdle = this.#queue.length === 0;
    for (const part of parts) {
      this.#queuedBytes += part.length;
      for (let at = 0; at < part.length; at += maxSliceBytes)
        this.#queue.push(part.subarray(at, at + maxSliceBytes));
    }
    if (isIdle) this.#writeSlice();
  }

  #writeSlice(): void {
    const stream = this.#stream;
    if (stream === undefined || stream.destroyed) return;
    let bytes = 0;
    let count = 0;
    stream.cork();
    for (const part of this.#queue) {
      bytes += part.length;
      count += 1;
      const mustYield = bytes >= maxSliceBytes && count < this.#queue.length;
      stream.write(part, mustYield ? () => this.#writeSlice() : undefined);
      if (mustYield) break;
    }
    this.#queue.splice(0, count);
    this.#queuedBytes -= bytes;
    stream.uncork();
    while (this.#hasWritten && this.#queue.length === 0) {
      this.#hasWritten = false;
      this.#completeWrite();
    }
  }

  /** No events follow. */
  destroy(): void {
    this.#isDestroyed = true;
    this.#stream?.destroy();
    this.#ciphertext.destroy();
  }

  #watch(stream: TLSSocket): void {
    this.#stream = stream;
    stream.on('error', ({ message }) => this.#fail(message));
    stream.on('end', () => this.#fail('closed by the other side'));
  }

  #open(stream: TLSSocket): void {
    if (this.#isDestroyed) return;
    this.#completeWrite = writeCompleter(stream);
    stream.on('data', (bytes: Buffer) => {
      if (!this.#isDestroyed) this.#events.onBytes(bytes);
    });
    this.#events.onSecure(stream.exportKeyingMaterial(binding.bytes, binding.label, emptyBytes));
  }

  #fail(reason: string): void {
    if (!this.#isDestroyed) this.#events.onFailure(reason);
  }
}

/**
 * Node.js completes one TLS write per turn of the event loop, which would hold back the heartbeats
 * of a long command until peers had marked this node down. Returns a function that completes the
 * current write at once, or does nothing if the runtime lacks the expected internals.
 */
function writeCompleter(stream: TLSSocket): () => void {
  const adapter = Reflect.get(stream, '_handle')?._parentWrap;
  if (typeof adapter?.finishWrite !== 'function') return noop;
  const handle = adapter._handle;
  return () => adapter.finishWrite(handle, 0);
}
