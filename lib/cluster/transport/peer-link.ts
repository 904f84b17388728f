/**
 * One connection between two nodes, which carries the handshake and then frames. Its owner
 * (`Dialler` or `InboundLink`) interprets the frames.
 *
 *   opening -> proving -> ready -> closed        opening, proving -> refused -> closed
 *
 * Invariant: no frame is read before the handshake completes. All frames sent in one tick go out in
 * a single write at the end of that tick.
 */

import type { System, Timer } from '../../base/runtime/ports.ts';
import type { Complaints } from './complaints.ts';
import { type Handshake, type Refused, refusals } from './handshake.ts';
import { connectMs, handshakeMs, pulseMs, refusedMs } from './limits.ts';
import { type Frame, FrameReader, FrameWriter } from './peer-frames.ts';
import type { Socket, SocketEvents } from './sockets.ts';
import type { PeerId } from './transport.ts';

export interface LinkOwner {
  /** The dialled address as `host:port`, or undefined for an inbound link. */
  readonly dialled: string | undefined;
  /** Called when the handshake has completed. */
  onReady(): void;
  /** Called whenever bytes arrive after the handshake, before their frames are handled. */
  onHeard(): void;
  onFrame(frame: Frame): void;
  /** Called once when the link closes, unless the owner closed it. */
  onClosed(reason: string): void;
}

/** Settings and services shared by all links of a transport. */
export interface LinkWorld {
  readonly system: System;
  readonly complaints: Complaints;
  readonly frameBytesMax: number;
  /** A link that receives nothing for this long is closed. */
  readonly silenceMs: number;
  /** Without a secret, only nodes on this machine are accepted as peers. */
  readonly hasSecret: boolean;
  /** Schedules the link's `flush` for the end of this tick. */
  wake(link: PeerLink): void;
}

export class PeerLink implements SocketEvents {
  /** Empty until the handshake has completed. */
  peerId: PeerId = '';
  /** The latest token received. On an outbound link it is a reading of the peer's clock. */
  token = 0;
  readonly #world: LinkWorld;
  readonly #owner: LinkOwner;
  readonly #handshake: Handshake;
  readonly #reader: FrameReader;
  readonly #writer = new FrameWriter();
  #state: 'opening' | 'proving' | 'refused' | 'ready' | 'closed' = 'opening';
  #socket: Socket | undefined;
  #deadline: Timer | undefined;
  #pulseAtMs = 0;
  #silentMs = 0;

  constructor(world: LinkWorld, owner: LinkOwner, handshake: Handshake) {
    this.#world = world;
    this.#owner = owner;
    this.#handshake = handshake;
    this.#reader = new FrameReader(world.frameBytesMax);
  }

  /** Must be called immediately after the socket is created. */
  attach(socket: Socket): void {
    this.#socket = socket;
    if (this.#owner.dialled === undefined) this.onOpen();
    else this.#expectWithin(connectMs);
  }

  #expectWithin(ms: number): void {
    this.#deadline?.cancel();
    this.#deadline = this.#world.system.timers.after(ms, () => this.#tooLate());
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
    if (this.#writer.bytes === 0) this.#world.wake(this);
    this.#writer.write(kind, requestId, token, body);
  }

  flush(): void {
    if (this.#state === 'ready' && this.#writer.bytes > 0) this.#socket?.write(this.#writer.take());
  }

  /** Updates the idle time. Called every `keepaliveIntervalMs`. */
  pulse(nowMs: number): void {
    this.#silentMs += Math.min(nowMs - this.#pulseAtMs, 2 * pulseMs);
    this.#pulseAtMs = nowMs;
  }

  /** Closes the link and notifies the owner. */
  end(reason: string): void {
    if (this.#state === 'closed') return;
    this.close();
    this.#owner.onClosed(reason);
  }

  /** Closes the link because an authenticated peer violated the protocol. */
  abort(reason: string): void {
    this.#complain(`a peer broke the protocol: ${reason}`);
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
    this.#state = 'proving';
    this.#expectWithin(handshakeMs);
    const { hasSecret } = this.#world;
    if (hasSecret || this.#socket?.isLoopback === true) this.#say(this.#handshake.opening());
    else this.#refuse(this.#handshake.refuseRemote());
  }

  onBytes(bytes: Buffer): void {
    if (this.#state === 'ready') this.#readFrames(bytes);
    else if (this.#state === 'proving') this.#prove(bytes);
  }

  onClose(reason: string): void {
    this.end(reason);
  }

  #prove(bytes: Buffer): void {
    const step = this.#handshake.receive(bytes);
    if (step.kind === 'refused') {
      this.#refuse(step);
      return;
    }
    this.#say(step.send);
    if (step.kind === 'more') return;
    this.#deadline?.cancel();
    this.#state = 'ready';
    this.peerId = step.peerId.toString('hex');
    this.token = step.token;
    this.#pulseAtMs = this.#world.system.clock.monotonicMs();
    this.#world.complaints.clear(this.#host());
    this.#owner.onReady();
  }

  #readFrames(bytes: Buffer): void {
    this.#silentMs = 0;
    this.#owner.onHeard();
    const reader = this.#reader;
    reader.push(bytes);
    for (let frame = reader.next(); frame !== undefined; frame = reader.next()) {
      this.#owner.onFrame(frame);
      if (this.#state !== 'ready') return;
    }
    if (reader.fault !== undefined) this.abort(reader.fault);
  }

  /**
   * Sends the rejection and closes the link after a delay, because closing discards unsent bytes.
   */
  #refuse({ by, refusal, theirs, send }: Refused): void {
    const { text } = refusals[refusal];
    const what = by === 'us' ? 'a peer was refused' : 'a peer refused this node';
    this.#complain(`${what}: ${text}`, theirs === undefined ? {} : { theirs });
    if (send.length === 0) {
      this.end(text);
      return;
    }
    this.#state = 'refused';
    this.#say(send);
    this.#deadline?.cancel();
    this.#deadline = this.#world.system.timers.after(refusedMs, () => this.end(text));
  }

  #tooLate(): void {
    if (this.#owner.dialled === undefined) {
      this.#complain('a peer was refused: it did not finish the handshake in time');
    }
    this.end('timed out');
  }

  get remoteHost(): string {
    return this.#socket?.remoteHost ?? '';
  }

  #host(): string {
    return this.#owner.dialled ?? this.remoteHost;
  }

  #complain(reason: string, fields: object = {}): void {
    this.#world.complaints.complain('warning', this.#host(), reason, fields);
  }

  #say(bytes: Buffer): void {
    if (bytes.length > 0) this.#socket?.write([bytes]);
  }
}
