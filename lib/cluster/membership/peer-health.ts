/**
 * The local failure detector, which tracks peer liveness and latency for routing. Every peer is
 * pinged continuously. Pings and replies have the same payload, so both sides learn the same
 * information. Each node judges independently, and the result affects only routing, never ownership
 * (rule: ownership ignores liveness).
 */

import { peerErrorTexts } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { PeerStatus } from '../gossip/member.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import { MinRoundTrip } from './min-round-trip.ts';
import { healthTickMs, PeerHealthCore } from './peer-health-core.ts';

export interface PeerHealthOptions {
  /** A peer that sends nothing for this long is marked down. */
  readonly silenceMs: number;
  /** Builds the body of an outgoing ping or ping reply. */
  ping(): Buffer;
  /**
   * Handles the body of a member's ping or ping reply. `sentAfterMs` is a lower bound on its send
   * time, on the local clock. `body` is valid only during this tick.
   */
  onPing(member: number, body: Buffer, sentAfterMs: number): void;
  /** Called when a member rejects this node's ping. */
  onRefused(reason: string): void;
}

const pingPeriodMs = 100;
const pingTimeoutMs = 1000;
/** Weight of a new sample in the smoothed round-trip time. */
const sampleWeight = 1 / 8;
/** Assumed round-trip time before the first sample. */
const initialLatencyMs = 1;

interface Peer {
  readonly member: number;
  readonly id: PeerId;
  readonly core: PeerHealthCore;
  latencyMs: number | undefined;
  readonly shortest: MinRoundTrip;
  pingedAtMs: number;
  isPingPending: boolean;
  /**
   * True if this node has answered a ping from the peer since the last disconnect, so the peer sees
   * it as up.
   */
  hasPinged: boolean;
}

export class PeerHealth {
  readonly #transport: Transport;
  readonly #system: System;
  readonly #options: PeerHealthOptions;
  /** Indexed by member number. */
  readonly #peers: (Peer | undefined)[] = [];
  readonly #byId = new Map<PeerId, Peer>();
  readonly #upListeners: ((member: number) => void)[] = [];
  readonly #downListeners: ((member: number, id: PeerId) => void)[] = [];
  readonly #silentListeners: ((member: number) => void)[] = [];
  #timer: Timer | undefined;
  #tickedAtMs = Number.NEGATIVE_INFINITY;

  constructor(transport: Transport, system: System, options: PeerHealthOptions) {
    this.#transport = transport;
    this.#system = system;
    this.#options = options;
  }

