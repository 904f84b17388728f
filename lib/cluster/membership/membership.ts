/**
 * Wires together the membership components of a running node: failure detection (`peer-health.ts`
 * for routing, `gossip.ts` for operators), layout change progress (`topology.ts`), agreement on new
 * layouts (`ballots.ts`, `ring-changes.ts`), admission of new nodes (`joining.ts`) and the checks
 * that stop this node from serving (`standing.ts`).
 */

import { decodeErrorCode, type ErrorCode, wireText } from '../../base/error-codes.ts';
import { RedisError } from '../../base/errors.ts';
import { type MaybePromise, noop } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Store } from '../../storage/engine/store.ts';
import { Gossip } from '../gossip/gossip.ts';
import type { Member, Verdict } from '../gossip/member.ts';
import type { Entry } from '../gossip/member-entry.ts';
import { noFacts } from '../gossip/member-facts.ts';
import type { PeerId, Transport } from '../transport/transport.ts';
import { isSamePlace } from './addresses.ts';
import { Ballots } from './ballots.ts';
import { DiskMemory, type DiskState } from './disk-memory.ts';
import type { Belonging } from './founding.ts';
import { Joining } from './joining.ts';
import { LayoutExchange } from './layout-exchange.ts';
import { Nonces } from './nonces.ts';
import { PeerHealth } from './peer-health.ts';
import { RingChanges } from './ring-changes.ts';
import { nextBootEpoch, rememberBootEpoch } from './ring-rows.ts';
import { Standing } from './standing.ts';
import { isSameProgress, type Trackers } from './topology.ts';
import { Twins } from './twins.ts';

export interface MembershipPorts {
  readonly store: Store;
  readonly system: System;
  readonly transport: Transport;
}

export interface MembershipOptions {
  /** How long a member may be unresponsive before it is marked down. */
  readonly silenceMs: number;
  /** Builds the body of an outgoing ping. */
  ping(): Buffer;
  /** Called for each incoming ping. The callback must decode it and call `applyPing`. */
  onPing(member: number, body: Buffer, sentAfterMs: number): void;
  /** Delays the reply to a member's ping (see `PeerHealthOptions`). */
  welcome(id: PeerId): MaybePromise<void>;
  numberOf(id: PeerId): number | undefined;
  /** Called when peers report that this node's disk has been rolled back. */
  diskWentBack(): void;
  /** Called when a member's gossiped state changes. */
  stateChanged(): void;
  /** Returns false only if this node definitely stores no collections. */
  readonly mayHoldCollections: () => boolean;
}

/** The disk state and layout progress that a member reports in a ping. */
export interface Said {
  readonly disk: DiskState;
  /** True if the sender's process has discarded all the data it found at startup. */
  readonly isEmptied: boolean;
  readonly trackers: Trackers;
  /** A lower bound on when the ping was sent, on this node's monotonic clock. */
  readonly sentAfterMs: number;
}

/** Number of gossip incarnations reserved for each boot epoch. */
const incarnationsOfBoot = 2 ** 20;

export class Membership {
  readonly health: PeerHealth;
  readonly nonces: Nonces;
  readonly gossip: Gossip;
  readonly exchange: LayoutExchange;
  readonly changes: RingChanges;
  readonly standing: Standing;
  readonly #ballots: Ballots;
  readonly #joining: Joining;
  readonly #ports: MembershipPorts;
  readonly #belonging: Belonging;
  readonly #options: MembershipOptions;
  readonly #twins = new Twins();
  readonly #disks = new DiskMemory();
  /** Boot nonces of processes found running concurrently under the same node ID. */
  readonly #twinNonces = new Set<number>();
  #bootEpoch: number;
  #isForgotten = false;

  static async create(
    ports: MembershipPorts,
    belonging: Belonging,
    options: MembershipOptions,
  ): Promise<Membership> {
    const bootEpoch = await nextBootEpoch(ports.store, ports.system);
    const membership = new Membership(ports, belonging, options, bootEpoch);
    await membership.#ballots.restore();
    return membership;
  }

