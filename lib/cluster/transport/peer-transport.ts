/**
 * Implements `Transport`. It manages outbound and inbound links and maps each peer to its link.
 *
 *   call    -> Dialler -> PeerLink ~~ frames ~~> PeerLink -> InboundLink -> handler
 *
 * Invariant: at most one outbound link per peer is in use. If two addresses reach the same peer,
 * the newer link is kept and the other address is suspended until that link breaks. An inbound link
 * is never closed in favour of another, because it may have requests in flight.
 */

import { assert } from '../../base/assert.ts';
import { emptyBytes, writeU32 } from '../../base/bytes.ts';
import { Deferred, type MaybePromise } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import { listenOnAll } from '../../base/runtime/listening.ts';
import { BusyPeriods, estimateWorkMs, postponedPollMs } from './busy-periods.ts';
import { Dialler, type DiallerDeps, failedPeerCall, formatPeerAddress } from './dialler.ts';
import {
  AcceptorHandshake,
  DiallerHandshake,
  type HandshakeParty,
  nonceBytes,
} from './handshake.ts';
import { InboundLink, type InboundLinkDeps } from './inbound-link.ts';
import {
  deadlineStepMs,
  keepaliveIntervalMs,
  lazyTickMs,
  maxIdleMs,
  maxUnauthenticatedLinks,
  minLinkTimeoutMs,
} from './limits.ts';
import { maxRequestKind } from './peer-frames.ts';
import { type LinkContext, PeerLink } from './peer-link.ts';
import { PeerLogLimiter } from './peer-log-limiter.ts';
import { peerMessageOf } from './peer-messages.ts';
import { advertiseProtocol, maxPeerProtocol, minPeerProtocol } from './peer-protocol.ts';
import type { PeerSecurity } from './peer-security.ts';
import type { Listener, Socket, SocketEvents, Sockets } from './sockets.ts';
import {
  type LinkCounts,
  noTraffic,
  type OutdatedPeerListener,
  type PartListener,
  type PeerAddress,
  type PeerGuard,
  type PeerId,
  type PeerRequestHandler,
  type PeerTraffic,
  type SentCounts,
  type Transport,
} from './transport.ts';

export interface PeerTransportOptions extends PeerSecurity {
  /** At most 255 bytes. */
  readonly clusterName: string;
  /** Addresses to listen on, in the syntax of the `bind` directive. */
  readonly binds: readonly string[];
  /** Port 0 picks any free port. */
  readonly port: number;
  readonly maxFrameBytes: number;
  /** How long a member may be unresponsive. Links stay open for at least this long. */
  readonly silenceMs?: number;
}

class Peer implements PeerTraffic {
  /** The dialler with a ready link to this peer; undefined if there is none. */
  dialler: Dialler | undefined;
  /** The dialler that is reconnecting after a lost link. Calls are queued on it meanwhile. */
  redialling: Dialler | undefined;
  receiveCount = 0;
  foregroundCount = 0;

  get hasPendingCalls(): boolean {
    return this.dialler?.hasPendingCalls === true;
  }
}

