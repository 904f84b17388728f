/**
 * The running membership of a node. It follows which members are up (`peer-health.ts` for routing,
 * `gossip.ts` for operators) and how far each is with the layouts (`topology.ts`), agrees with the
 * others on the next layout (`ballots.ts`, `ring-changes.ts`), lets nodes in (`joining.ts`), and
 * notices when its own place among them is wrong (`standing.ts`).
 */
import { RedisError } from '../../base/errors.ts';
import { type Later, nothing } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Store } from '../../storage/engine/store.ts';
import { Gossip } from '../gossip/gossip.ts';
import type { Member, Verdict } from '../gossip/member.ts';
import type { Entry } from '../gossip/member-entry.ts';
import { noFacts } from '../gossip/member-facts.ts';
import { noMember } from '../gossip/peer-kinds.ts';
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
  /** How long a member may be silent before it counts as down. */
  readonly silenceMs: number;
  /** The body of every ping of this node. */
  ping(): Buffer;
  /** A ping has arrived; the receiver decodes it and calls `heard`. */
  onPing(member: number, body: Buffer, sentAfterMs: number): void;
  /** See `PeerHealthOptions`. */
  welcome(id: PeerId): Later<void>;
  numberOf(id: PeerId): number | undefined;
  /** The members know that this node's disk has lost what it held. */
  diskWentBack(): void;
  /** The gossiped state of a member has changed. */
  stateChanged(): void;
  /** See `JoiningPorts`. */
  readonly mayHoldCollections: () => boolean;
}

/** What a ping says of its sender. */
export interface Said {
  readonly disk: DiskState;
  /** The process has deleted all that it found on its disk. */
  readonly isEmptied: boolean;
  readonly trackers: Trackers;
  /** The ping was certainly sent after this moment of the own clock. */
  readonly sentAfterMs: number;
}

/** How many incarnations one process may use. */
const incarnationsOfBoot = 2 ** 20;
const twinRefusal = 'TWIN another process runs under your id';
const oldDiskRefusal = 'OLDDISK your disk lacks what an earlier process of yours had synced';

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
  /** Nonces of processes that were found to run beside another one of their id. */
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
      onRefused: (reason) => this.#pingRefused(reason),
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

  /** From now on this node answers pings, so that others see it as up. */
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
    // A node that is back at once, or while this one stands still, is never called down.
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

  /** Members that are dialled and pinged, by number, without this node. */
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

  /** This node's own verdict. */
  verdict(id: PeerId): Verdict {
    if (id === this.#belonging.topology.selfId) return 'up';
    return this.health.verdict(this.#options.numberOf(id) ?? -1);
  }

  /** The state that the members agree on by gossip. */
  gossiped(id: PeerId): Verdict {
    const state = this.gossip.entry(id)?.state;
    if (state === 'suspect') return state;
    return state === 'alive' || id === this.#belonging.topology.selfId ? 'up' : 'down';
  }

  /**
   * Takes what a member said in a ping. Throws a RedisError if it is one of two processes under its
   * id.
   */
  heard(peer: PeerId, { disk, isEmptied, trackers, sentAfterMs }: Said): void {
    const { topology, addresses } = this.#belonging;
    const { nonce } = disk;
    const nowMs = this.#ports.system.clock.monotonicMs();
    const pair = this.#twins.heard(peer, nonce, sentAfterMs, nowMs);
    if (pair !== undefined) {
      for (const one of pair) this.#twinNonces.add(one);
      this.#ports.system.log.warning('two processes run under one node id', { peer });
    }
    if (this.#twinNonces.has(nonce)) {
      addresses.distrust(peer);
      throw new RedisError(twinRefusal);
    }
    if (!this.#disks.accepts(peer, disk, isEmptied, nowMs, sentAfterMs)) {
      throw new RedisError(oldDiskRefusal);
    }
    if (addresses.trustAgain(peer)) this.#hearAgain(peer);
    this.nonces.note(peer, nonce);
    topology.heard(peer, trackers, nonce);
    // A node that has left tells no more of its progress: the others tell what came of it.
    const { adopted, oldest } = topology.trackers;
    if (trackers.adopted > adopted || trackers.oldest > oldest) this.#lookAt(peer);
  }

  /** What this member has said while two processes ran as it. */
  #hearAgain(peer: PeerId): void {
    const entry = this.gossip.entry(peer);
    if (entry !== undefined) this.#gossiped(entry, entry);
  }

  /** Asks the peer for its layouts if they are news. */
  #lookAt(peer: PeerId): void {
    this.exchange.catchUp(peer).listen(nothing, nothing);
  }

  /** Whether a member has refused this node as a stranger. */
  get isForgotten(): boolean {
    return this.#isForgotten;
  }

  /** This node has left, and no member needs what it holds. Settles once a member has heard it. */
  left(): Later<void> {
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

  /** Tells gossip of new members, and of those that were given up. */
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

  /** Two acceptors of one name could make two layouts of one version. */
  #stopAsTwin(): void {
    this.standing.twin();
    this.#ballots.stop();
  }

  #pingRefused(reason: string): void {
    if (reason === noMember) this.#isForgotten = true;
    if (reason === oldDiskRefusal) this.#options.diskWentBack();
    if (reason !== twinRefusal || this.standing.refusal !== undefined) return;
    this.#stopAsTwin();
    this.gossip.stop();
  }

  #rememberIncarnation(incarnation: number): void {
    const bootEpoch = Math.floor(incarnation / incarnationsOfBoot);
    if (bootEpoch <= this.#bootEpoch) return;
    this.#bootEpoch = bootEpoch;
    const { store, system } = this.#ports;
    rememberBootEpoch(store, bootEpoch, system).listen(nothing, nothing);
  }
}