  private constructor(
    ports: MembershipPorts,
    belonging: Belonging,
    options: MembershipOptions,
    bootEpoch: number,
  ) {
    const { store, system, transport } = ports;
    const { topology } = belonging;
    this.#ports = ports;
    this.#belonging = belonging;
    this.#options = options;
    this.#bootEpoch = bootEpoch;
    this.standing = new Standing(system.log);
    const isKnown = (id: PeerId): boolean => topology.isKnown(id);
    this.nonces = new Nonces(transport, store.bootNonce, isKnown);
    this.health = new PeerHealth(transport, system, {
      silenceMs: options.silenceMs,
      ping: () => options.ping(),
      onPing: (member, body, sentAfterMs) => options.onPing(member, body, sentAfterMs),
      welcome: (id) => options.welcome(id),
      onRefused: (reason) => this.#pingRefused(decodeErrorCode(reason)),
    });
    this.exchange = new LayoutExchange(transport, system, topology);
    this.gossip = new Gossip(transport, system, {
      self: this.#entryOf(this.#self, bootEpoch * incarnationsOfBoot, store.bootNonce),
      known: topology.members
        .filter(({ id }) => id !== topology.selfId)
        .map((member) => this.#entryOf(member, 0, 0)),
      rememberIncarnation: (incarnation) => this.#rememberIncarnation(incarnation),
      fingerprint: () => this.exchange.fingerprint(),
      layoutsDiffer: (peer) => this.#lookAt(peer),
      changed: (entry, before) => this.#gossiped(entry, before),
      isMember: isKnown,
    });
    this.#ballots = new Ballots(store, transport, system, {
      self: topology.selfId,
      current: () => ({ layout: topology.newest, busy: this.changes.isBusy }),
      decided: ({ layout, members }) => topology.adopt(layout, members),
      behind: (peer) => this.#lookAt(peer),
      ahead: () => this.health.pingAll(),
    });
    const judged = {
      ...{ system, topology },
      verdict: (id: PeerId) => this.verdict(id),
      gossiped: (id: PeerId) => this.gossiped(id),
    };
    this.changes = new RingChanges({ ...judged, ballots: this.#ballots });
    const { changes } = this;
    const { mayHoldCollections } = options;
    this.#joining = new Joining({ ...judged, transport, changes, mayHoldCollections });
  }

  /** Starts all components. The node then answers pings, so peers see it as up. */
  start(): void {
    const { topology, keeper } = this.#belonging;
    this.exchange.start();
    this.nonces.start();
    this.#ballots.start();
    this.#joining.start();
    keeper.serve({
      joins: (request, from, fromHost) => this.#joining.joins(request, from, fromHost),
      removed: () => this.standing.removed(),
      lostDisk: (name) => this.standing.lostDisk(name),
      diskWentBack: () => this.#options.diskWentBack(),
    });
    const { transport, system } = this.#ports;
    const gone = (id: PeerId): void => this.#disks.gone(id, system.clock.monotonicMs());
    // Disconnects count too, because a peer that restarts quickly, or while this node is stalled,
    // is never marked down.
    transport.onDisconnected(gone);
    this.health.onDown((_, id) => {
      gone(id);
      this.gossip.suspectNow(id);
    });
    this.health.watch(this.others());
    this.health.start();
    this.gossip.start();
    let before = topology.trackers;
    topology.onChange(() => {
      this.#meet();
      this.health.watch(this.others());
      const now = topology.trackers;
      if (isSameProgress(now, before)) return;
      before = now;
      this.health.pingAll();
    });
  }

  stop(): void {
    this.health.stop();
    this.gossip.stop();
    this.#joining.stop();
    this.#ballots.stop();
  }

  /** Returns the peers that this node dials and pings, keyed by member number. */
  others(): ReadonlyMap<number, PeerId> {
    const { topology } = this.#belonging;
    const others = new Map<number, PeerId>();
    for (const { id } of topology.members) {
      const number = this.#options.numberOf(id);
      const isOther = id !== topology.selfId && topology.isKnown(id);
      if (number !== undefined && isOther) others.set(number, id);
    }
    return others;
  }

  /** Returns the member's status according to the local failure detector. */
  verdict(id: PeerId): Verdict {
    if (id === this.#belonging.topology.selfId) return 'up';
    return this.health.verdict(this.#options.numberOf(id) ?? -1);
  }

  /** Returns the member's status according to gossip. */
  gossiped(id: PeerId): Verdict {
    const state = this.gossip.entry(id)?.state;
    if (state === 'suspect') return state;
    return state === 'alive' || id === this.#belonging.topology.selfId ? 'up' : 'down';
  }

  /**
   * Applies a member's ping. Throws a `RedisError` if the sender shares its ID with another process
   * or its disk was rolled back.
   */
  heard(peer: PeerId, { disk, isEmptied, trackers, sentAfterMs }: Said): void {
    const { topology, addresses } = this.#belonging;
    const { nonce } = disk;
    const nowMs = this.#ports.system.clock.monotonicMs();
    const pair = this.#twins.heard(peer, nonce, sentAfterMs, nowMs);
    if (pair !== undefined) {
      for (const one of pair) this.#twinNonces.add(one);
      this.#ports.system.log.warning('two processes are running with the same node ID', { peer });
    }
    if (this.#twinNonces.has(nonce)) {
      addresses.distrust(peer);
      throw new RedisError(wireText.duplicateNode);
    }
    if (!this.#disks.accepts(peer, disk, isEmptied, nowMs, sentAfterMs)) {
      throw new RedisError(wireText.staleDisk);
    }
    if (addresses.trustAgain(peer)) this.#hearAgain(peer);
    this.nonces.note(peer, nonce);
    topology.heard(peer, trackers, nonce);
    // A node that has left no longer reports progress, so fetch the outcome from any peer that is
    // further along.
    const { adopted, oldest } = topology.trackers;
    if (trackers.adopted > adopted || trackers.oldest > oldest) this.#lookAt(peer);
  }

  /** Reapplies the gossip entry that was ignored while two processes shared this member's ID. */
  #hearAgain(peer: PeerId): void {
    const entry = this.gossip.entry(peer);
    if (entry !== undefined) this.#gossiped(entry, entry);
  }

  /** Fetches the peer's layouts and adopts any newer ones. */
  #lookAt(peer: PeerId): void {
    this.exchange.catchUp(peer).listen(noop, noop);
  }

  /** True if a peer has rejected this node as a non-member. */
  get isForgotten(): boolean {
    return this.#isForgotten;
  }

  /**
   * Call once this node has left the ring and no member needs its data. Resolves when a peer has
   * been notified.
   */
  left(): MaybePromise<void> {
    if (this.standing.refusal !== undefined) return undefined;
    this.standing.left();
    return this.gossip.leave();
  }

  get #self(): Member {
    const { topology, addresses } = this.#belonging;
    return addresses.of(topology.selfId) ?? { ...noFacts, id: topology.selfId };
  }

