/**
 * One connection between two nodes, which carries the handshake and then frames. Its owner
 * (`Dialler` or `InboundLink`) interprets the frames.
 *
 *   opening -> proving -> ready -> closed        opening, proving -> refused -> closed
 *
 * Invariant: no frame is read before the handshake completes. All messages sent in one tick go out
 * in a single frame and write at the end of that tick. Lazy messages may wait for a later frame, but no
 * message overtakes another.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { noop } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { BusyPeriods } from './busy-periods.ts';
import {
  type Handshake,
  type HandshakeParty,
  type HandshakeRefused,
  handshakeRefusals,
} from './handshake.ts';
import {
  connectTimeoutMs,
  handshakeTimeoutMs,
  keepaliveIntervalMs,
  maxLazyBytes,
  maxUnsentBytes,
  refusalLingerMs,
  renewalTimeoutMs,
} from './limits.ts';
import { FrameReader, FrameWriter, maxRequestId, type PeerMessage } from './peer-frames.ts';
import type { PeerLogLimiter } from './peer-log-limiter.ts';
import { type PeerSecurity, validSecrets } from './peer-security.ts';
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

/** The owner of a link whose events no longer matter, or do not matter yet. */
export const detachedOwner: LinkOwner = {
  dialled: undefined,
  onReady: noop,
  onReceived: noop,
  onMessage: noop,
  onClosed: noop,
};

/** Creates the handshake once the socket is open, because the credentials depend on it. */
export type HandshakeFactory = (
  credentials: Pick<HandshakeParty, 'secrets' | 'channelBinding'>,
) => Handshake;

/** Settings and services shared by all links of a transport. */
export interface LinkContext {
  readonly system: System;
  readonly logLimiter: PeerLogLimiter;
  readonly maxFrameBytes: number;
  /** An outbound link on which nothing responds for this long is closed. */
  readonly silenceMs: number;
  /** Replaced by a new object whenever a secret or certificate changes. */
  security: PeerSecurity;
  readonly sent: SentCounts;
  readonly busy: BusyPeriods;
  /**
   * Called as a message of this size arrives, and again before it is handled. A large message delays
   * the pings that follow it, so the receiver must announce that it is busy.
   */
  expectMessage(bytes: number): void;
  readonly onOutdated: OutdatedPeerListener;
  /** Schedules the link's `flush` for the end of this tick. */
  scheduleFlush(link: PeerLink): void;
  /** Has `tickLazy` called every `lazyTickMs`, until it returns false. */
  scheduleLazyFlush(link: PeerLink): void;
}

export class PeerLink implements SocketEvents {
  /** Empty until the handshake has completed. */
  peerId: PeerId = '';
  /** The latest token received. On an outbound link it is a reading of the peer's clock. */
  token = 0;
  /** The same on both sides. Empty until the handshake has completed. */
  id: Buffer = emptyBytes;
  readonly #context: LinkContext;
  readonly #security: PeerSecurity;
  readonly #createHandshake: HandshakeFactory;
  #handshake: Handshake | undefined;
  #owner: LinkOwner;
  readonly #reader: FrameReader;
  readonly #writer = new FrameWriter();
  #state: 'opening' | 'authenticating' | 'refused' | 'ready' | 'closed' = 'opening';
  #socket: Socket | undefined;
  #deadline: Timer | undefined;
  #keepaliveAtMs = 0;
  #silentMs = 0;
  #staleMs = 0;
  #largestUnsentBytes = 0;
  #isFlushScheduled = false;
  /** True if the unsent messages were waiting at the last call of `tickLazy`. */
  #isOverdue = false;
  /** The link that this one is replacing. Output is held back until it has drained. */
  #predecessor: PeerLink | undefined;

  constructor(context: LinkContext, owner: LinkOwner, createHandshake: HandshakeFactory) {
    this.#context = context;
    this.#owner = owner;
    this.#security = context.security;
    this.#createHandshake = createHandshake;
    this.#reader = new FrameReader(context.maxFrameBytes);
  }

  /** Must be called immediately after the socket is created. */
  attach(socket: Socket): void {
    this.#socket = socket;
    if (this.#owner.dialled !== undefined) this.#setDeadline(connectTimeoutMs);
    else if (socket.isNegotiating) this.#setDeadline(handshakeTimeoutMs);
    else this.onOpen();
  }

  get isEncrypted(): boolean {
    return this.#socket?.channelBinding !== undefined;
  }

  /** True if the security settings have changed since this link was created. */
  get isStale(): boolean {
    return this.#security !== this.#context.security;
  }

  get isTakingOver(): boolean {
    return this.#predecessor !== undefined;
  }

  /** Adopts the owner of `predecessor`, and buffers all output until `finishTakeover`. */
  takeOver(predecessor: PeerLink): void {
    predecessor.flush();
    this.#owner = predecessor.#owner;
    this.#predecessor = predecessor;
  }

  /** Closes the predecessor, if there is one, and sends the buffered output. */
  finishTakeover(): void {
    if (this.#predecessor === undefined) return;
    this.#predecessor.close();
    this.#predecessor = undefined;
    this.#silentMs = 0;
    this.flush();
  }

  /** Stops reporting events to the owner. */
  detach(): void {
    this.#owner = detachedOwner;
  }

  #setDeadline(ms: number): void {
    this.#deadline?.cancel();
    this.#deadline = this.#context.system.timers.after(ms, () => this.#onTimeout());
  }

  /**
   * True if too much output is waiting for the network. One large message does not count, so that
   * other requests can queue behind it.
   */
  get isBacklogged(): boolean {
    return this.#unsentBytes() - this.#largestUnsentBytes >= maxUnsentBytes;
  }

  #unsentBytes(): number {
    return this.#writer.bytes + (this.#socket?.unsentBytes ?? 0);
  }