  /**
   * Sets the peers to monitor, keyed by member number. A new peer is down until it answers a ping.
   */
  watch(ids: ReadonlyMap<number, PeerId>): void {
    for (const [member, id] of ids) {
      if (this.#byId.has(id)) continue;
      const peer: Peer = {
        member,
        id,
        core: new PeerHealthCore(this.#options.silenceMs),
        latencyMs: undefined,
        shortest: new MinRoundTrip(this.#options.silenceMs),
        pingedAtMs: Number.NEGATIVE_INFINITY,
        isPingPending: false,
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

  /** Pings all peers immediately, to propagate a state change. */
  pingAll(): void {
    if (this.#timer === undefined) return;
    for (const peer of this.#byId.values()) this.#ping(peer, 'beside');
  }

  /**
   * Starts sending and answering pings, which makes peers see this node as up. Call it after
   * everything else is ready.
   */
  start(): void {
    if (this.#timer !== undefined) return;
    this.#transport.handle(peerKinds.ping, ({ from, body, ageMs }) => {
      const peer = this.#byId.get(from);
      if (peer === undefined) throw new RedisError(peerErrorTexts.notMember);
      peer.hasPinged = true;
      this.#options.onPing(peer.member, body, this.#system.clock.monotonicMs() - ageMs);
      // The peer is evidently back, so skip the reconnect backoff, which can exceed a second.
      if (peer.core.status === 'down') {
        this.#transport.redial(from);
        this.#ping(peer);
      }
      return this.#options.ping();
    });
    this.#transport.onConnected((id) => {
      const peer = this.#byId.get(id);
      if (peer !== undefined) this.#ping(peer);
    });
    this.#transport.onDisconnected((id) => {
      const peer = this.#byId.get(id);
      if (peer === undefined) return;
      peer.hasPinged = false;
      this.#transition(peer, () => peer.core.onLinkLost());
    });
    this.#transport.onUnreachable((id) => {
      const peer = this.#byId.get(id);
      if (peer !== undefined) this.#transition(peer, () => peer.core.onUnreachable());
    });
    this.#timer = this.#system.timers.every(healthTickMs, () => this.#tick());
    for (const peer of this.#byId.values()) this.#ping(peer);
  }

  stop(): void {
    this.#timer?.cancel();
  }

  status(member: number): PeerStatus {
    return this.#peers[member]?.core.status ?? 'down';
  }

  /** See `PeerHealthCore.isSilent`. */
  isSilent(member: number): boolean {
    return this.#peers[member]?.core.isSilent === true;
  }

  onSilent(listener: (member: number) => void): void {
    this.#silentListeners.push(listener);
  }

  /** True if this node and the peer both see each other as up. */
  isMutual(member: number): boolean {
    return this.status(member) !== 'down' && this.#peers[member]?.hasPinged === true;
  }

  /** Returns the smoothed round-trip time to the member. */
  latencyMs(member: number): number {
    return this.#peers[member]?.latencyMs ?? initialLatencyMs;
  }

  /** The shortest recent ping round trip to any member that is not down. */
  get nearestMs(): number | undefined {
    const nowMs = this.#system.clock.monotonicMs();
    let nearest: number | undefined;
    for (const { core, shortest } of this.#byId.values()) {
      const ms = core.status === 'down' ? undefined : shortest.minimum(nowMs);
      if (ms !== undefined && ms < (nearest ?? Number.POSITIVE_INFINITY)) nearest = ms;
    }
    return nearest;
  }

  /** Adds a request's round-trip time to the member's smoothed latency. */
  observe(member: number, ms: number): void {
    const peer = this.#peers[member];
    if (peer === undefined) return;
    const known = peer.latencyMs ?? ms;
    peer.latencyMs = known + (ms - known) * sampleWeight;
  }

  /** Calls the listener when a member that was down comes up. */
  onUp(listener: (member: number) => void): void {
    this.#upListeners.push(listener);
  }

  onDown(listener: (member: number, id: PeerId) => void): void {
    this.#downListeners.push(listener);
  }

  /** Ticks that fire back to back after a process pause count as one. */
  #tick(): void {
    const nowMs = this.#system.clock.monotonicMs();
    if (nowMs - this.#tickedAtMs < healthTickMs / 2) return;
    this.#tickedAtMs = nowMs;
    for (const peer of this.#byId.values()) {
      const received = this.#transport.receiveCount(peer.id);
      const isBusy = this.#transport.busy.isBusy(peer.id, nowMs);
      const wasSilent = peer.core.isSilent;
      this.#transition(peer, () => peer.core.tick(received, peer.isPingPending, isBusy));
      if (!wasSilent && peer.core.isSilent)
        for (const listener of this.#silentListeners) listener(peer.member);
      if (nowMs - peer.pingedAtMs >= pingPeriodMs) this.#ping(peer);
    }
  }

  /** Pings the peer unless a ping is already outstanding. `force` sends one regardless. */
  #ping(peer: Peer, force?: 'beside'): void {
    if (peer.isPingPending && force === undefined) return;
    if (!this.#transport.isConnected(peer.id)) return;
    const sentAtMs = this.#system.clock.monotonicMs();
    peer.pingedAtMs = sentAtMs;
    peer.isPingPending = true;
    const ping = this.#options.ping();
    this.#transport.call(peer.id, peerKinds.ping, ping, pingTimeoutMs).listen(
      (body) => {
        peer.isPingPending = false;
        const nowMs = this.#system.clock.monotonicMs();
        this.observe(peer.member, nowMs - sentAtMs);
        peer.shortest.add(nowMs, nowMs - sentAtMs);
        this.#options.onPing(peer.member, body, sentAtMs);
        this.#transition(peer, () => peer.core.onPingReply());
      },
      (error) => {
        peer.isPingPending = false;
        if (!(error instanceof PeerError && error.code === 'refused')) return;
        this.#options.onRefused(error.message);
      },
    );
  }

  /** Applies a state transition, and notifies the listeners if the peer went down or came up. */
  #transition(peer: Peer, apply: () => void): void {
    const before = peer.core.status;
    apply();
    const now = peer.core.status;
    if (before !== 'down' && now === 'down')
      for (const listener of this.#downListeners) listener(peer.member, peer.id);
    if (before === 'down' && now !== 'down')
      for (const listener of this.#upListeners) listener(peer.member);
  }
}
