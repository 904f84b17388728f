/**
 * Judges for routing which peers answer, and how quickly. Every peer is pinged all the time. A ping
 * and its answer have the same kind of body, so both sides learn the same from it. Each node judges
 * for itself, and a verdict changes only the order in which peers are asked (rule: liveness is
 * advice).
 */
import { RedisError } from '../../base/errors.ts';
import { after, isLater, type Later } from '../../base/later.ts';
import type { System, Timer } from '../../base/runtime/ports.ts';
import type { Verdict } from '../gossip/member.ts';
import { noMember } from '../gossip/peer-kinds.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import { PeerHealthCore, tickMs } from './peer-health-core.ts';
import { membershipKinds } from './peer-kinds.ts';
import { ShortestTrip } from './shortest-trip.ts';

export interface PeerHealthOptions {
  /** A peer that lets nothing be heard for so long is down. */
  readonly silenceMs: number;
  /** The body of every ping of this node. */
  ping(): Buffer;
  /**
   * Takes the body of a member's ping or answer, sent after that moment of the own clock. `body` is
   * borrowed for the turn.
   */
  onPing(member: number, body: Buffer, sentAfterMs: number): void;
  /** A ping of this member is answered once this settles. Then the member sees this node as up. */
  welcome(id: PeerId): Later<void>;
  /** A member takes no pings of this node. */
  onRefused(reason: string): void;
}

const pingPeriodMs = 100;
const pingTimeoutMs = 1000;
/** The weight of a new sample in the smoothed round trip. */
const sampleWeight = 1 / 8;
/** The assumed round trip before the first sample. */
const latencyGuessMs = 1;

interface Peer {
  readonly member: number;
  readonly id: PeerId;
  readonly core: PeerHealthCore;
  latencyMs: number | undefined;
  readonly shortest: ShortestTrip;
  pingedAtMs: number;
  isPinged: boolean;
  /** Since the last link to it: a ping of the peer was answered, so it sees this node as up. */
  hasPinged: boolean;
}

export class PeerHealth {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #options: PeerHealthOptions;
  /** The peers, by number. */
  readonly #peers: (Peer | undefined)[] = [];
  readonly #byId = new Map<PeerId, Peer>();
  readonly #upListeners: ((member: number) => void)[] = [];
  readonly #downListeners: ((member: number, id: PeerId) => void)[] = [];
  #timer: Timer | undefined;
  #tickedAtMs = Number.NEGATIVE_INFINITY;

  constructor(transport: Transport, system: System, options: PeerHealthOptions) {
    this.#transport = transport;
    this.#system = system;
    this.#options = options;
  }

