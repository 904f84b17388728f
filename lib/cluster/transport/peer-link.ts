/**
 * One connection between two nodes, which carries the handshake and then frames. Its owner
 * (`Dialler` or `InboundLink`) interprets the frames.
 *
 *   opening -> proving -> ready -> closed        opening, proving -> refused -> closed
 *
 * Invariant: no frame is read before the handshake completes. All messages sent in one tick go out
 * in a single frame and write at the end of that tick.
 */

import type { System, Timer } from '../../base/runtime/interfaces.ts';
import { type Handshake, type HandshakeRefused, handshakeRefusals } from './handshake.ts';
import {
  connectTimeoutMs,
  handshakeTimeoutMs,
  keepaliveIntervalMs,
  refusalLingerMs,
} from './limits.ts';
import { FrameReader, FrameWriter, type PeerMessage } from './peer-frames.ts';
import type { PeerLogLimiter } from './peer-log-limiter.ts';
import type { Socket, SocketEvents } from './sockets.ts';
import type { OutdatedPeerListener, PeerId, SentCounts } from './transport.ts';

export interface LinkOwner {
  /** The dialled address as `host:port`, or undefined for an inbound link. */
  readonly dialled: string | undefined;
  /** Called when the handshake has completed. */
  onReady(): void;
  /** Called whenever bytes arrive after the handshake, before their frames are handled. */
  onReceived(): void;
  onMessage(message: PeerMessage): void;
  /** Called once when the link closes, unless the owner closed it. */
  onClosed(reason: string): void;
}

/** Settings and services shared by all links of a transport. */
export interface LinkContext {
  readonly system: System;
  readonly logLimiter: PeerLogLimiter;
  readonly maxFrameBytes: number;
  /** A link that receives nothing for this long is closed. */
  readonly silenceMs: number;
  /** Without a secret, only nodes on this machine are accepted as peers. */
  readonly hasSecret: boolean;
  readonly sent: SentCounts;
  readonly onOutdated: OutdatedPeerListener;
  /** Schedules the link's `flush` for the end of this tick. */
  scheduleFlush(link: PeerLink): void;
}

export class PeerLink implements SocketEvents {
  /** Empty until the handshake has completed. */
  peerId: PeerId = '';
  /** The latest token received. On an outbound link it is a reading of the peer's clock. */
  token = 0;
  readonly #context: LinkContext;
  readonly #owner: LinkOwner;
  readonly #handshake: Handshake;
  readonly #reader: FrameReader;
  readonly #writer = new FrameWriter();
  #state: 'opening' | 'authenticating' | 'refused' | 'ready' | 'closed' = 'opening';
  #socket: Socket | undefined;
  #deadline: Timer | undefined;
  #keepaliveAtMs = 0;
  #silentMs = 0;

  constructor(context: LinkContext, owner: LinkOwner, handshake: Handshake) {
    this.#context = context;
    this.#owner = owner;
    this.#handshake = handshake;
    this.#reader = new FrameReader(context.maxFrameBytes);
  }

  /** Must be called immediately after the socket is created. */
  attach(socket: Socket): void {
    this.#socket = socket;
    if (this.#owner.dialled === undefined) this.onOpen();
    else this.#setDeadline(connectTimeoutMs);
  }

  #setDeadline(ms: number): void {
    this.#deadline?.cancel();
    this.#deadline = this.#context.system.timers.after(ms, () => this.#onTimeout());
  }

  /** Number of bytes buffered but not yet handed to the network. */
  get unsentBytes(): number {
    return this.#writer.bytes + (this.#socket?.unsentBytes ?? 0);
  }

  /** Time since anything was received, excluding local process pauses. */
  get silentMs(): number {
    return this.#silentMs;
  }

