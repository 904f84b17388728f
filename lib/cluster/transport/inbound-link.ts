/**
 * An inbound peer link. It dispatches requests to handlers and sends the replies in completion
 * order. Every reply carries a reading of the local clock, and a request that echoes that reading
 * must have been sent after it.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { peerErrorTexts } from '../../base/error-codes.ts';
import { runWithCallbacks } from '../../base/maybe-promise.ts';
import { maxConcurrentRequests, maxRequestAgeMs, minTrafficGapMs } from './limits.ts';
import {
  frameHeaderBytes,
  heartbeatId,
  maxRequestKind,
  type PeerMessage,
  pingKind,
  renewalKinds,
  replyKinds,
} from './peer-frames.ts';
import type { LinkContext, LinkOwner, PeerLink } from './peer-link.ts';
import { type PeerId, type PeerRequestHandler, refusalText } from './transport.ts';

export interface InboundLinkDeps {
  readonly context: LinkContext;
  handlerOf(kind: number): PeerRequestHandler | undefined;
  /** Takes another of the peer's authenticated links away from its `InboundLink`. */
  takeLink(taker: InboundLink, id: Buffer): PeerLink | undefined;
  onReady(inbound: InboundLink): void;
  onClosed(inbound: InboundLink): void;
}

export class InboundLink implements LinkOwner {
  readonly dialled = undefined;
  readonly #deps: InboundLinkDeps;
  #link: PeerLink | undefined;
  #inFlightCount = 0;
  #receivedSinceKeepalive = false;
  #sentSinceKeepalive = false;
  #receivedAtMs = 0;
  /** The duration and end time of the most recent gap in incoming traffic. */
  #lastGap = { ms: 0, endedAtMs: 0 };

  constructor(deps: InboundLinkDeps) {
    this.#deps = deps;
  }

  get link(): PeerLink | undefined {
    return this.#link;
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
  keepalive(nowMs: number): void {
    const link = this.#link;
    if (link === undefined) return;
    link.keepalive(nowMs);
    if (link.isStale) this.renew();
    if (link.silentMs > maxRequestAgeMs) link.end('the peer is not responding');
    else if (this.#receivedSinceKeepalive && !this.#sentSinceKeepalive)
      this.#ok(heartbeatId, emptyBytes);
    this.#receivedSinceKeepalive = false;
    this.#sentSinceKeepalive = false;
  }

  sendHeartbeat(body: Buffer): void {
    this.#sentSinceKeepalive = true;
    this.#link?.sendNow(replyKinds.ok, heartbeatId, Math.floor(this.#nowMs()), body);
  }

  /** Asks the peer to replace the link; see `dialler.ts`. */
  renew(): void {
    this.#sendReply(renewalKinds.request, heartbeatId, emptyBytes);
  }

  #switchLink(id: Buffer): void {
    const link = this.#link;
    const successor = this.#deps.takeLink(this, id);
    if (link === undefined || successor === undefined) {
      this.end('the link that should replace this one has closed');
      return;
    }
    this.#sendReply(renewalKinds.switch, heartbeatId, emptyBytes);
    successor.takeOver(link);
    link.detach();
    this.#link = successor;
  }

  onReady(): void {
    this.#receivedAtMs = this.#nowMs();
    this.#deps.onReady(this);
  }

  onReceived(): void {
    this.#link?.finishTakeover();
    this.#receivedSinceKeepalive = true;
    const nowMs = this.#nowMs();
    if (nowMs - this.#receivedAtMs > minTrafficGapMs) {
      const ms = this.#deps.context.busy.unannouncedGapMs(this.peerId, this.#receivedAtMs, nowMs);
      this.#lastGap = { ms, endedAtMs: nowMs };
    }
    this.#receivedAtMs = nowMs;
  }

  onClosed(): void {
    this.#deps.onClosed(this);
  }

  onMessage(message: PeerMessage): void {
    const { kind, requestId } = message;
    const ageMs = Math.max(0, this.#nowMs() - message.token);
    if (kind === pingKind) this.#ok(requestId, emptyBytes);
    else if (kind === renewalKinds.switch) this.#switchLink(message.body);
    else if (kind > maxRequestKind) this.#link?.abort(`frame type ${kind} is not a request`);
    else if (ageMs > maxRequestAgeMs) this.#refuse(requestId, 'ERR stale request');
    else if (this.#isBusy()) this.#refuse(requestId, 'BUSY too many requests are being handled');
    else this.#handle(message, ageMs);
  }

  #handle({ kind, requestId, body, token }: PeerMessage, ageMs: number): void {
    const handler = this.#deps.handlerOf(kind);
    if (handler === undefined) {
      this.#refuse(requestId, `${peerErrorTexts.noHandler} ${kind}`);
      return;
    }
    const from = this.#link?.peerId ?? '';
    const fromHost = this.#link?.remoteHost ?? '';
    const { ms, endedAtMs } = this.#lastGap;
    // The peer may have had nothing to send for most of the gap.
    const delayedMs = token < endedAtMs ? Math.min(ms, ageMs) : undefined;
    const sendPart = (part: Buffer): void => this.#ok(requestId, part, replyKinds.part);
    this.#inFlightCount += 1;
    runWithCallbacks(
      () => handler({ from, fromHost, body, ageMs, delayedMs, sendPart }),
      (reply) => {
        this.#inFlightCount -= 1;
        this.#ok(requestId, reply);
      },
      (error) => {
        this.#inFlightCount -= 1;
        this.#fail(requestId, error);
      },
    );
  }

  #isBusy(): boolean {
    return this.#inFlightCount >= maxConcurrentRequests || this.#link?.isBacklogged === true;
  }

  #ok(requestId: number, body: Buffer, kind: number = replyKinds.ok): void {
    if (body.length + frameHeaderBytes <= this.#deps.context.maxFrameBytes) {
      this.#sendReply(kind, requestId, body);
    } else this.#refuse(requestId, peerErrorTexts.replyTooLarge);
  }

  #refuse(requestId: number, text: string): void {
    this.#sendReply(replyKinds.refused, requestId, Buffer.from(text));
  }

  /**
   * Sends an expected error to the peer. Any other error is a bug and is rethrown locally instead.
   */
  #fail(requestId: number, error: unknown): void {
    const text = refusalText(error);
    if (text !== undefined) this.#refuse(requestId, text);
    else this.#deps.context.system.timers.soon(() => raise(error));
  }

  #sendReply(kind: number, requestId: number, body: Buffer): void {
    this.#sentSinceKeepalive = true;
    this.#link?.send(kind, requestId, Math.floor(this.#nowMs()), body);
  }

  #nowMs(): number {
    return this.#deps.context.system.clock.monotonicMs();
  }
}

function raise(error: unknown): never {
  throw error;
}
