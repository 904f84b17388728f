/**
 * Maintains the outbound link to one address, reconnecting indefinitely, and sends calls over it.
 *
 *   dialling -> ready -> waiting -> dialling ...      after `end`: ended
 *   ready -> dialling       a stable link broke; calls are queued for the new one
 *   ready -> resting        another address reaches the same peer; `start` dials again
 *
 * A request's age is measured from the clock token that it echoes, so it looks old if the link has
 * been idle. `refreshToken` therefore pings the peer and holds back all calls until it responds.
 *
 * When either side's secrets or certificates change, the link is renewed (rule: link renewal):
 *
 *   1. The dialler opens and authenticates a second link.
 *   2. It sends `switch` on the old link, and holds back its further requests.
 *   3. The acceptor answers `switch` on the old link, and holds back its further replies.
 *   4. The dialler closes the old link and resumes on the new one, whereupon the acceptor does too.
 */

import { emptyBytes, readU32 } from '../../base/bytes.ts';
import { Deferred } from '../../base/maybe-promise.ts';
import type { Timer } from '../../base/runtime/interfaces.ts';
import {
  maxBackoffMs,
  maxPendingCalls,
  maxTokenAgeMs,
  minBackoffMs,
  pingAfterMs,
  redialMs,
} from './limits.ts';
import {
  frameHeaderBytes,
  heartbeatId,
  maxRequestId,
  type PeerMessage,
  pingKind,
  renewalKinds,
  replyKinds,
} from './peer-frames.ts';
import {
  detachedOwner,
  type HandshakeFactory,
  type LinkContext,
  type LinkOwner,
  PeerLink,
} from './peer-link.ts';
import { PendingCalls } from './pending-calls.ts';
import type { Sockets } from './sockets.ts';
import {
  type PartListener,
  type PeerAddress,
  PeerError,
  type PeerErrorCode,
  type PeerId,
} from './transport.ts';
import { UnsentCalls } from './unsent-calls.ts';

export interface DiallerDeps {
  readonly context: LinkContext;
  readonly sockets: Sockets;
  handshake(): HandshakeFactory;
  /** Called when the link has completed its handshake. */
  onReady(dialler: Dialler): void;
  /** Called when the link is lost, before its pending calls are failed. */
  onLost(dialler: Dialler): void;
  /** Called when the immediate attempt to replace a lost link has failed. */
  onUnreachable(dialler: Dialler): void;
  onReceived(peer: PeerId): void;
}

/** Cannot collide with a call, because request IDs start at 1. */
const pingId = 0;

export class Dialler implements LinkOwner {
  readonly address: PeerAddress;
  readonly dialled: string;
  readonly #deps: DiallerDeps;
  readonly #calls = new PendingCalls();
  #state: 'resting' | 'dialling' | 'ready' | 'waiting' | 'ended' = 'resting';
  #link: PeerLink | undefined;
  /** The link that will replace `#link` once it is authenticated. */
  #successor: PeerLink | undefined;
  #peerId: PeerId = '';
  /** Current delay between connection attempts. */
  #backoffMs = minBackoffMs;
  #dialledAtMs = 0;
  #readyAtMs = 0;
  #redial: Timer | undefined;
  /** Calls queued during an immediate reconnect. Undefined at all other times. */
  #unsent: UnsentCalls | undefined;
  #redialTimeout: Timer | undefined;
  /** Calls that are waiting for a new clock token. */
  #held: UnsentCalls | undefined;
  #receivedAtMs = 0;
  /** The link's `silentMs` when the oldest request without any response was sent. */
  #askedAtSilentMs: number | undefined;
  #isPinged = false;

  constructor(deps: DiallerDeps, address: PeerAddress) {
    this.#deps = deps;
    this.address = address;
    this.dialled = formatPeerAddress(address);
  }

  /** The peer most recently reached at this address. */
  get peerId(): PeerId {
    return this.#peerId;
  }

  /** True during an immediate reconnect, while calls are queued for the new link. */
  get isRedialling(): boolean {
    return this.#unsent !== undefined;
  }

  get isSuspended(): boolean {
    return this.#state === 'resting';
  }

  get hasPendingCalls(): boolean {
    return this.#calls.count > 0 || this.#held !== undefined;
  }

  /** The authenticated link, if there is one. */
  get link(): PeerLink | undefined {
    return this.#state === 'ready' ? this.#link : undefined;
  }

