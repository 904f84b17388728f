/**
 * The failure detector, which tracks the liveness and latency of peers. Routing and gossip both use
 * it. Each node judges independently, and the result never affects ownership (rule: ownership
 * ignores liveness). Any response counts as a heartbeat, so pings only fill the gaps:
 *
 *   routine   one peer every 100 ms, in turn, so the idle cost does not grow with the ring
 *   urgent    every 100 ms, if the peer is quiet and either owes a response or is in doubt
 *   in use    after 100 ms without a response, if the two nodes have just served a client together
 *   news      every peer, when this node's state changes (rule: pushed state)
 *
 * Pings and replies have the same payload (leadership/pings.ts), so both sides learn the same.
 */

import { peerErrorTexts } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { PeerStatus } from '../gossip/member.ts';
import { maxDialDelayMs } from '../transport/limits.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import { PeerError, type PeerId, type Transport } from '../transport/transport.ts';
import { MinRoundTrip } from './min-round-trip.ts';
import { healthTickMs, PeerHealthCore } from './peer-health-core.ts';

export interface PeerHealthOptions {
  /** A peer that sends nothing for this long is marked down. */
  readonly silenceMs: number;
  /** Builds the body of an outgoing ping or ping reply. */
  ping(): Buffer;
  /** Returns a number that increases whenever peers must learn of a change in that body. */
  stateVersion(): number;
  /** True if the member's release takes a pause in pings for a stall. */
  expectsPings(member: number): boolean;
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
/** How long two nodes watch each other after a foreground request. */
const watchAfterUseMs = 200;
/** A sample's weight in the smoothed round-trip time is its share of this period, within limits. */
const smoothingMs = 800;
const [minSampleWeight, maxSampleWeight] = [1 / 8, 1 / 2];
/** Assumed round-trip time before the first sample. */
const initialLatencyMs = 1;

interface Peer {
  readonly member: number;
  readonly id: PeerId;
  readonly core: PeerHealthCore;
  latencyMs: number | undefined;
  measuredAtMs: number;
  readonly shortest: MinRoundTrip;
  pingedAtMs: number;
  isPingPending: boolean;
  /** The latest version of this node's state that the peer has acknowledged. */
  stateVersion: number;
  /** `PeerTraffic.foregroundCount` at the last tick. */
  foregroundCount: number;
  watchedUntilMs: number;
  /** When the peer was last silent or not up, or when this node last paused. */
  troubledAtMs: number;
  /** True if a call to the peer was pending at the last tick. */
  wasAwaited: boolean;
  /**
   * True if this node has answered a ping from the peer since the last disconnect, so the peer sees
   * it as up.
   */
  hasPinged: boolean;
}

export class PeerHealth {
  /** True if any peer was silent at the last tick. */
  hasSilentPeer = false;
  readonly #transport: Transport;
  readonly #system: System;
  readonly #options: PeerHealthOptions;
  /** Indexed by member number. */
  readonly #peers: (Peer | undefined)[] = [];
  readonly #byId = new Map<PeerId, Peer>();
  readonly #upListeners: ((member: number) => void)[] = [];
  readonly #downListeners: ((member: number, id: PeerId) => void)[] = [];
  readonly #silentListeners: ((member: number) => void)[] = [];
  /** The peers that the current round of routine pings has yet to reach, taken from the end. */
  #round: Peer[] = [];
  /** True while all peers are down, except at startup. */
  #isCutOff = false;
  #returnedAtMs = Number.NEGATIVE_INFINITY;
  #ticks = 0;
  #isRunning = false;
  /** Undefined while there are no peers. */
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
  setPeers(ids: ReadonlyMap<number, PeerId>): void {
    for (const [member, id] of ids) {
      if (this.#byId.has(id)) continue;
      const peer: Peer = {
        member,
        id,
        core: new PeerHealthCore(this.#options.silenceMs),
        latencyMs: undefined,
        measuredAtMs: 0,
        shortest: new MinRoundTrip(),
        pingedAtMs: Number.NEGATIVE_INFINITY,
        isPingPending: false,
        stateVersion: -1,
        foregroundCount: 0,
        watchedUntilMs: 0,
        troubledAtMs: 0,
        wasAwaited: false,
        hasPinged: false,
      };
      this.#peers[member] = peer;
      this.#byId.set(id, peer);
      if (this.#isRunning) this.#ping(peer);
    }
    for (const { id, member } of [...this.#byId.values()]) {
      if (ids.has(member)) continue;
      this.#byId.delete(id);
      this.#peers[member] = undefined;
    }
    this.#round = this.#round.filter(({ id }) => this.#byId.has(id));
    this.#updateTimer();
  }

  /** Pings all peers without waiting for the next tick, to propagate a state change. */
  pingAll(): void {
    if (!this.#isRunning) return;
    for (const peer of this.#byId.values()) this.#ping(peer, 'beside');
  }

  /** Watches a peer until it responds, because another node has lost contact with it. */
  check(member: number): void {
    const peer = this.#peers[member];
    if (peer !== undefined && this.#isRunning) this.#ping(peer);
  }

  /**
   * Starts sending and answering pings, which makes peers see this node as up. Call it after
   * everything else is ready.
   */
  start(): void {
    if (this.#isRunning) return;
    this.#isRunning = true;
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
    this.#updateTimer();
    for (const peer of this.#byId.values()) this.#ping(peer);
  }

  stop(): void {
    this.#isRunning = false;
    this.#updateTimer();
  }

  #updateTimer(): void {
    if (this.#isRunning && this.#byId.size > 0) {
      this.#timer ??= this.#system.timers.every(healthTickMs, () => this.#tick());
    } else {
      this.#timer?.cancel();
      this.#timer = undefined;
    }
  }

  status(member: number): PeerStatus {
    return this.#peers[member]?.core.status ?? 'down';
  }

  /** See `PeerHealthCore.isSilent`. */
  isSilent(member: number): boolean {
    return this.#peers[member]?.core.isSilent === true;
  }

  /** True if, for `silenceMs`, the member has been up and responsive and this node has not paused. */
  isSteady(member: number, nowMs: number): boolean {
    const peer = this.#peers[member];
    if (peer?.core.status !== 'up' || this.maySeemSilent(nowMs - this.#tickedAtMs)) return false;
    return nowMs - peer.troubledAtMs > this.#options.silenceMs;
  }

  /** True if a gap of `gapMs` in this node's traffic is long enough for a peer to fail over. */
  maySeemSilent(gapMs: number): boolean {
    return gapMs >= this.#options.silenceMs / 4 - 2 * healthTickMs;
  }

  /** True shortly after an isolation has ended, while the remaining peers may still be reconnecting. */
  get isReturning(): boolean {
    return this.#system.clock.monotonicMs() - this.#returnedAtMs < maxDialDelayMs;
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
    return this.#nearestWithin(this.#roundTripWindowMs());
  }

  /**
   * Like `nearestMs`, for comparison with the peers' reports. It covers the time that they take to
   * arrive, so that a rise in all latencies does not show here first.
   */
  get settledNearestMs(): number | undefined {
    return this.#nearestWithin(2 * this.#roundTripWindowMs());
  }

  /** At least two rounds of routine pings. */
  #roundTripWindowMs(): number {
    return Math.max(this.#options.silenceMs, 2 * this.#byId.size * pingPeriodMs);
  }

  #nearestWithin(windowMs: number): number | undefined {
    const sinceMs = this.#system.clock.monotonicMs() - windowMs;
    let nearest: number | undefined;
    for (const { core, shortest } of this.#byId.values()) {
      const ms = core.status === 'down' ? undefined : shortest.minimum(sinceMs);
      if (ms !== undefined && ms < (nearest ?? Number.POSITIVE_INFINITY)) nearest = ms;
    }
    return nearest;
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
    const hasPaused = this.maySeemSilent(nowMs - this.#tickedAtMs);
    this.#tickedAtMs = nowMs;
    this.#ticks += 1;
    const routine =
      this.#ticks % (pingPeriodMs / healthTickMs) === 0 ? this.#nextInRound() : undefined;
    const stateVersion = this.#options.stateVersion();
    let hasSilentPeer = false;
    for (const peer of this.#byId.values()) {
      const needsProbe = this.#observe(peer, nowMs);
      hasSilentPeer ||= peer.core.isSilent;
      if (hasPaused || peer.core.isSilent || peer.core.status !== 'up') peer.troubledAtMs = nowMs;
      const isDue = peer === routine || peer.stateVersion < stateVersion || needsProbe;
      if (isDue && nowMs - peer.pingedAtMs > pingPeriodMs - healthTickMs / 2) this.#ping(peer);
    }
    // This node may be the one that is cut off. Routine pings would take long to show that.
    if (hasSilentPeer && !this.hasSilentPeer)
      for (const peer of this.#byId.values()) if (nowMs >= peer.watchedUntilMs) this.#ping(peer);
    this.hasSilentPeer = hasSilentPeer;
  }

  /** Applies the peer's traffic since the last tick, and returns true if it has been quiet for too long. */
  #observe(peer: Peer, nowMs: number): boolean {
    const { core, id } = peer;
    const traffic = this.#transport.traffic(id);
    if (traffic.foregroundCount !== peer.foregroundCount) {
      peer.foregroundCount = traffic.foregroundCount;
      peer.watchedUntilMs = Math.max(peer.watchedUntilMs, nowMs + watchAfterUseMs);
    }
    const isUrgent = peer.wasAwaited || core.isInDoubt || this.#options.expectsPings(peer.member);
    const isWatched = isUrgent || traffic.hasPendingCalls || nowMs < peer.watchedUntilMs;
    peer.wasAwaited = traffic.hasPendingCalls;
    const isBusy = this.#transport.busy.isBusy(id, nowMs);
    const { isSilent: wasSilent, status } = core;
    core.tick(traffic.receiveCount, peer.isPingPending, isBusy, isWatched);
    this.#notify(peer, status);
    if (!wasSilent && core.isSilent)
      for (const listener of this.#silentListeners) listener(peer.member);
    if (core.status === 'down') return true;
    if (core.gapMs === 0) return false;
    // A distant peer is pinged earlier, or it would seem silent before its reply could arrive.
    return isUrgent || core.gapMs + this.latencyMs(peer.member) >= pingPeriodMs;
  }

  /** The first round starts at a random peer, so that the nodes do not all ping the same one. */
  #nextInRound(): Peer | undefined {
    if (this.#round.length === 0) {
      this.#round = [...this.#byId.values()];
      if (this.#ticks === pingPeriodMs / healthTickMs)
        this.#round.length = 1 + this.#system.random.below(this.#round.length);
    }
    return this.#round.pop();
  }

  /** Pings the peer unless a ping is already outstanding. `force` sends one regardless. */
  #ping(peer: Peer, force?: 'beside'): void {
    if (peer.isPingPending && force === undefined) return;
    if (!this.#transport.isConnected(peer.id)) return;
    const sentAtMs = this.#system.clock.monotonicMs();
    peer.pingedAtMs = sentAtMs;
    peer.isPingPending = true;
    const ping = this.#options.ping();
    const stateVersion = this.#options.stateVersion();
    // The peer can tell a change of this node's clock from a delay only if it knows the ping's age.
    if (peer.stateVersion < stateVersion) this.#transport.refreshToken(peer.id);
    this.#transport.call(peer.id, peerKinds.ping, ping, pingTimeoutMs).listen(
      (body) => {
        peer.isPingPending = false;
        if (this.#byId.get(peer.id) !== peer) return;
        peer.stateVersion = Math.max(peer.stateVersion, stateVersion);
        this.#addRoundTrip(peer, sentAtMs);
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

  #addRoundTrip(peer: Peer, sentAtMs: number): void {
    // Skip the first sample after an outage. It can include part of the outage, and the inflated
    // latency would make this node step down (leadership/remoteness.ts).
    if (peer.core.status === 'down' && peer.latencyMs !== undefined) return;
    const nowMs = this.#system.clock.monotonicMs();
    const ms = nowMs - sentAtMs;
    const share = (nowMs - peer.measuredAtMs) / smoothingMs;
    const weight = Math.min(Math.max(share, minSampleWeight), maxSampleWeight);
    const known = peer.latencyMs ?? ms;
    peer.latencyMs = known + (ms - known) * weight;
    peer.measuredAtMs = nowMs;
    peer.shortest.add(nowMs, ms);
    peer.shortest.discardBefore(nowMs - 2 * this.#roundTripWindowMs());
  }

  #transition(peer: Peer, apply: () => void): void {
    const before = peer.core.status;
    apply();
    this.#notify(peer, before);
  }

  /** Notifies the listeners if the peer went down or came up. */
  #notify(peer: Peer, before: PeerStatus): void {
    const now = peer.core.status;
    if (before !== 'down' && now === 'down') {
      this.#isCutOff = [...this.#byId.values()].every(({ core }) => core.status === 'down');
      for (const listener of this.#downListeners) listener(peer.member, peer.id);
    }
    if (before !== 'down' || now === 'down') return;
    const nowMs = this.#system.clock.monotonicMs();
    if (this.#isCutOff) this.#returnedAtMs = nowMs;
    this.#isCutOff = false;
    // A node that starts needs precise readings of its peers' clocks, which take several pings.
    peer.watchedUntilMs = nowMs + this.#options.silenceMs;
    for (const listener of this.#upListeners) listener(peer.member);
  }
}
