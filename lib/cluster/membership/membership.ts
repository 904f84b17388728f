/**
 * Wires together the membership components of a running node: failure detection (`peer-health.ts`)
 * and the spreading of its findings (`gossip.ts`), layout change progress (`topology.ts`), agreement on new
 * layouts (`layout-consensus.ts`, `ring-changes.ts`), admission of new nodes (`join-admission.ts`) and the checks
 * that stop this node from serving (`serving-state.ts`).
 */

import { decodeErrorCode, type ErrorCode, peerErrorTexts } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import { type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Store } from '../../storage/engine/store.ts';
import { Gossip } from '../gossip/gossip.ts';
import type { Member, PeerStatus } from '../gossip/member.ts';
import type { MemberEntry } from '../gossip/member-entry.ts';
import { emptyMemberInfo } from '../gossip/member-info.ts';
import type { PeerId, Transport } from '../transport/transport.ts';
import { isSameLocation } from './addresses.ts';
import { BootNonces } from './boot-nonces.ts';
import { CloneDetector } from './clone-detector.ts';
import { DiskRollbackDetector, type DiskState } from './disk-rollback-detector.ts';
import { JoinAdmission } from './join-admission.ts';
import { LayoutConsensus } from './layout-consensus.ts';
import { LayoutExchange } from './layout-exchange.ts';
import { PeerHealth, type PeerHealthOptions } from './peer-health.ts';
import type { JoinedRing } from './ring-bootstrap.ts';
import { RingChanges } from './ring-changes.ts';
import { nextBootEpoch, saveBootEpoch } from './ring-rows.ts';
import { ServingState } from './serving-state.ts';
import { isSameProgress, type LayoutProgress } from './topology.ts';

export interface MembershipDeps {
  readonly store: Store;
  readonly system: System;
  readonly transport: Transport;
}

export interface MembershipOptions
  extends Pick<PeerHealthOptions, 'silenceMs' | 'ping' | 'stateVersion' | 'expectsPings'> {
  /** Called for each incoming ping. The callback must decode it and call `applyPing`. */
  onPing(member: number, body: Buffer, sentAfterMs: number): void;
  numberOf(id: PeerId): number | undefined;
  /** True if all members run 0.4.0 or later. */
  readonly isUpgraded: () => boolean;
  /** Called when peers report that this node's disk has been rolled back. */
  onDiskRollback(): void;
  /** Called when a member's gossiped state changes. */
  onStateChange(): void;
}

/** The disk state and layout progress that a member reports in a ping. */
export interface PingReport {
  readonly disk: DiskState;
  /** True if the sender's process has discarded all the data it found at startup. */
  readonly isWiped: boolean;
  readonly progress: LayoutProgress;
  /** A lower bound on when the ping was sent, on this node's monotonic clock. */
  readonly sentAfterMs: number;
}

/** Number of gossip incarnations reserved for each boot epoch. */
const incarnationsPerBoot = 2 ** 20;

export class Membership {
  readonly health: PeerHealth;
  readonly nonces: BootNonces;
  readonly gossip: Gossip;
  readonly exchange: LayoutExchange;
  readonly changes: RingChanges;
  readonly servingState: ServingState;
  readonly #consensus: LayoutConsensus;
  readonly #admission: JoinAdmission;
  readonly #deps: MembershipDeps;
  readonly #joined: JoinedRing;
  readonly #options: MembershipOptions;
  readonly #cloneDetector = new CloneDetector();
  readonly #disks = new DiskRollbackDetector();
  /** Boot nonces of processes found running concurrently under the same node ID. */
  readonly #cloneNonces = new Set<number>();
  #bootEpoch: number;
  #wasRejectedAsNonMember = false;

  static async create(
    deps: MembershipDeps,
    joined: JoinedRing,
    options: MembershipOptions,
  ): Promise<Membership> {
    const bootEpoch = await nextBootEpoch(deps.store, deps.system);
    const membership = new Membership(deps, joined, options, bootEpoch);
    await membership.#consensus.restore();
    return membership;
  }

