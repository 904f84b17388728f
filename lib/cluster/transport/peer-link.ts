/**
 * One connection between two nodes: the handshake, then frames. Its owner (`Dialler` or
 * `ServedLink`) decides what the frames mean.
 *
 *   opening -> proving -> ready -> closed        opening, proving -> refused -> closed
 *
 * Invariant: no frame is read before the handshake is over. What is sent in one turn leaves in one
 * write when the turn is over.
 */

import type { System, Timer } from '../../base/runtime/ports.ts';
import type { Complaints } from './complaints.ts';
import { type Handshake, type Refused, refusals } from './handshake.ts';
import { connectMs, handshakeMs, pulseMs, refusedMs } from './limits.ts';
import { type Frame, FrameReader, FrameWriter } from './peer-frames.ts';
import type { Socket, SocketEvents } from './sockets.ts';
import type { PeerId } from './transport.ts';

export interface LinkOwner {
  /** The address that was dialled, `host:port`; undefined if the peer dialled this node. */
  readonly dialled: string | undefined;
  /** The handshake is over. */
  onReady(): void;
  /** Called whenever bytes arrive after the handshake, before their frames are handled. */
  onHeard(): void;
  onFrame(frame: Frame): void;
  /** Called once, unless the owner itself has closed the link. */
  onClosed(reason: string): void;
}

/** What all links of a transport share. */
export interface LinkWorld {
  readonly system: System;
  readonly complaints: Complaints;
  readonly frameBytesMax: number;
  /** A link that is silent for so long is given up. */
  readonly silenceMs: number;
  /** Without a secret, only nodes on this machine are accepted as peers. */
  readonly hasSecret: boolean;
  /** Calls `flush` of the link when this turn is over. */
  wake(link: PeerLink): void;
}

export class PeerLink implements SocketEvents {
  /** Known once the link is ready. */
  peerId: PeerId = '';
  /** The latest token received: on a dialled link, a reading of the peer's clock. */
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

  /** Right after the socket was made. */
  attach(socket: Socket): void {
    this.#socket = socket;
    if (this.#owner.dialled === undefined) this.onOpen();
    else this.#expectWithin(connectMs);
  }

  #expectWithin(ms: number): void {
    this.#deadline?.cancel();
    this.#deadline = this.#world.system.timers.after(ms, () => this.#tooLate());
  }

  /** Bytes that were written and that the network has not taken yet. */
  get unsentBytes(): number {
    return this.#writer.bytes + (this.#socket?.unsentBytes ?? 0);
  }

  /**
   * For how long nothing was received, not counting time in which this process itself stood still.
   */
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

  /** Called every `pulseMs`. */
  pulse(nowMs: number): void {
    this.#silentMs += Math.min(nowMs - this.#pulseAtMs, 2 * pulseMs);
    this.#pulseAtMs = nowMs;
  }

  /** Closes the link and tells the owner. */
  end(reason: string): void {
    if (this.#state === 'closed') return;
    this.close();
    this.#owner.onClosed(reason);
  }

  /** Closes the link because a proven peer broke the protocol. */
  abort(reason: string): void {
    this.#complain(`a peer broke the protocol: ${reason}`);
    this.end(reason);
  }

  /** Closes the link at once, without telling the owner. */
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
   * Sends the reason and leaves the other side a moment to read it, because closing drops unsent
   * bytes.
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
