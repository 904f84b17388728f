/**
 * Dials one address for ever, and makes calls over the link to the node that answers there.
 *
 *   dialling -> ready -> waiting -> dialling ...      after `end`: ended
 *   ready -> dialling       a link that has held breaks: calls wait for the new one
 *   ready -> resting        another address leads to the same peer; `start` dials again
 */
import { emptyBytes } from '../../base/bytes.ts';
import { Deferred } from '../../base/later.ts';
import type { Timer } from '../../base/runtime/ports.ts';
import { Calls } from './calls.ts';
import type { Handshake } from './handshake.ts';
import {
  backoffMsMax,
  backoffMsMin,
  pingAfterMs,
  redialMs,
  unansweredCallsMax,
  unsentBytesMax,
} from './limits.ts';
import { answerKinds, type Frame, frameHeaderBytes, pingKind } from './peer-frames.ts';
import { type LinkOwner, type LinkWorld, PeerLink } from './peer-link.ts';
import type { Sockets } from './sockets.ts';
import { type PeerAddress, PeerError, type PeerErrorCode, type PeerId } from './transport.ts';
import { UnsentCalls } from './unsent-calls.ts';

export interface DiallerPorts {
  readonly world: LinkWorld;
  readonly sockets: Sockets;
  handshake(): Handshake;
  /** The link is ready. */
  onReady(dialler: Dialler): void;
  /** The link is lost; its calls fail after this. */
  onLost(dialler: Dialler): void;
  /** The link was lost, and could not be had again at once. */
  onUnreachable(dialler: Dialler): void;
  onHeard(peer: PeerId): void;
}

/** Request ids of calls begin at 1. */
const pingId = 0;

export class Dialler implements LinkOwner {
  readonly address: PeerAddress;
  readonly dialled: string;
  readonly #ports: DiallerPorts;
  readonly #calls = new Calls();
  #state: 'resting' | 'dialling' | 'ready' | 'waiting' | 'ended' = 'resting';
  #link: PeerLink | undefined;
  #peerId: PeerId = '';
  /** From one dialling to the next. */
  #backoffMs = backoffMsMin;
  #dialledAtMs = 0;
  #readyAtMs = 0;
  #redial: Timer | undefined;
  /** Set while the link was just lost and is dialled again. */
  #unsent: UnsentCalls | undefined;
  #patience: Timer | undefined;
  #isPinged = false;

  constructor(ports: DiallerPorts, address: PeerAddress) {
    this.#ports = ports;
    this.address = address;
    this.dialled = addressText(address);
  }

  /** The peer that answered at this address last. */
  get peerId(): PeerId {
    return this.#peerId;
  }

  /** The link was just lost, and calls wait for a new one. */
  get isRedialling(): boolean {
    return this.#unsent !== undefined;
  }

  get isResting(): boolean {
    return this.#state === 'resting';
  }