  /** Judges exactly these peers, by their numbers. A new one is down until it answers. */
  watch(ids: ReadonlyMap<number, PeerId>): void {
    for (const [member, id] of ids) {
      if (this.#byId.has(id)) continue;
      const peer: Peer = {
        member,
        id,
        core: new PeerHealthCore(this.#options.silenceMs),
        latencyMs: undefined,
        shortest: new ShortestTrip(this.#options.silenceMs),
        pingedAtMs: Number.NEGATIVE_INFINITY,
        isPinged: false,
        hasPinged: false,
      };
      this.#peers[member] = peer;
      this.#byId.set(id, peer);
      if (this.#timer !== undefined) this.#ping(peer);
    }
    for (const { id, member } of [...this.#byId.values()]) {
      if (ids.has(member)) continue;
      this.#byId.delete(id);
      this.#peers[member] = undefined;
    }
  }

  /** Pings all peers at once, to spread news. */
  pingAll(): void {
    if (this.#timer === undefined) return;
    for (const peer of this.#byId.values()) this.#ping(peer, 'beside');
  }

  /**
   * From now on this node answers pings, so that others see it as up. Call it when everything else
   * is ready.
   */
  start(): void {
    if (this.#timer !== undefined) return;
    this.#transport.handle(membershipKinds.ping, ({ from, body, ageMs }) => {
      const peer = this.#byId.get(from);
      if (peer === undefined) throw new RedisError(noMember);
      peer.hasPinged = true;
      this.#options.onPing(peer.member, body, this.#system.clock.monotonicMs() - ageMs);
      const welcomed = this.#options.welcome(from);
      if (isLater(welcomed) && peer.core.verdict === 'down') {
        this.#transport.redial(from);
        this.#ping(peer);
      }
      return after(welcomed, () => this.#options.ping());
    });
    this.#transport.onConnected((id) => {
      const peer = this.#byId.get(id);
      if (peer !== undefined) this.#ping(peer);
    });
    this.#transport.onDisconnected((id) => {
      const peer = this.#byId.get(id);
      if (peer === undefined) return;
      peer.hasPinged = false;
      this.#judge(peer, () => peer.core.lost());
    });
    this.#transport.onUnreachable((id) => {
      const peer = this.#byId.get(id);
      if (peer !== undefined) this.#judge(peer, () => peer.core.unreachable());
    });
    this.#timer = this.#system.timers.every(tickMs, () => this.#tick());
    for (const peer of this.#byId.values()) this.#ping(peer);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  verdict(member: number): Verdict {
    return this.#peers[member]?.core.verdict ?? 'down';
  }

  /** Whether this node and the peer see each other. */
  isMutual(member: number): boolean {
    return this.verdict(member) !== 'down' && this.#peers[member]?.hasPinged === true;
  }

  /** Smoothed round trip. */
  latencyMs(member: number): number {
    return this.#peers[member]?.latencyMs ?? latencyGuessMs;
  }

  /** The shortest round trip of a ping lately, of those to all members that are not down. */
  get nearestMs(): number | undefined {
    const nowMs = this.#system.clock.monotonicMs();
    let nearest: number | undefined;
    for (const { core, shortest } of this.#byId.values()) {
      const ms = core.verdict === 'down' ? undefined : shortest.lately(nowMs);
      if (ms !== undefined && ms < (nearest ?? Number.POSITIVE_INFINITY)) nearest = ms;
    }
    return nearest;
  }

  /** Records the round trip of a call. */
  observe(member: number, ms: number): void {
    const peer = this.#peers[member];
    if (peer === undefined) return;
    const known = peer.latencyMs ?? ms;
    peer.latencyMs = known + (ms - known) * sampleWeight;
  }

  /** Calls the listener when a member that was down is up. */
  onUp(listener: (member: number) => void): void {
    this.#upListeners.push(listener);
  }

  onDown(listener: (member: number, id: PeerId) => void): void {
    this.#downListeners.push(listener);
  }

  /** Ticks that come together after a standstill count as one. */
  #tick(): void {
    const nowMs = this.#system.clock.monotonicMs();
    if (nowMs - this.#tickedAtMs < tickMs / 2) return;
    this.#tickedAtMs = nowMs;
    for (const peer of this.#byId.values()) {
      const heard = this.#transport.heard(peer.id);
      this.#judge(peer, () => peer.core.tick(heard, peer.isPinged));
      if (nowMs - peer.pingedAtMs >= pingPeriodMs) this.#ping(peer);
    }
  }

  /** Pings a peer when its last ping has ended, or `beside` that one if there is news. */
  #ping(peer: Peer, beside?: 'beside'): void {
    if (peer.isPinged && beside === undefined) return;
    if (!this.#transport.isConnected(peer.id)) return;
    const sentAtMs = this.#system.clock.monotonicMs();
    peer.pingedAtMs = sentAtMs;
    peer.isPinged = true;
    const ping = this.#options.ping();
    this.#transport.call(peer.id, membershipKinds.ping, ping, pingTimeoutMs).listen(
      (body) => {
        peer.isPinged = false;
        const nowMs = this.#system.clock.monotonicMs();
        this.observe(peer.member, nowMs - sentAtMs);
        peer.shortest.add(nowMs, nowMs - sentAtMs);
        this.#options.onPing(peer.member, body, sentAtMs);
        this.#judge(peer, () => peer.core.answered());
      },
      (error) => {
        peer.isPinged = false;
        if (!(error instanceof PeerError && error.code === 'refused')) return;
        this.#options.onRefused(error.message);
      },
    );
  }

  /** Runs `happen`, and tells the listeners if the verdict changed by it. */
  #judge(peer: Peer, happen: () => void): void {
    const before = peer.core.verdict;
    happen();
    const now = peer.core.verdict;
    if (before !== 'down' && now === 'down')
      for (const tell of this.#downListeners) tell(peer.member, peer.id);
    if (before === 'down' && now !== 'down')
      for (const tell of this.#upListeners) tell(peer.member);
  }
}