  /** Time since anything was received, excluding local process pauses and announced work. */
  get silentMs(): number {
    return this.#predecessor?.silentMs ?? this.#silentMs;
  }

  send(kind: number, requestId: number, token: number, body: Buffer): void {
    if (this.#state !== 'ready') return;
    const { bytes } = this.#writer;
    const isLazy = requestId > maxRequestId && bytes + body.length < maxLazyBytes;
    if (bytes === 0) {
      this.#isOverdue = false;
      if (isLazy) this.#context.scheduleLazyFlush(this);
      this.#largestUnsentBytes = Math.min(this.#largestUnsentBytes, this.#unsentBytes());
    }
    if (!isLazy && !this.#isFlushScheduled) {
      this.#isFlushScheduled = true;
      this.#context.scheduleFlush(this);
    }
    this.#largestUnsentBytes = Math.max(this.#largestUnsentBytes, body.length);
    const { sent } = this.#context;
    sent.messages += 1;
    if (!this.#writer.isFrameOpen) sent.frames += 1;
    this.#writer.write(kind, requestId, token, body);
  }

  /** Sends messages that have waited for a whole tick. Returns true if some remain for the next. */
  tickLazy(): boolean {
    if (this.#writer.bytes === 0) return false;
    if (this.#isOverdue) this.#context.scheduleFlush(this);
    this.#isOverdue = !this.#isOverdue;
    return this.#isOverdue;
  }

  /** Lets the next message carry its own token. */
  endFrame(): void {
    this.#writer.endFrame();
  }

  /** Sends a message at once, even during a takeover. */
  sendNow(kind: number, requestId: number, token: number, body: Buffer): void {
    if (this.#predecessor === undefined) {
      this.send(kind, requestId, token, body);
      this.flush();
    } else {
      const writer = new FrameWriter();
      writer.write(kind, requestId, token, body);
      this.#socket?.write(writer.take());
    }
  }

  flush(): void {
    if (this.#predecessor !== undefined) return;
    this.#isFlushScheduled = false;
    if (this.#state === 'ready' && this.#writer.bytes > 0) this.#socket?.write(this.#writer.take());
  }

  /** Updates the idle time, and ends a link that stays stale. Called every `keepaliveIntervalMs`. */
  keepalive(nowMs: number): void {
    const elapsedMs = Math.min(nowMs - this.#keepaliveAtMs, 2 * keepaliveIntervalMs);
    this.#silentMs = this.#context.busy.isBusy(this.peerId, nowMs) ? 0 : this.#silentMs + elapsedMs;
    this.#keepaliveAtMs = nowMs;
    this.#predecessor?.keepalive(nowMs);
    if (this.isStale) this.#staleMs += elapsedMs;
    if (this.#staleMs < renewalTimeoutMs) return;
    this.#warn('closing a peer link that could not be renewed with the new security settings');
    this.end('the security settings have changed');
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
    this.#predecessor?.close();
  }

  onTlsStart(): void {
    this.#setDeadline(handshakeTimeoutMs);
  }

  onTlsFailure(reason: string): void {
    this.#warn('the TLS handshake with a peer failed', { reason });
  }

  onOpen(): void {
    const socket = this.#socket;
    if (this.#state !== 'opening' || socket === undefined) return;
    this.#state = 'authenticating';
    this.#setDeadline(handshakeTimeoutMs);
    const { security } = this.#context;
    const secrets = validSecrets(security, socket);
    const handshake = this.#createHandshake({ secrets, channelBinding: socket.channelBinding });
    this.#handshake = handshake;
    if (security.requiresTls && !this.isEncrypted) this.#refuse(handshake.refuse('plaintext'));
    else if (secrets.length === 0) this.#refuse(handshake.refuse('remote'));
    else this.#writeRaw(handshake.opening());
  }

  onBytes(bytes: Buffer): void {
    const { timers } = this.#context.system;
    if (this.#state === 'ready') timers.handleRead(() => this.#readFrames(bytes));
    else if (this.#state === 'authenticating') this.#continueHandshake(bytes);
  }

  onClose(reason: string): void {
    this.end(reason);
  }

  #continueHandshake(bytes: Buffer): void {
    const step = this.#handshake?.receive(bytes);
    if (step === undefined) return;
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
    this.id = step.linkId;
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
      this.#context.expectMessage(message.body.length);
      this.#owner.onMessage(message);
      if (this.#state !== 'ready') return;
    }
    if (reader.error !== undefined) this.abort(reader.error);
    else this.#context.expectMessage(reader.expectedBytes);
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