  start(): void {
    if (this.#state === 'resting') this.#dial();
  }

  /** The peer is there again: it is dialled now. */
  hurry(): void {
    if (this.#state !== 'waiting') return;
    this.#redial?.cancel();
    this.#dial();
  }

  /** Another address leads to the same peer: this link is given up until `start`. */
  rest(): void {
    this.#leave('resting');
  }

  /** Ends the link and stops dialling, for good. */
  end(): void {
    this.#leave('ended');
  }

  call(kind: number, body: Buffer, deadlineAtMs: number): Deferred<Buffer> {
    const link = this.#link;
    if (link === undefined || this.#state !== 'ready') {
      return this.#unsent?.add(kind, body, deadlineAtMs) ?? failed('unreachable');
    }
    if (this.#calls.count >= unansweredCallsMax || link.unsentBytes >= unsentBytesMax) {
      return failed('overloaded');
    }
    if (body.length + frameHeaderBytes > this.#ports.world.frameBytesMax) {
      return failed('overloaded', 'the request is longer than a frame may be');
    }
    const answer = this.#calls.add(deadlineAtMs);
    link.send(kind, this.#calls.lastId, link.token, body);
    return answer;
  }

  /** Times out the calls that are due; returns the earliest deadline that is left. */
  expire(nowMs: number): number {
    const unsentAtMs = this.#unsent?.expire(nowMs) ?? Number.POSITIVE_INFINITY;
    return Math.min(this.#calls.expire(nowMs), unsentAtMs);
  }

  /** Called every `pulseMs`: pings a silent peer, and ends the link if it stays silent. */
  pulse(nowMs: number): void {
    const link = this.#link;
    if (link === undefined || this.#state !== 'ready') return;
    link.pulse(nowMs);
    if (link.silentMs >= this.#ports.world.silenceMs) link.end('the peer is silent');
    else if (link.silentMs < pingAfterMs) this.#isPinged = false;
    else if (!this.#isPinged) {
      this.#isPinged = true;
      link.send(pingKind, pingId, link.token, emptyBytes);
    }
  }

  onReady(): void {
    const peerId = this.#link?.peerId ?? '';
    // Another node may have come to this address.
    if (peerId !== this.#peerId) this.#giveUpRedial();
    const unsent = this.#endRedial();
    this.#state = 'ready';
    this.#peerId = peerId;
    this.#backoffMs = backoffMsMin;
    this.#readyAtMs = this.#ports.world.system.clock.monotonicMs();
    this.#isPinged = false;
    this.#ports.onReady(this);
    unsent?.send((kind, body, deadlineAtMs) => this.call(kind, body, deadlineAtMs));
  }

  onHeard(): void {
    this.#ports.onHeard(this.#peerId);
  }

  onFrame({ kind, requestId, token, body }: Frame): void {
    const link = this.#link;
    if (link === undefined) return;
    link.token = token;
    if (kind === answerKinds.ok) this.#calls.settle(requestId, body);
    else if (kind === answerKinds.refused) this.#calls.refuse(requestId, body.toString());
    else link.abort(`kind ${kind} is no answer`);
  }

  onClosed(reason: string): void {
    const { system, complaints } = this.#ports.world;
    const wasReady = this.#state === 'ready';
    const nowMs = system.clock.monotonicMs();
    complaints.complain('verbose', this.dialled, 'there is no link to a peer', { reason });
    this.#link = undefined;
    this.#state = 'waiting';
    if (wasReady && nowMs - this.#readyAtMs >= redialMs) {
      this.#dialAgain();
      return;
    }
    const waitMs = this.#backoffMs + system.random.below(this.#backoffMs / 2);
    const leftMs = Math.max(0, this.#dialledAtMs + waitMs - nowMs);
    this.#redial = system.timers.after(leftMs, () => this.#dial());
    this.#backoffMs = Math.min(2 * this.#backoffMs, backoffMsMax);
    this.#giveUpRedial();
    if (wasReady) this.#lose();
  }

  /** The link was lost; the peer may be there as before. */
  #dialAgain(): void {
    this.#unsent = new UnsentCalls();
    const { timers } = this.#ports.world.system;
    this.#patience = timers.after(redialMs, () => this.#giveUpRedial());
    this.#lose();
    if (this.#state === 'waiting') this.#dial();
  }

  #giveUpRedial(): void {
    const unsent = this.#endRedial();
    if (unsent === undefined) return;
    this.#ports.onUnreachable(this);
    unsent.drop();
  }

  #endRedial(): UnsentCalls | undefined {
    const unsent = this.#unsent;
    this.#unsent = undefined;
    this.#patience?.cancel();
    return unsent;
  }

  #dial(): void {
    const { world, sockets } = this.#ports;
    const link = new PeerLink(world, this, this.#ports.handshake());
    this.#state = 'dialling';
    this.#dialledAtMs = world.system.clock.monotonicMs();
    this.#link = link;
    link.attach(sockets.connect(this.address, link));
  }

  #leave(state: 'resting' | 'ended'): void {
    if (this.#state === 'ended') return;
    const wasReady = this.#state === 'ready';
    this.#state = state;
    this.#redial?.cancel();
    this.#link?.close();
    this.#link = undefined;
    this.#giveUpRedial();
    if (wasReady) this.#lose();
  }

  #lose(): void {
    this.#ports.onLost(this);
    this.#calls.lose();
  }
}

export function addressText({ host, port }: PeerAddress): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

export function failed(code: PeerErrorCode, message?: string): Deferred<Buffer> {
  const answer = new Deferred<Buffer>();
  answer.fail(new PeerError(code, message));
  return answer;
}