  /** Starts to replace the link. If that fails, the old link stays in use. */
  renew(): void {
    const { link, dialled } = this;
    if (link === undefined || link.isTakingOver || this.#successor !== undefined) return;
    const owner: LinkOwner = {
      ...detachedOwner,
      dialled,
      onReady: () => this.#switchLink(link, successor),
      onClosed: () => {
        this.#successor = undefined;
      },
    };
    const successor = new PeerLink(this.#deps.context, owner, this.#deps.handshake());
    this.#successor = successor;
    successor.attach(this.#deps.sockets.connect(this.address, successor));
  }

  #switchLink(link: PeerLink, successor: PeerLink): void {
    if (successor.peerId !== link.peerId) {
      successor.end('another node has this address');
      return;
    }
    link.send(renewalKinds.switch, pingId, link.token, successor.id);
    successor.takeOver(link);
    // Tells the acceptor to resume, even if no request follows.
    successor.send(pingKind, pingId, successor.token, emptyBytes);
    this.#link = successor;
    this.#successor = undefined;
  }

  start(): void {
    if (this.#state === 'resting') this.#dial();
  }

  /** Skips the remaining backoff, because the peer is known to be up again. */
  redialNow(): void {
    if (this.#state !== 'waiting') return;
    this.#redial?.cancel();
    this.#dial();
  }

  /** Closes this link until `start` is called, because another address reaches the same peer. */
  suspend(): void {
    this.#closeLink('resting');
  }

  /** Closes the link and stops dialling permanently. */
  end(): void {
    this.#closeLink('ended');
  }

  call(
    kind: number,
    body: Buffer,
    deadlineAtMs: number,
    onPart: PartListener | undefined,
    isLazy = false,
  ): Deferred<Buffer> {
    const link = this.#link;
    if (link === undefined || this.#state !== 'ready') {
      return this.#unsent?.add(kind, body, deadlineAtMs, onPart) ?? failedPeerCall('unreachable');
    }
    if (this.#held !== undefined) return this.#held.add(kind, body, deadlineAtMs, onPart);
    if (this.#calls.count >= maxPendingCalls || link.isBacklogged) {
      return failedPeerCall('overloaded');
    }
    if (body.length + frameHeaderBytes > this.#deps.context.maxFrameBytes) {
      return failedPeerCall('overloaded', 'the request exceeds the maximum frame size');
    }
    const reply = this.#calls.add(deadlineAtMs, onPart);
    link.send(kind, this.#calls.lastId + (isLazy ? maxRequestId : 0), link.token, body);
    this.#askedAtSilentMs ??= link.silentMs;
    return reply;
  }

  /** Holds back further calls until the peer has sent a new clock token, unless the last is recent. */
  refreshToken(nowMs: number, maxAgeMs: number = maxTokenAgeMs): void {
    if (nowMs - this.#receivedAtMs <= maxAgeMs || this.#held !== undefined) return;
    const { link } = this;
    if (link === undefined) return;
    this.#held = new UnsentCalls(this.#deps.context.system.clock);
    this.#ping(link);
  }

  #ping(link: PeerLink): void {
    this.#isPinged = true;
    this.#askedAtSilentMs ??= link.silentMs;
    link.send(pingKind, pingId, link.token, emptyBytes);
  }

  /** Sends queued calls with a token that includes their wait (see `PeerRequest.ageMs`). */
  #sendQueued(link: PeerLink, queued: UnsentCalls): void {
    const { token } = link;
    link.token = Math.max(0, token - Math.ceil(queued.waitedMs));
    link.endFrame();
    queued.send((kind, body, deadlineAtMs, onPart) => this.call(kind, body, deadlineAtMs, onPart));
    link.token = token;
  }

  /** Times out the overdue calls and returns the earliest remaining deadline. */
  expire(nowMs: number): number {
    const sentAtMs = this.#calls.expire(nowMs);
    const queued = this.#unsent ?? this.#held;
    return Math.min(sentAtMs, queued?.expire(nowMs) ?? Number.POSITIVE_INFINITY);
  }

  /**
   * Called every `keepaliveIntervalMs`. Pings a peer that has been idle for `idleMs` or is slow to
   * respond, and closes the link if that has no effect.
   */
  keepalive(nowMs: number, idleMs: number): void {
    const { link } = this;
    if (link === undefined) return;
    link.keepalive(nowMs);
    if (link.isStale) this.renew();
    const { silentMs } = link;
    if (silentMs < (this.#askedAtSilentMs ?? 0)) this.#askedAtSilentMs = silentMs;
    const unansweredMs = silentMs - (this.#askedAtSilentMs ?? silentMs);
    if (unansweredMs >= this.#deps.context.silenceMs) link.end('the peer is not responding');
    else if (!this.#isPinged && (unansweredMs >= pingAfterMs || silentMs >= idleMs))
      this.#ping(link);
  }

  onReady(): void {
    const peerId = this.#link?.peerId ?? '';
    // A different node may now be listening at this address.
    if (peerId !== this.#peerId) this.#giveUpRedial();
    const unsent = this.#endRedial();
    this.#state = 'ready';
    this.#peerId = peerId;
    this.#backoffMs = minBackoffMs;
    this.#readyAtMs = this.#deps.context.system.clock.monotonicMs();
    this.#markResponse();
    this.#deps.onReady(this);
    if (unsent === undefined) return;
    if (this.link === undefined) unsent.drop();
    else this.#sendQueued(this.link, unsent);
  }

  onReceived(): void {
    this.#markResponse();
    this.#deps.onReceived(this.#peerId);
  }

  #markResponse(): void {
    this.#receivedAtMs = this.#deps.context.system.clock.monotonicMs();
    this.#askedAtSilentMs = undefined;
    this.#isPinged = false;
  }

  onMessage({ kind, requestId, token, body }: PeerMessage): void {
    const link = this.#link;
    if (link === undefined) return;
    link.token = token;
    const held = this.#held;
    this.#held = undefined;
    if (held !== undefined) this.#sendQueued(link, held);
    const id = requestId % maxRequestId;
    if (kind === replyKinds.ok && requestId === heartbeatId) this.#onHeartbeat(body);
    else if (kind === replyKinds.ok) this.#calls.resolve(id, body);
    else if (kind === replyKinds.part) this.#calls.deliverPart(id, body);
    else if (kind === replyKinds.refused) this.#calls.reject(id, body.toString());
    else if (kind === renewalKinds.request) this.renew();
    else if (kind === renewalKinds.switch) link.finishTakeover();
    else link.abort(`frame type ${kind} is not a reply`);
  }

  #onHeartbeat(body: Buffer): void {
    const { busy, system } = this.#deps.context;
    if (body.length >= 4) busy.addPeer(this.#peerId, system.clock.monotonicMs(), readU32(body, 0));
  }

  onClosed(reason: string): void {
    const { system, logLimiter } = this.#deps.context;
    const wasReady = this.#state === 'ready';
    const nowMs = system.clock.monotonicMs();
    logLimiter.log('verbose', this.dialled, 'the connection to a peer failed or was closed', {
      reason,
    });
    this.#dropLinks();
    this.#state = 'waiting';
    if (wasReady && nowMs - this.#readyAtMs >= redialMs) {
      this.#dialAgain();
      return;
    }
    const waitMs = this.#backoffMs + system.random.below(this.#backoffMs / 2);
    const remainingMs = Math.max(0, this.#dialledAtMs + waitMs - nowMs);
    this.#redial = system.timers.after(remainingMs, () => this.#dial());
    this.#backoffMs = Math.min(2 * this.#backoffMs, maxBackoffMs);
    this.#giveUpRedial();
    if (wasReady) this.#onLinkLost();
  }

  /** Reconnects immediately, because a broken link does not mean that the peer is down. */
  #dialAgain(): void {
    const { clock, timers } = this.#deps.context.system;
    this.#unsent = new UnsentCalls(clock);
    this.#redialTimeout = timers.after(redialMs, () => this.#giveUpRedial());
    this.#onLinkLost();
    if (this.#state === 'waiting') this.#dial();
  }

  #giveUpRedial(): void {
    const unsent = this.#endRedial();
    if (unsent === undefined) return;
    this.#deps.onUnreachable(this);
    unsent.drop();
  }

  #endRedial(): UnsentCalls | undefined {
    const unsent = this.#unsent;
    this.#unsent = undefined;
    this.#redialTimeout?.cancel();
    return unsent;
  }

  #dial(): void {
    const { context, sockets } = this.#deps;
    const link = new PeerLink(context, this, this.#deps.handshake());
    this.#state = 'dialling';
    this.#dialledAtMs = context.system.clock.monotonicMs();
    this.#link = link;
    link.attach(sockets.connect(this.address, link));
  }

  #closeLink(state: 'resting' | 'ended'): void {
    if (this.#state === 'ended') return;
    const wasReady = this.#state === 'ready';
    this.#state = state;
    this.#redial?.cancel();
    this.#dropLinks();
    this.#giveUpRedial();
    if (wasReady) this.#onLinkLost();
  }

  #dropLinks(): void {
    this.#link?.close();
    this.#successor?.close();
    this.#link = undefined;
    this.#successor = undefined;
  }

  #onLinkLost(): void {
    this.#deps.context.busy.removePeer(this.#peerId);
    const held = this.#held;
    this.#held = undefined;
    this.#deps.onLost(this);
    this.#calls.failAll();
    held?.drop();
  }
}

export function formatPeerAddress({ host, port }: PeerAddress): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

export function failedPeerCall(code: PeerErrorCode, message?: string): Deferred<Buffer> {
  const reply = new Deferred<Buffer>();
  reply.reject(new PeerError(code, message));
  return reply;
}
