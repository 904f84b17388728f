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
import { Deferred, type MaybePromise } from '../../base/later.ts';
import { listenOnAll } from '../../base/runtime/listening.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import { Complaints } from './complaints.ts';
import { addressText, Dialler, type DiallerPorts, failed } from './dialler.ts';
import { AcceptorHandshake, DiallerHandshake, nonceBytes, type Party } from './handshake.ts';
import { deadlineStepMs, pulseMs, silenceMsLeast, unprovenLinksMax } from './limits.ts';
import { requestKindMax } from './peer-frames.ts';
import { type LinkWorld, PeerLink } from './peer-link.ts';
import { ServedLink, type ServedLinkPorts } from './served-link.ts';
import type { Listener, Socket, SocketEvents, Sockets } from './sockets.ts';
import type { Handler, PeerAddress, PeerId, Transport } from './transport.ts';

export interface PeerTransportOptions {
  /** At most 255 bytes. */
  readonly clusterName: string;
  /** The shared peer secret. If it is empty, only nodes on this machine may connect. */
  readonly secret: string;
  /** Addresses to listen on, in the syntax of the `bind` directive. */
  readonly binds: readonly string[];
  /** Port 0 picks any free port. */
  readonly port: number;
  readonly frameBytesMax: number;
  /** How long a member may be unresponsive. Links stay open for at least this long. */
  readonly silenceMs?: number;
}

interface Peer {
  /** The dialler with a ready link to this peer; undefined if there is none. */
  dialler: Dialler | undefined;
  /** The dialler that is reconnecting after a lost link. Calls are queued on it meanwhile. */
  redialling: Dialler | undefined;
  heard: number;
}

export class PeerTransport implements Transport {
  readonly #sockets: Sockets;
  readonly #system: System;
  readonly #options: PeerTransportOptions;
  readonly #handlers: (Handler | undefined)[] = new Array(requestKindMax + 1).fill(undefined);
  readonly #diallers = new Map<string, Dialler>();
  readonly #peers = new Map<PeerId, Peer>();
  /** Inbound links before and after authentication, oldest first. */
  readonly #unproven = new Set<ServedLink>();
  readonly #served = new Set<ServedLink>();
  readonly #hungUp = new Map<PeerId, Deferred<void>>();
  readonly #connectedListeners: ((peer: PeerId, address: PeerAddress) => void)[] = [];
  readonly #disconnectedListeners: ((peer: PeerId) => void)[] = [];
  readonly #unreachableListeners: ((peer: PeerId) => void)[] = [];
  readonly #ownAddressListeners: ((address: PeerAddress) => void)[] = [];
  readonly #deadlines: Deadlines;
  readonly #world: LinkWorld;
  readonly #diallerPorts: DiallerPorts;
  readonly #servedPorts: ServedLinkPorts;
  /** Links to flush at the end of this tick. */
  #woken: PeerLink[] = [];
  #beforeFlush: (() => void)[] = [];
  #isFlushDue = false;
  #nodeId: Buffer | undefined;
  #listeners: readonly Listener[] = [];
  #port = 0;
  #pulse: Timer | undefined;
  #stopped: Promise<void> | undefined;