  #entryOf({ id, ...facts }: Member, incarnation: number, nonce: number): Entry {
    return { id, incarnation, state: 'alive', facts, nonce, twins: [] };
  }

  /** Updates gossip with added and removed members. */
  #meet(): void {
    const { topology } = this.#belonging;
    for (const member of topology.members) {
      const entry = this.gossip.entry(member.id);
      if (entry === undefined) this.gossip.learn(this.#entryOf(member, 0, 0));
      else if (entry.state === 'left') topology.forget(member.id);
      else if (topology.isRemoved(member.id)) this.gossip.learn({ ...entry, state: 'left' });
    }
    const { id, ...facts } = this.#self;
    const own = this.gossip.entry(id);
    if (own !== undefined && !isSamePlace(own.facts, facts)) this.gossip.say({ facts });
  }

  #gossiped(entry: Entry, before: Entry | undefined): void {
    const { topology, addresses } = this.#belonging;
    const { id, facts, state, twins } = entry;
    for (const nonce of twins) this.#twinNonces.add(nonce);
    if (id === topology.selfId) {
      if (twins.includes(this.#ports.store.bootNonce)) this.#stopAsTwin();
    } else if (entry.incarnation > 0) addresses.hear(id, facts);
    if (state === 'left') topology.forget(id);
    if (state !== before?.state) this.#options.stateChanged();
  }

  /**
   * Stops serving and voting, because two acceptors with one ID could choose two layouts for the
   * same version.
   */
  #stopAsTwin(): void {
    this.standing.twin();
    this.#ballots.stop();
  }

  #pingRefused(code: ErrorCode): void {
    if (code === 'not-member') this.#isForgotten = true;
    if (code === 'stale-disk') this.#options.diskWentBack();
    if (code !== 'duplicate-node' || this.standing.refusal !== undefined) return;
    this.#stopAsTwin();
    this.gossip.stop();
  }

  #rememberIncarnation(incarnation: number): void {
    const bootEpoch = Math.floor(incarnation / incarnationsOfBoot);
    if (bootEpoch <= this.#bootEpoch) return;
    this.#bootEpoch = bootEpoch;
    const { store, system } = this.#ports;
    rememberBootEpoch(store, bootEpoch, system).listen(noop, noop);
  }
}