  send(kind: number, requestId: number, token: number, body: Buffer): void {
    if (this.#state !== 'ready') return;
    if (this.#writer.bytes === 0) this.#context.scheduleFlush(this);
    const { sent } = this.#context;
    sent.messages += 1;
    if (!this.#writer.isFrameOpen) sent.frames += 1;
    this.#writer.write(kind, requestId, token, body);
  }

  flush(): void {
    if (this.#state === 'ready' && this.#writer.bytes > 0) this.#socket?.write(this.#writer.take());
  }

  /** Updates the idle time. Called every `keepaliveIntervalMs`. */
  keepalive(nowMs: number): void {
    this.#silentMs += Math.min(nowMs - this.#keepaliveAtMs, 2 * keepaliveIntervalMs);
    this.#keepaliveAtMs = nowMs;
  }

  /** Closes the link and notifies the owner. */
  end(reason: string): void {
    if (this.#state === 'closed') return;
    this.close();
    this.#owner.onClosed(reason);
  }

  /** Closes the link because an authenticated peer violated the protocol. */
  abort(reason: string): void {
    this.#warn(`a peer broke the protocol: ${reason}`);
    this.end(reason);
  }

  /** Closes the link immediately, without notifying the owner. */
  close(): void {
    if (this.#state === 'closed') return;
    this.#state = 'closed';
    this.#deadline?.cancel();
    this.#socket?.destroy();
  }

  onOpen(): void {
    if (this.#state !== 'opening') return;
    this.#state = 'authenticating';
    this.#setDeadline(handshakeTimeoutMs);
    const { hasSecret } = this.#context;
    if (hasSecret || this.#socket?.isLoopback === true) this.#writeRaw(this.#handshake.opening());
    else this.#refuse(this.#handshake.refuseRemote());
  }

  onBytes(bytes: Buffer): void {
    if (this.#state === 'ready') this.#readFrames(bytes);
    else if (this.#state === 'authenticating') this.#continueHandshake(bytes);
  }

  onClose(reason: string): void {
    this.end(reason);
  }

  #continueHandshake(bytes: Buffer): void {
    const step = this.#handshake.receive(bytes);
    if (step.kind === 'refused') {
      this.#refuse(step);
      return;
    }
    this.#writeRaw(step.send);
    if (step.kind === 'more') return;
    this.#deadline?.cancel();
    this.#state = 'ready';
    this.peerId = step.peerId.toString('hex');
    this.token = step.token;
    this.#keepaliveAtMs = this.#context.system.clock.monotonicMs();
    this.#context.logLimiter.clear(this.#host());
    this.#owner.onReady();
  }

  #readFrames(bytes: Buffer): void {
    this.#silentMs = 0;
    this.#owner.onReceived();
    const reader = this.#reader;
    reader.push(bytes);
    for (let message = reader.next(); message !== undefined; message = reader.next()) {
      this.#owner.onMessage(message);
      if (this.#state !== 'ready') return;
    }
    if (reader.error !== undefined) this.abort(reader.error);
  }

  /**
   * Sends the rejection and closes the link after a delay, because closing discards unsent bytes.
   */
  #refuse({ by, refusal, theirs, send, outdatedPeer }: HandshakeRefused): void {
    const { text } = handshakeRefusals[refusal];
    const event = by === 'us' ? 'a peer was refused' : 'a peer refused this node';
    this.#warn(`${event}: ${text}`, theirs === undefined ? {} : { theirs });
    if (send.length === 0) {
      this.end(text);
      return;
    }
    this.#state = 'refused';
    this.#writeRaw(send);
    this.#deadline?.cancel();
    this.#deadline = this.#context.system.timers.after(refusalLingerMs, () => this.end(text));
    if (outdatedPeer !== undefined)
      this.#context.onOutdated(outdatedPeer.toString('hex'), this.#owner.dialled);
  }

  #onTimeout(): void {
    if (this.#owner.dialled === undefined) {
      this.#warn('a peer was refused: it did not finish the handshake in time');
    }
    this.end('timed out');
  }

  get remoteHost(): string {
    return this.#socket?.remoteHost ?? '';
  }

  #host(): string {
    return this.#owner.dialled ?? this.remoteHost;
  }

  #warn(reason: string, fields: object = {}): void {
    this.#context.logLimiter.log('warning', this.#host(), reason, fields);
  }

  #writeRaw(bytes: Buffer): void {
    if (bytes.length > 0) this.#socket?.write([bytes]);
  }
}