  constructor(sockets: Sockets, system: System, options: PeerTransportOptions) {
    this.#sockets = sockets;
    this.#system = system;
    this.#options = options;
    this.#deadlines = new Deadlines(system, (nowMs) => this.#expire(nowMs));
    this.#world = {
      system,
      complaints: new Complaints(system),
      frameBytesMax: options.frameBytesMax,
      silenceMs: Math.max(silenceMsLeast, options.silenceMs ?? 0),
      hasSecret: options.secret !== '',
      wake: (link) => this.#wake(link),
    };
    this.#diallerPorts = {
      world: this.#world,
      sockets,
      handshake: () => new DiallerHandshake(this.#party()),
      onReady: (dialler) => this.#connected(dialler),
      onLost: (dialler) => this.#lost(dialler),
      onUnreachable: (dialler) => this.#unreachable(dialler),
      onHeard: (peer) => {
        const known = this.#peers.get(peer);
        if (known !== undefined) known.heard += 1;
      },
    };
    this.#servedPorts = {
      world: this.#world,
      handlerOf: (kind) => this.#handlers[kind],
      onReady: (served) => {
        this.#unproven.delete(served);
        this.#served.add(served);
      },
      onClosed: (served) => {
        this.#unproven.delete(served);
        this.#served.delete(served);
        this.#tellHungUp(served.peerId);
      },
    };
  }

  get port(): number {
    return this.#port;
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
    this.#pulse = this.#system.timers.every(pulseMs, () => this.#beat());
    for (const dialler of this.#diallers.values()) dialler.start();
  }

  /** Call only after `start` has settled. Repeated calls are harmless. */
  stop(): Promise<void> {
    this.#stopped ??= this.#stop();
    return this.#stopped;
  }

  async #stop(): Promise<void> {
    this.#pulse?.cancel();
    this.#deadlines.stop();
    for (const dialler of this.#diallers.values()) dialler.end();
    for (const served of [...this.#unproven, ...this.#served]) served.close();
    this.#unproven.clear();
    this.#served.clear();
    for (const peer of this.#hungUp.keys()) this.#tellHungUp(peer);
    await Promise.all(this.#listeners.map((listener) => listener.close()));
  }

  handle(kind: number, handler: Handler): void {
    assert(kind >= 1 && kind <= requestKindMax, 'a request kind must be in 1..200');
    assert(this.#handlers[kind] === undefined, 'a request kind must have only one handler');
    this.#handlers[kind] = handler;
  }

  dial(address: PeerAddress): void {
    const name = addressText(address);
    if (this.#stopped !== undefined || this.#diallers.has(name)) return;
    const dialler = new Dialler(this.#diallerPorts, address);
    this.#diallers.set(name, dialler);
    if (this.#nodeId !== undefined) dialler.start();
  }

  resolve(host: string): MaybePromise<readonly string[]> {
    return this.#sockets.resolve(host);
  }

  forget(address: PeerAddress): void {
    const name = addressText(address);
    const dialler = this.#diallers.get(name);
    this.#diallers.delete(name);
    dialler?.end();
  }

  call(peer: PeerId, kind: number, body: Buffer, timeoutMs: number): Deferred<Buffer> {
    assert(kind >= 1 && kind <= requestKindMax, 'a request kind must be in 1..200');
    const dialler = this.#diallerOf(peer);
    if (dialler === undefined) return failed('unreachable');
    const nowMs = this.#system.clock.monotonicMs();
    this.#deadlines.add(nowMs + timeoutMs, nowMs);
    return dialler.call(kind, body, nowMs + timeoutMs);
  }

  giveUp(peer: PeerId): void {
    this.#diallerOf(peer)?.expire(Number.POSITIVE_INFINITY);
  }

  #diallerOf(peer: PeerId): Dialler | undefined {
    const known = this.#peers.get(peer);
    return known?.dialler ?? known?.redialling;
  }

  isConnected(peer: PeerId): boolean {
    return this.#peers.get(peer)?.dialler !== undefined;
  }

  redial(peer: PeerId): void {
    for (const dialler of this.#diallers.values()) if (dialler.peerId === peer) dialler.hurry();
  }

  hungUp(peer: PeerId): Deferred<void> {
    const isOver = this.#hungUp.get(peer) ?? new Deferred();
    this.#hungUp.set(peer, isOver);
    this.#tellHungUp(peer);
    return isOver;
  }

  #tellHungUp(peer: PeerId): void {
    const isOver = this.#hungUp.get(peer);
    if (isOver === undefined || [...this.#served].some(({ peerId }) => peerId === peer)) return;
    this.#hungUp.delete(peer);
    isOver.resolve();
  }

  showLife(): void {
    for (const served of this.#served) served.showLife();
  }

  heard(peer: PeerId): number {
    return this.#peers.get(peer)?.heard ?? 0;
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

  onOwnAddress(listener: (address: PeerAddress) => void): void {
    this.#ownAddressListeners.push(listener);
  }

  #party(): Party {
    const { clusterName, secret } = this.#options;
    const { random, hashes } = this.#system;
    assert(this.#nodeId !== undefined, 'the transport must be started before links are created');
    return { nodeId: this.#nodeId, clusterName, secret, nonce: random.bytes(nonceBytes), hashes };
  }

  /**
   * Accepts a connection. At the limit of unauthenticated links the oldest is closed, so a host
   * that opens idle connections only evicts its own.
   */
  #accept(socket: Socket): SocketEvents {
    const [oldest] = this.#unproven;
    if (this.#unproven.size >= unprovenLinksMax)
      oldest?.end('too many unauthenticated connections');
    const served = new ServedLink(this.#servedPorts);
    const token = (): number => Math.floor(this.#system.clock.monotonicMs());
    const handshake = new AcceptorHandshake(this.#party(), token);
    const link = new PeerLink(this.#world, served, handshake);
    served.link = link;
    this.#unproven.add(served);
    link.attach(socket);
    return link;
  }

  #connected(dialler: Dialler): void {
    const { peerId, address } = dialler;
    if (peerId === this.#nodeId?.toString('hex')) {
      this.#system.log.debug('a dialled address belongs to this node', address);
      dialler.end();
      for (const listener of this.#ownAddressListeners) listener(address);
      return;
    }
    const peer = this.#peers.get(peerId) ?? { dialler: undefined, redialling: undefined, heard: 0 };
    const before = peer.dialler;
    if (peer.redialling === dialler) peer.redialling = undefined;
    peer.dialler = dialler;
    this.#peers.set(peerId, peer);
    if (before !== undefined) {
      this.#tellDisconnected(peerId);
      before.rest();
    }
    for (const listener of this.#connectedListeners) listener(peerId, address);
  }

  #lost(dialler: Dialler): void {
    const { peerId } = dialler;
    const peer = this.#peers.get(peerId);
    if (peer?.dialler !== dialler) return;
    peer.dialler = undefined;
    peer.redialling = dialler.isRedialling ? dialler : undefined;
    for (const other of this.#diallers.values()) {
      if (other.peerId === peerId && other.isResting) other.start();
    }
    this.#tellDisconnected(peerId);
    if (peer.redialling === undefined) this.#tellUnreachable(peerId);
  }

  #unreachable(dialler: Dialler): void {
    const { peerId } = dialler;
    const peer = this.#peers.get(peerId);
    if (peer?.redialling !== dialler) return;
    peer.redialling = undefined;
    if (peer.dialler === undefined) this.#tellUnreachable(peerId);
  }

  #tellUnreachable(peer: PeerId): void {
    for (const listener of this.#unreachableListeners) listener(peer);
  }

  #tellDisconnected(peer: PeerId): void {
    for (const listener of this.#disconnectedListeners) listener(peer);
  }

  #expire(nowMs: number): number {
    let earliestAtMs = Number.POSITIVE_INFINITY;
    for (const dialler of this.#diallers.values()) {
      earliestAtMs = Math.min(earliestAtMs, dialler.expire(nowMs));
    }
    return earliestAtMs;
  }

  #beat(): void {
    const nowMs = this.#system.clock.monotonicMs();
    for (const dialler of this.#diallers.values()) dialler.pulse(nowMs);
    for (const served of this.#served) served.pulse(nowMs);
  }

  beforeFlush(run: () => void): void {
    this.#flushSoon();
    this.#beforeFlush.push(run);
  }

  flush(): void {
    if (this.#isFlushDue) this.#flush();
  }

  #wake(link: PeerLink): void {
    this.#flushSoon();
    this.#woken.push(link);
  }

  #flushSoon(): void {
    if (!this.#isFlushDue) this.#system.timers.soon(this.#flush);
    this.#isFlushDue = true;
  }

  readonly #flush = (): void => {
    // The loop also runs callbacks that are added during it.
    for (const run of this.#beforeFlush) run();
    this.#beforeFlush = [];
    const woken = this.#woken;
    this.#woken = [];
    this.#isFlushDue = false;
    for (const link of woken) link.flush();
  };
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
    this.#timer = this.#system.timers.after(this.#nextAtMs - nowMs, this.#look);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  readonly #look = (): void => {
    this.#nextAtMs = Number.POSITIVE_INFINITY;
    const nowMs = this.#system.clock.monotonicMs();
    const earliestAtMs = this.#expire(nowMs);
    if (earliestAtMs < Number.POSITIVE_INFINITY) this.add(earliestAtMs, nowMs);
  };
}
