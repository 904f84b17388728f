/**
 * A link that a peer has dialled: its requests go to the handlers, their answers go back, in
 * whatever order they come. Every answer hands out a reading of the clock; the request that carries
 * it back was sent after that moment.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { outcomeOf } from '../../base/later.ts';
import { handledRequestsMax, heldMsMin, requestAgeMsMax, unsentBytesMax } from './limits.ts';
import {
  answerKinds,
  type Frame,
  frameHeaderBytes,
  pingKind,
  requestKindMax,
} from './peer-frames.ts';
import type { LinkOwner, LinkWorld, PeerLink } from './peer-link.ts';
import { type Handler, type PeerId, refusalText } from './transport.ts';

export interface ServedLinkPorts {
  readonly world: LinkWorld;
  handlerOf(kind: number): Handler | undefined;
  onReady(served: ServedLink): void;
  onClosed(served: ServedLink): void;
}

/** The id of frames that answer no request and only show that this node is alive. */
const lifeSignId = 0;

export class ServedLink implements LinkOwner {
  readonly dialled = undefined;
  readonly #ports: ServedLinkPorts;
  #link: PeerLink | undefined;
  #handledCount = 0;
  #heardSincePulse = false;
  #saidSincePulse = false;
  #heardAtMs = 0;
  /** The latest silence, and when it ended. */
  #silence = { ms: 0, endedAtMs: 0 };

  constructor(ports: ServedLinkPorts) {
    this.#ports = ports;
  }

  set link(link: PeerLink) {
    this.#link = link;
  }

  /** Known once the link is ready. */
  get peerId(): PeerId {
    return this.#link?.peerId ?? '';
  }

  end(reason: string): void {
    this.#link?.end(reason);
  }

  close(): void {
    this.#link?.close();
  }

  /**
   * Called every `pulseMs`. While a long request arrives slowly there is nothing to answer, so its
   * sender gets a sign of life. Closes the link if the peer was silent for so long that all its
   * requests are too old.
   */
  pulse(nowMs: number): void {
    const link = this.#link;
    if (link === undefined) return;
    link.pulse(nowMs);
    if (link.silentMs > requestAgeMsMax) link.end('the peer is silent');
    else if (this.#heardSincePulse && !this.#saidSincePulse) this.#ok(lifeSignId, emptyBytes);
    this.#heardSincePulse = false;
    this.#saidSincePulse = false;
  }

  showLife(): void {
    this.#ok(lifeSignId, emptyBytes);
    this.#link?.flush();
  }

  onReady(): void {
    this.#heardAtMs = this.#nowMs();
    this.#ports.onReady(this);
  }

  onHeard(): void {
    this.#heardSincePulse = true;
    const nowMs = this.#nowMs();
    const ms = nowMs - this.#heardAtMs;
    if (ms > heldMsMin) this.#silence = { ms, endedAtMs: nowMs };
    this.#heardAtMs = nowMs;
  }

  onClosed(): void {
    this.#ports.onClosed(this);
  }

  onFrame(frame: Frame): void {
    const { kind, requestId } = frame;
    const ageMs = Math.max(0, this.#nowMs() - frame.token);
    if (kind === pingKind) this.#ok(requestId, emptyBytes);
    else if (kind > requestKindMax) this.#link?.abort(`kind ${kind} is no request`);
    else if (ageMs > requestAgeMsMax) this.#refuse(requestId, 'ERR stale request');
    else if (this.#isBusy()) this.#refuse(requestId, 'BUSY too many requests are being handled');
    else this.#handle(frame, ageMs);
  }

  #handle({ kind, requestId, body, token }: Frame, ageMs: number): void {
    const handler = this.#ports.handlerOf(kind);
    if (handler === undefined) {
      this.#refuse(requestId, `ERR unknown request kind ${kind}`);
      return;
    }
    const from = this.#link?.peerId ?? '';
    const fromHost = this.#link?.remoteHost ?? '';
    const { ms, endedAtMs } = this.#silence;
    const heldMs = token < endedAtMs ? ms : undefined;
    this.#handledCount += 1;
    outcomeOf(
      () => handler({ from, fromHost, body, ageMs, heldMs }),
      (answer) => {
        this.#handledCount -= 1;
        this.#ok(requestId, answer);
      },
      (error) => {
        this.#handledCount -= 1;
        this.#fail(requestId, error);
      },
    );
  }

  #isBusy(): boolean {
    const unsentBytes = this.#link?.unsentBytes ?? 0;
    return this.#handledCount >= handledRequestsMax || unsentBytes >= unsentBytesMax;
  }

  #ok(requestId: number, body: Buffer): void {
    if (body.length + frameHeaderBytes <= this.#ports.world.frameBytesMax) {
      this.#answer(answerKinds.ok, requestId, body);
    } else this.#refuse(requestId, 'ERR the answer is longer than a frame may be');
  }

  #refuse(requestId: number, text: string): void {
    this.#answer(answerKinds.refused, requestId, Buffer.from(text));
  }

  /** Other errors are bugs of this program; the peer is told nothing about them. */
  #fail(requestId: number, error: unknown): void {
    const text = refusalText(error);
    if (text !== undefined) this.#refuse(requestId, text);
    else this.#ports.world.system.timers.soon(() => raise(error));
  }

  #answer(kind: number, requestId: number, body: Buffer): void {
    this.#saidSincePulse = true;
    this.#link?.send(kind, requestId, Math.floor(this.#nowMs()), body);
  }

  #nowMs(): number {
    return this.#ports.world.system.clock.monotonicMs();
  }
}

function raise(error: unknown): never {
  throw error;
}