export class PeerTransport implements Transport {
  readonly sent: SentCounts = { frames: 0, messages: 0 };
  readonly busy: BusyPeriods = new BusyPeriods();
  readonly #sockets: Sockets;
  readonly #system: System;
  readonly #options: PeerTransportOptions;
  readonly #handlers: (PeerRequestHandler | undefined)[] = new Array(maxRequestKind + 1).fill(
    undefined,
  );
  readonly #diallers = new Map<string, Dialler>();
  readonly #peers = new Map<PeerId, Peer>();
  /** Inbound links before and after authentication, oldest first. */
  readonly #unauthenticated = new Set<InboundLink>();
  readonly #inbound = new Set<InboundLink>();
  readonly #closeWaiters = new Map<PeerId, Deferred<void>>();
  readonly #connectedListeners: ((peer: PeerId, address: PeerAddress) => void)[] = [];
  readonly #disconnectedListeners: ((peer: PeerId) => void)[] = [];
  readonly #unreachableListeners: ((peer: PeerId) => void)[] = [];
  readonly #ownAddressListeners: ((address: PeerAddress) => void)[] = [];
  readonly #outdatedListeners: OutdatedPeerListener[] = [];
  readonly #deadlines: Deadlines;
  readonly #context: LinkContext;
  readonly #diallerDeps: DiallerDeps;
  readonly #inboundDeps: InboundLinkDeps;
  /** Links to flush at the end of this tick. */
  #dirtyLinks: PeerLink[] = [];
  readonly #lazyLinks = new Set<PeerLink>();
  #lazyTimer: Timer | undefined;
  #beforeFlush: (() => void)[] = [];
  #isFlushDue = false;
  #isScheduled = false;
  #hasFlushedEarly = false;
  #guard: PeerGuard | undefined;
  #nodeId: Buffer | undefined;
  #listeners: readonly Listener[] = [];
  #port = 0;
  #keepaliveTimer: Timer | undefined;
  #stopped: Promise<void> | undefined;

  constructor(sockets: Sockets, system: System, options: PeerTransportOptions) {
    this.#sockets = sockets;
    this.#system = system;
    this.#options = options;
    this.#deadlines = new Deadlines(system, (nowMs) => this.#expire(nowMs));
    this.#context = {
      system,
      logLimiter: new PeerLogLimiter(system),
      maxFrameBytes: options.maxFrameBytes,
      silenceMs: Math.max(minLinkTimeoutMs, options.silenceMs ?? 0),
      security: options,
      sent: this.sent,
      busy: this.busy,
      expectMessage: (bytes) => this.announceBusy(estimateWorkMs(0, bytes)),
      onOutdated: (peer, dialled) => {
        for (const listener of this.#outdatedListeners) listener(peer, dialled);
      },
      scheduleFlush: (link) => this.#markDirty(link),
      scheduleLazyFlush: (link) => {
        this.#lazyLinks.add(link);
        this.#lazyTimer ??= system.timers.every(lazyTickMs, () => this.#flushOverdue());
      },
    };
    this.#diallerDeps = {
      context: this.#context,
      sockets,
      handshake: () => {
        const party = this.#party();
        return (credentials) => new DiallerHandshake({ ...party, ...credentials });
      },
      onReady: (dialler) => this.#handleConnected(dialler),
      onLost: (dialler) => this.#handleLost(dialler),
      onUnreachable: (dialler) => this.#handleUnreachable(dialler),
      onReceived: (peer) => {
        const known = this.#peers.get(peer);
        if (known !== undefined) known.receiveCount += 1;
      },
    };
    this.#inboundDeps = {
      context: this.#context,
      handlerOf: (kind) => this.#handlers[kind],
      takeLink: (taker, id) => {
        const found = [...this.#inbound].find(
          (other) => other !== taker && other.peerId === taker.peerId && other.link?.id.equals(id),
        );
        if (found !== undefined) this.#inbound.delete(found);
        return found?.link;
      },
      onReady: (inbound) => {
        this.#unauthenticated.delete(inbound);
        this.#inbound.add(inbound);
      },
      onClosed: (inbound) => {
        this.#unauthenticated.delete(inbound);
        this.#inbound.delete(inbound);
        this.#notifyIfClosed(inbound.peerId);
      },
    };
  }

  get port(): number {
    return this.#port;
  }

  linkCounts(): LinkCounts {
    const links = this.#linkOwners().flatMap(({ link }) => link ?? []);
    return {
      open: links.length,
      plaintext: links.filter((link) => !link.isEncrypted).length,
      renewing: links.filter((link) => link.isStale || link.isTakingOver).length,
    };
  }

  /** Authenticates all links again. Also call it when the certificates of the sockets change. */
  setSecurity(security: PeerSecurity): void {
    this.#context.security = { ...security };
    // Deferred, so that several changes in one tick cause one renewal.
    this.#system.timers.soon(() => {
      for (const owner of this.#linkOwners()) owner.renew();
    });
  }

  #linkOwners(): readonly (Dialler | InboundLink)[] {
    return [...this.#diallers.values(), ...this.#inbound];
  }

  /** Starts listening and dialling. Rejects with a `ListenError` if the port cannot be bound. */
  async start(nodeId: Buffer): Promise<void> {
    const { binds, port } = this.#options;
    this.#nodeId = nodeId;
    const bound = await listenOnAll(binds, port, (host, at) =>
      this.#sockets.listen({ host, port: at }, (socket) => this.#accept(socket)),
    );
    this.#listeners = bound.listeners;
    this.#port = bound.port;
    this.#keepaliveTimer = this.#system.timers.every(keepaliveIntervalMs, () => this.#keepalive());
    for (const dialler of this.#diallers.values()) dialler.start();
  }

  /** Call only after `start` has settled. Repeated calls are harmless. */
  stop(): Promise<void> {
    this.#stopped ??= this.#stop();
    return this.#stopped;
  }

  async #stop(): Promise<void> {
    this.#keepaliveTimer?.cancel();
    this.#lazyTimer?.cancel();
    this.#deadlines.stop();
    for (const dialler of this.#diallers.values()) dialler.end();
    for (const inbound of [...this.#unauthenticated, ...this.#inbound]) inbound.close();
    this.#unauthenticated.clear();
    this.#inbound.clear();
    for (const peer of this.#closeWaiters.keys()) this.#notifyIfClosed(peer);
    await Promise.all(this.#listeners.map((listener) => listener.close()));
  }

  handle(kind: number, handler: PeerRequestHandler): void {
    assert(kind >= 1 && kind <= maxRequestKind, 'a request kind must be in 1..200');
    assert(this.#handlers[kind] === undefined, 'a request kind must have only one handler');
    const { access = 'open', isForeground = false } = peerMessageOf(kind) ?? {};
    this.#handlers[kind] = (request) => {
      const peer = isForeground ? this.#peers.get(request.from) : undefined;
      if (peer !== undefined) peer.foregroundCount += 1;
      if (access !== 'open') this.#guard?.(request.from, access);
      return handler(request);
    };
  }

  setGuard(guard: PeerGuard): void {
    this.#guard = guard;
  }

  dial(address: PeerAddress): void {
    const name = formatPeerAddress(address);
    if (this.#stopped !== undefined || this.#diallers.has(name)) return;
    const dialler = new Dialler(this.#diallerDeps, address);
    this.#diallers.set(name, dialler);
    if (this.#nodeId !== undefined) dialler.start();
  }

  resolve(host: string): MaybePromise<readonly string[]> {
    return this.#sockets.resolve(host);
  }

  stopDialling(address: PeerAddress): void {
    const name = formatPeerAddress(address);
    const dialler = this.#diallers.get(name);
    this.#diallers.delete(name);
    dialler?.end();
  }

  call(
    peer: PeerId,
    kind: number,
    body: Buffer,
    timeoutMs: number,
    onPart?: PartListener,
    isLazy = false,
  ): Deferred<Buffer> {
    assert(kind >= 1 && kind <= maxRequestKind, 'a request kind must be in 1..200');
    const known = this.#peers.get(peer);
    const dialler = known?.dialler ?? known?.redialling;
    if (known === undefined || dialler === undefined) return failedPeerCall('unreachable');
    const nowMs = this.#system.clock.monotonicMs();
    const type = peerMessageOf(kind);
    if (type?.isForeground === true) known.foregroundCount += 1;
    if (type?.isTimed === true) dialler.refreshToken(nowMs);
    this.#deadlines.add(nowMs + timeoutMs, nowMs);
    return dialler.call(kind, body, nowMs + timeoutMs, onPart, isLazy);
  }

  failPendingCalls(peer: PeerId): void {
    const known = this.#peers.get(peer);
    (known?.dialler ?? known?.redialling)?.expire(Number.POSITIVE_INFINITY);
  }

  refreshToken(peer: PeerId, maxAgeMs?: number): void {
    this.#peers.get(peer)?.dialler?.refreshToken(this.#system.clock.monotonicMs(), maxAgeMs);
  }

  isConnected(peer: PeerId): boolean {
    return this.#peers.get(peer)?.dialler !== undefined;
  }

  redial(peer: PeerId): void {
    for (const dialler of this.#diallers.values()) if (dialler.peerId === peer) dialler.redialNow();
  }

  inboundClosed(peer: PeerId): Deferred<void> {
    const closed = this.#closeWaiters.get(peer) ?? new Deferred();
    this.#closeWaiters.set(peer, closed);
    this.#notifyIfClosed(peer);
    return closed;
  }

  #notifyIfClosed(peer: PeerId): void {
    const closed = this.#closeWaiters.get(peer);
    if (closed === undefined || [...this.#inbound].some(({ peerId }) => peerId === peer)) return;
    this.#closeWaiters.delete(peer);
    closed.resolve();
  }

  sendHeartbeat(): void {
    for (const inbound of this.#inbound) inbound.sendHeartbeat(emptyBytes);
  }

  announceBusy(busyMs: number): void {
    if (busyMs === 0 || !this.busy.addOwn(this.#system.clock.monotonicMs(), busyMs)) return;
    const body = Buffer.alloc(4);
    writeU32(body, Math.ceil(busyMs), 0);
    for (const inbound of this.#inbound) inbound.sendHeartbeat(body);
  }

  traffic(peer: PeerId): PeerTraffic {
    return this.#peers.get(peer) ?? noTraffic;
  }

  onConnected(listener: (peer: PeerId, address: PeerAddress) => void): void {
    this.#connectedListeners.push(listener);
  }

  onDisconnected(listener: (peer: PeerId) => void): void {
    this.#disconnectedListeners.push(listener);
  }

  onUnreachable(listener: (peer: PeerId) => void): void {
    this.#unreachableListeners.push(listener);
  }

  onOutdated(listener: OutdatedPeerListener): void {
    this.#outdatedListeners.push(listener);
  }

  onOwnAddress(listener: (address: PeerAddress) => void): void {
    this.#ownAddressListeners.push(listener);
  }

  #party(): Omit<HandshakeParty, 'secrets'> {
    const { clusterName } = this.#options;
    const { random, hashes } = this.#system;
    assert(this.#nodeId !== undefined, 'the transport must be started before links are created');
    const nonce = advertiseProtocol(random.bytes(nonceBytes), maxPeerProtocol);
    return {
      nodeId: this.#nodeId,
      clusterName,
      nonce,
      minProtocol: minPeerProtocol,
      hashes,
    };
  }

  /**
   * Accepts a connection. At the limit of unauthenticated links the oldest is closed, so a host
   * that opens idle connections only evicts its own.
   */
  #accept(socket: Socket): SocketEvents {
    const [oldest] = this.#unauthenticated;
    if (this.#unauthenticated.size >= maxUnauthenticatedLinks)
      oldest?.end('too many unauthenticated connections');
    const inbound = new InboundLink(this.#inboundDeps);
    const token = (): number => Math.floor(this.#system.clock.monotonicMs());
    const party = this.#party();
    const link = new PeerLink(
      this.#context,
      inbound,
      (credentials) => new AcceptorHandshake({ ...party, ...credentials }, token),
    );
    inbound.link = link;
    this.#unauthenticated.add(inbound);
    link.attach(socket);
    return link;
  }

  #handleConnected(dialler: Dialler): void {
    const { peerId, address } = dialler;
    if (peerId === this.#nodeId?.toString('hex')) {
      this.#system.log.debug('a dialled address belongs to this node', address);
      dialler.end();
      for (const listener of this.#ownAddressListeners) listener(address);
      return;
    }
    const peer = this.#peers.get(peerId) ?? new Peer();
    const before = peer.dialler;
    if (peer.redialling === dialler) peer.redialling = undefined;
    peer.dialler = dialler;
    this.#peers.set(peerId, peer);
    if (before !== undefined) {
      this.#emitDisconnected(peerId);
      before.suspend();
    }
    for (const listener of this.#connectedListeners) listener(peerId, address);
  }

  #handleLost(dialler: Dialler): void {
    const { peerId } = dialler;
    const peer = this.#peers.get(peerId);
    if (peer?.dialler !== dialler) return;
    peer.dialler = undefined;
    peer.redialling = dialler.isRedialling ? dialler : undefined;
    for (const other of this.#diallers.values()) {
      if (other.peerId === peerId && other.isSuspended) other.start();
    }
    this.#emitDisconnected(peerId);
    if (peer.redialling === undefined) this.#emitUnreachable(peerId);
  }

  #handleUnreachable(dialler: Dialler): void {
    const { peerId } = dialler;
    const peer = this.#peers.get(peerId);
    if (peer?.redialling !== dialler) return;
    peer.redialling = undefined;
    if (peer.dialler === undefined) this.#emitUnreachable(peerId);
  }

  #emitUnreachable(peer: PeerId): void {
    for (const listener of this.#unreachableListeners) listener(peer);
  }

  #emitDisconnected(peer: PeerId): void {
    for (const listener of this.#disconnectedListeners) listener(peer);
  }

  #expire(nowMs: number): number {
    const cutoffMs = this.busy.cutoffMs(nowMs);
    let earliestAtMs = Number.POSITIVE_INFINITY;
    for (const dialler of this.#diallers.values()) {
      earliestAtMs = Math.min(earliestAtMs, dialler.expire(cutoffMs));
    }
    return cutoffMs < nowMs ? Math.max(earliestAtMs, nowMs + postponedPollMs) : earliestAtMs;
  }

  #keepalive(): void {
    const nowMs = this.#system.clock.monotonicMs();
    const idleMs = maxIdleMs(this.#diallers.size);
    for (const dialler of this.#diallers.values()) dialler.keepalive(nowMs, idleMs);
    for (const inbound of this.#inbound) inbound.keepalive(nowMs);
  }

  beforeFlush(run: () => void): void {
    this.#flushSoon();
    this.#beforeFlush.push(run);
  }

  flush(): void {
    if (!this.#isFlushDue) return;
    this.#hasFlushedEarly = true;
    this.#flush();
  }

  flushLazy(): void {
    for (const link of this.#lazyLinks) this.#markDirty(link);
    this.#lazyLinks.clear();
  }

  /** Sends the lazy messages that were waiting at the previous tick already. */
  #flushOverdue(): void {
    if (this.#lazyLinks.size === 0) {
      this.#lazyTimer?.cancel();
      this.#lazyTimer = undefined;
    }
    for (const link of this.#lazyLinks) if (!link.tickLazy()) this.#lazyLinks.delete(link);
  }

  #markDirty(link: PeerLink): void {
    this.#flushSoon();
    this.#dirtyLinks.push(link);
  }

  #flushSoon(): void {
    if (!this.#isScheduled) this.#system.timers.inPhase('send', this.#onSendPhase);
    this.#isScheduled = true;
    this.#isFlushDue = true;
  }

  readonly #onSendPhase = (): void => {
    if (!this.#hasFlushedEarly) this.#flush();
    this.#isScheduled = false;
    this.#hasFlushedEarly = false;
    if (this.#isFlushDue) this.#flushSoon();
  };

  #flush(): void {
    // A callback may add further callbacks, or call `flush` itself.
    while (this.#beforeFlush.length > 0) this.#beforeFlush.shift()?.();
    const dirtyLinks = this.#dirtyLinks;
    this.#dirtyLinks = [];
    this.#isFlushDue = false;
    for (const link of dirtyLinks) link.flush();
  }
}

/**
 * A single timer for all call deadlines. Most calls complete long before theirs, so the timer fires
 * about once per timeout period instead of being set and cancelled for every call.
 */
class Deadlines {
  readonly #system: System;
  /** Times out the overdue calls and returns the earliest remaining deadline, or Infinity. */
  readonly #expire: (nowMs: number) => number;
  #timer: Timer | undefined;
  #nextAtMs = Number.POSITIVE_INFINITY;

  constructor(system: System, expire: (nowMs: number) => number) {
    this.#system = system;
    this.#expire = expire;
  }

  /** Moves the timer forward if this deadline is the earliest. */
  add(deadlineAtMs: number, nowMs: number): void {
    if (deadlineAtMs >= this.#nextAtMs) return;
    this.#timer?.cancel();
    this.#nextAtMs = Math.ceil(deadlineAtMs / deadlineStepMs) * deadlineStepMs;
    this.#timer = this.#system.timers.after(this.#nextAtMs - nowMs, this.#onTimer);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  readonly #onTimer = (): void => {
    this.#nextAtMs = Number.POSITIVE_INFINITY;
    const nowMs = this.#system.clock.monotonicMs();
    const earliestAtMs = this.#expire(nowMs);
    if (earliestAtMs < Number.POSITIVE_INFINITY) this.add(earliestAtMs, nowMs);
  };
}