  private constructor(
    deps: MembershipDeps,
    joined: JoinedRing,
    options: MembershipOptions,
    bootEpoch: number,
  ) {
    const { store, system, transport } = deps;
    const { topology } = joined;
    this.#deps = deps;
    this.#joined = joined;
    this.#options = options;
    this.#bootEpoch = bootEpoch;
    this.servingState = new ServingState(system.log);
    const isKnown = (id: PeerId): boolean => topology.isKnown(id);
    this.nonces = new BootNonces(transport, store.bootNonce);
    this.health = new PeerHealth(transport, system, {
      ...options,
      onRefused: (reason) => this.#onPingRejected(decodeErrorCode(reason)),
    });
    this.exchange = new LayoutExchange(transport, system, topology);
    this.gossip = new Gossip(transport, system, {
      self: this.#entryOf(this.#self, bootEpoch * incarnationsPerBoot, store.bootNonce),
      known: topology.members
        .filter(({ id }) => id !== topology.selfId)
        .map((member) => this.#entryOf(member, 0, 0)),
      persistIncarnation: (incarnation) => this.#persistIncarnation(incarnation),
      fingerprint: () => this.exchange.fingerprint(),
      onLayoutMismatch: (peer) => this.#fetchLayouts(peer),
      onChange: (entry, before) => this.#onGossipChange(entry, before),
      isMember: isKnown,
      isDown: (id) => this.status(id) === 'down',
    });
    this.#consensus = new LayoutConsensus(store, transport, system, {
      self: topology.selfId,
      current: () => ({ layout: topology.newest, busy: this.changes.isBusy }),
      onDecided: ({ layout, members }) => topology.adopt(layout, members),
      onPeerAhead: (peer) => this.#fetchLayouts(peer),
      onPeerBehind: () => this.health.pingAll(),
    });
    const sharedDeps = {
      ...{ system, topology },
      status: (id: PeerId) => this.status(id),
      gossipStatus: (id: PeerId) => this.gossipStatus(id),
    };
    this.changes = new RingChanges({ ...sharedDeps, consensus: this.#consensus });
    const { changes } = this;
    this.#admission = new JoinAdmission({
      ...sharedDeps,
      transport,
      changes,
      isUpgraded: options.isUpgraded,
    });
  }

  /** Starts all components. The node then answers pings, so peers see it as up. */
  start(): void {
    const { topology, connector } = this.#joined;
    this.exchange.start();
    this.nonces.start();
    this.#consensus.start();
    this.#admission.start();
    connector.serve({
      handleJoin: (request, from, fromHost) => this.#admission.handleJoin(request, from, fromHost),
      onRemoved: () => this.servingState.markRemoved(),
      onDiskLost: (name) => this.servingState.markDiskLost(name),
      onDiskRollback: () => this.#options.onDiskRollback(),
    });
    const { transport, system } = this.#deps;
    const onLost = (id: PeerId): void => this.#disks.onDisconnected(id, system.clock.monotonicMs());
    // Disconnects count too, because a peer that restarts quickly, or while this node is stalled,
    // is never marked down.
    transport.onDisconnected(onLost);
    this.health.onDown((_, id) => {
      onLost(id);
      this.gossip.reportDown(id);
    });
    this.health.setPeers(this.others());
    this.health.start();
    this.gossip.start();
    let before = topology.progress;
    topology.onChange(() => {
      this.#syncGossip();
      this.health.setPeers(this.others());
      const now = topology.progress;
      if (isSameProgress(now, before)) return;
      before = now;
      this.health.pingAll();
    });
  }

  stop(): void {
    this.health.stop();
    this.gossip.stop();
    this.#admission.stop();
    this.#consensus.stop();
  }

  /** Returns the peers that this node dials and pings, keyed by member number. */
  others(): ReadonlyMap<number, PeerId> {
    const { topology } = this.#joined;
    const others = new Map<number, PeerId>();
    for (const { id } of topology.members) {
      const number = this.#options.numberOf(id);
      const isOther = id !== topology.selfId && topology.isKnown(id);
      if (number !== undefined && isOther) others.set(number, id);
    }
    return others;
  }

  /** Returns the member's status according to the local failure detector. */
  status(id: PeerId): PeerStatus {
    if (id === this.#joined.topology.selfId) return 'up';
    return this.health.status(this.#options.numberOf(id) ?? -1);
  }

  /** Returns the member's status according to gossip. */
  gossipStatus(id: PeerId): PeerStatus {
    const state = this.gossip.entry(id)?.state;
    if (state === 'suspect') return state;
    return state === 'alive' || id === this.#joined.topology.selfId ? 'up' : 'down';
  }

  /**
   * Applies a member's ping. Throws a `RedisError` if the sender shares its ID with another process
   * or its disk was rolled back.
   */
  applyPing(peer: PeerId, { disk, isWiped, progress, sentAfterMs }: PingReport): void {
    const { topology, addresses } = this.#joined;
    const { nonce } = disk;
    const nowMs = this.#deps.system.clock.monotonicMs();
    const pair = this.#cloneDetector.observe(peer, nonce, sentAfterMs, nowMs);
    if (pair !== undefined) {
      for (const cloneNonce of pair) this.#cloneNonces.add(cloneNonce);
      this.#deps.system.log.warning('two processes are running with the same node ID', { peer });
    }
    if (this.#cloneNonces.has(nonce)) {
      addresses.distrust(peer);
      throw new RedisError(peerErrorTexts.duplicateNode);
    }
    if (!this.#disks.accepts(peer, disk, isWiped, nowMs, sentAfterMs)) {
      throw new RedisError(peerErrorTexts.staleDisk);
    }
    if (addresses.trustAgain(peer)) this.#reapplyGossip(peer);
    this.nonces.record(peer, nonce);
    topology.recordProgress(peer, progress, nonce);
    // A node that has left no longer reports progress, so fetch the outcome from any peer that is
    // further along.
    const { adopted, oldest } = topology.progress;
    if (progress.adopted > adopted || progress.oldest > oldest) this.#fetchLayouts(peer);
  }

  /** Reapplies the gossip entry that was ignored while two processes shared this member's ID. */
  #reapplyGossip(peer: PeerId): void {
    const entry = this.gossip.entry(peer);
    if (entry !== undefined) this.#onGossipChange(entry, entry);
  }

  /** Fetches the peer's layouts and adopts any newer ones. */
  #fetchLayouts(peer: PeerId): void {
    this.exchange.catchUp(peer).listen(noop, noop);
  }

  /** True if a peer has rejected this node as a non-member. */
  get wasRejectedAsNonMember(): boolean {
    return this.#wasRejectedAsNonMember;
  }

  /**
   * Call once this node has left the ring and no member needs its data. Resolves when a peer has
   * been notified.
   */
  announceLeft(): MaybePromise<void> {
    if (this.servingState.refusal !== undefined) return undefined;
    this.servingState.markLeft();
    return this.gossip.leave();
  }

  get #self(): Member {
    const { topology, addresses } = this.#joined;
    return addresses.of(topology.selfId) ?? { ...emptyMemberInfo, id: topology.selfId };
  }

  #entryOf({ id, ...info }: Member, incarnation: number, nonce: number): MemberEntry {
    return { id, incarnation, state: 'alive', info, nonce, cloneNonces: [] };
  }

  /** Updates gossip with added and removed members. */
  #syncGossip(): void {
    const { topology } = this.#joined;
    for (const member of topology.members) {
      const entry = this.gossip.entry(member.id);
      if (entry === undefined) this.gossip.learn(this.#entryOf(member, 0, 0));
      else if (entry.state === 'left') topology.purgeMember(member.id);
      else if (topology.isRemoved(member.id)) this.gossip.learn({ ...entry, state: 'left' });
    }
    const { id, ...info } = this.#self;
    const own = this.gossip.entry(id);
    if (own !== undefined && !isSameLocation(own.info, info)) this.gossip.updateSelf({ info });
  }

  #onGossipChange(entry: MemberEntry, before: MemberEntry | undefined): void {
    const { topology, addresses } = this.#joined;
    const { id, info, state, cloneNonces } = entry;
    for (const nonce of cloneNonces) this.#cloneNonces.add(nonce);
    if (id === topology.selfId) {
      if (cloneNonces.includes(this.#deps.store.bootNonce)) this.#stopAsClone();
    } else if (entry.incarnation > 0) addresses.update(id, info);
    if (state === 'left') topology.purgeMember(id);
    if (state === before?.state) return;
    if (state === 'suspect' || state === 'down')
      this.health.check(this.#options.numberOf(id) ?? -1);
    this.#options.onStateChange();
  }

  /**
   * Stops serving and voting, because two acceptors with one ID could choose two layouts for the
   * same version.
   */
  #stopAsClone(): void {
    this.servingState.markCloned();
    this.#consensus.stop();
  }

  #onPingRejected(code: ErrorCode): void {
    if (code === 'not-member') this.#wasRejectedAsNonMember = true;
    if (code === 'stale-disk') this.#options.onDiskRollback();
    if (code !== 'duplicate-node' || this.servingState.refusal !== undefined) return;
    this.#stopAsClone();
    this.gossip.stop();
  }

  #persistIncarnation(incarnation: number): void {
    const bootEpoch = Math.floor(incarnation / incarnationsPerBoot);
    if (bootEpoch <= this.#bootEpoch) return;
    this.#bootEpoch = bootEpoch;
    const { store, system } = this.#deps;
    saveBootEpoch(store, bootEpoch, system).listen(noop, noop);
  }
}
