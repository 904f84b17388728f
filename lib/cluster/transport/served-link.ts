/**
 * An inbound peer link. It dispatches requests to handlers and sends the replies in completion
 * order. Every reply carries a reading of the local clock, and a request that echoes that reading
 * must have been sent after it.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { runWithCallbacks } from '../../base/later.ts';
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

/** Request ID of heartbeat frames, which reply to no request. */
const lifeSignId = 0;

export class ServedLink implements LinkOwner {
  readonly dialled = undefined;
  readonly #ports: ServedLinkPorts;
  #link: PeerLink | undefined;
  #handledCount = 0;
  #heardSincePulse = false;
  #saidSincePulse = false;
  #heardAtMs = 0;
  /** The duration and end time of the most recent gap in incoming traffic. */
  #silence = { ms: 0, endedAtMs: 0 };

  constructor(ports: ServedLinkPorts) {
    this.#ports = ports;
  }

  set link(link: PeerLink) {
    this.#link = link;
  }

  /** Empty until the handshake has completed. */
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
   * Called every `keepaliveIntervalMs`. Sends a heartbeat if data is arriving but no reply has gone
   * out, as during a slow, large request. Closes the link once the peer has been idle for so long
   * that any request would be stale.
   */
  pulse(nowMs: number): void {
    const link = this.#link;
    if (link === undefined) return;
    link.pulse(nowMs);
    if (link.silentMs > requestAgeMsMax) link.end('the peer is not responding');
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
    else if (kind > requestKindMax) this.#link?.abort(`frame type ${kind} is not a request`);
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
    runWithCallbacks(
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
    } else this.#refuse(requestId, 'ERR the reply exceeds the maximum frame size');
  }

  #refuse(requestId: number, text: string): void {
    this.#answer(answerKinds.refused, requestId, Buffer.from(text));
  }

  /**
   * Sends an expected error to the peer. Any other error is a bug and is rethrown locally instead.
   */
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
