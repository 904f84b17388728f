/**
 * The phase of a node that has a ring. It knows the addresses of the other members, dials them for
 * ever, offers the ring to each member that comes up empty under its own id (because the founder
 * has not reached it yet, or because it was just admitted) or with a disk from before this node was
 * a member, and takes the requests of nodes that want to join. Every member does this, so none is
 * missed when it dies.
 *
 * Members tell their addresses whenever links come up; a member that moved is dialled at the new
 * one. Zone and weight belong to the layout and stay as they were when it was made.
 *
 * Two rings never merge. A node of another ring where a member should be is told so: if it is a
 * founder that never had a second member, it has lost its disk.
 */
import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { after, type Deferred, type Later, nothing } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import { partitionsOwned } from '../../model/ring/preference-list.ts';
import type { Member } from '../gossip/member.ts';
import type { MemberFacts } from '../gossip/member-facts.ts';
import {
  type PeerAddress,
  PeerError,
  type PeerId,
  type Transport,
} from '../transport/transport.ts';
import type { Addresses } from './addresses.ts';
import { encodeOffer, type Introduction, type JoinRequest, ringTagOf } from './introduction.ts';
import type { Phase } from './introductions.ts';
import { membershipKinds } from './peer-kinds.ts';
import type { RingMembership } from './ring-rows.ts';
import { nameOfAddress } from './seeds.ts';
import type { Topology } from './topology.ts';

export interface KeeperOptions {
  facts(): MemberFacts;
  ask(peer: PeerId): Deferred<void>;
  /** Whether this node gives up its ring to join another one. */
  isJoining(): boolean;
}

/** Events that concern this node itself. */
export interface KeeperEvents {
  joins(request: JoinRequest, from: PeerId, fromHost: string): Later<Buffer>;
  /** The members have given this node up. */
  removed(): void;
  /** Another ring has its member of that name at the address of this founder of a ring of one. */
  lostDisk(name: string): void;
  /** The disk of this node is from before others joined it. */
  diskWentBack(): void;
}

/** The other side writes to its disk before it answers. */
const offerTimeoutMs = 5000;

export class Keeper implements Phase {
  readonly #system: System;
  readonly #transport: Transport;
  readonly #topology: Topology;
  readonly #addresses: Addresses;
  readonly #options: KeeperOptions;
  readonly #tag: Buffer;
  #seeds: readonly PeerAddress[] = [];
  #events: KeeperEvents | undefined;
  /** Events from before `serve`. */
  readonly #untold: ((events: KeeperEvents) => void)[] = [];
  /** Members that said they have no ring, or one without this node. */
  readonly #behind = new Set<PeerId>();
  readonly #offering = new Set<PeerId>();
  /** By id: where each member is dialled. */
  readonly #dialled = new Map<PeerId, PeerAddress>();
  /** The last complaint logged about each peer, so that none is repeated. */
  readonly #complaints = new Map<PeerId, string>();

  constructor(
    ports: { readonly system: System; readonly transport: Transport },
    topology: Topology,
    addresses: Addresses,
    options: KeeperOptions,
  ) {
    this.#system = ports.system;
    this.#transport = ports.transport;
    this.#topology = topology;
    this.#addresses = addresses;
    this.#options = options;
    this.#tag = ringTagOf(topology.identity.ringKey, this.#system.hashes);
  }

  /** Once the transport has a port. */
  start(): void {
    const facts = this.#options.facts();
    this.#warnOfLayoutFacts(facts);
    this.#addresses.hear(this.#topology.selfId, facts);
    this.#dialAll();
    this.#topology.onChange(() => this.#dialAll());
  }

  /** Seeds are always dialled, beside the known addresses of members. */
  setSeeds(seeds: readonly PeerAddress[]): void {
    const before = this.#seeds;
    this.#seeds = seeds;
    for (const address of seeds) this.#transport.dial(address);
    for (const address of before) this.#forget(address);
  }

  /** Nodes are admitted only after this. */
  serve(events: KeeperEvents): void {
    this.#events = events;
    for (const tell of this.#untold.splice(0)) tell(events);
  }

  /** Offers the ring again to members that could not take it. */
  refresh(): void {
    for (const peer of this.#behind) {
      if (this.#transport.isConnected(peer)) this.#options.ask(peer).listen(nothing, nothing);
    }
  }

  introduction(to: PeerId, address?: PeerAddress): Introduction {
    const topology = this.#topology;
    const listsYou = topology.isActive(to);
    const ring = { tag: this.#tag, listsYou, removedYou: topology.isRemoved(to) };
    const foundAt = listsYou ? '' : (this.#addresses.memberAt(address)?.name ?? '');
    const yourHost = address?.host ?? '';
    return { facts: this.#options.facts(), bootstrap: false, ring, foundAt, yourHost };
  }

  heard(peer: PeerId, said: Introduction, address: PeerAddress | undefined): void {
    const { facts, ring } = said;
    this.#noteOwnHost(said.yourHost);
    if (ring?.tag.equals(this.#tag) === true && ring.removedYou)
      this.#tell((events) => events.removed());
    if (!this.#topology.isActive(peer)) {
      this.#hearStranger(peer, said, address);
      return;
    }
    this.#behind.delete(peer);
    if (ring !== undefined && !ring.tag.equals(this.#tag)) {
      this.#complain(peer, 'a member belongs to another ring', { name: facts.name });
      return;
    }
    if (ring?.listsYou !== true) {
      this.#behind.add(peer);
      this.#hand(peer);
    }
    this.#addresses.hear(peer, { ...facts, host: facts.host || (address?.host ?? '') });
  }

  gone(): void {}

  ownAddress(): void {}

  /**
   * Answers an offer of the ring that this node has, from a member that missed the first answer.
   * No node joins a founder that is alone without its vote, so one that has forgotten it runs on
   * an old copy of its disk.
   */
  offered(_from: PeerId, { identity, ring }: RingMembership): Later<Buffer> {
    if (!ringTagOf(identity.ringKey, this.#system.hashes).equals(this.#tag)) {
      throw new RedisError('ERR this node belongs to another ring');
    }
    if (!this.#isAlone || ring.layouts.every(({ version }) => version === 1)) return emptyBytes;
    this.#tell((events) => events.diskWentBack());
    return after(this.#topology.take(ring), () => emptyBytes);
  }

  joins(request: JoinRequest, from: PeerId, fromHost: string): Later<Buffer> {
    if (this.#events === undefined) throw new RedisError('BUSY this node is just starting');
    // Two nodes that let each other in would both wait for a ring for ever.
    if (this.#options.isJoining()) throw new RedisError('BUSY this node is joining a ring itself');
    return this.#events.joins(request, from, fromHost);
  }

  #dialAll(): void {
    const { members, selfId } = this.#topology;
    for (const member of members) {
      const { id, host, peerPort } = member;
      if (id === selfId || !this.#topology.isKnown(id)) continue;
      const known = this.#dialled.get(id);
      const now = { host, port: peerPort };
      if (known !== undefined && nameOfAddress(known) === nameOfAddress(now)) continue;
      this.#dialled.set(id, now);
      this.#transport.dial(now);
      if (known !== undefined) this.#redialled(member, known);
    }
    for (const [id, address] of this.#dialled) {
      if (this.#topology.isKnown(id)) continue;
      this.#dialled.delete(id);
      this.#forget(address);
    }
  }

  #redialled({ name, host, peerPort }: Member, before: PeerAddress): void {
    this.#system.log.notice('a member has moved', { member: name, host, peerPort });
    this.#forget(before);
  }

  #forget(address: PeerAddress): void {
    const where = nameOfAddress(address);
    const isNeeded =
      this.#isSeed(where) ||
      [...this.#dialled.values()].some((other) => nameOfAddress(other) === where);
    if (!isNeeded) this.#transport.forget(address);
  }

  #isSeed(where: string | undefined): boolean {
    return this.#seeds.some((seed) => nameOfAddress(seed) === where);
  }

  #hand(peer: PeerId): void {
    if (this.#offering.has(peer) || !this.#transport.isConnected(peer)) return;
    this.#offering.add(peer);
    const { identity, table, layouts, newest } = this.#topology;
    const [older] = layouts;
    const held = new Set(
      older === newest || older === undefined ? [] : partitionsOwned(older, peer),
    );
    const owned = older === newest ? [] : partitionsOwned(newest, peer);
    const body = encodeOffer({
      identity: { ...identity, nodeId: Buffer.from(peer, 'hex') },
      ring: { ...table, pending: owned.filter((partition) => !held.has(partition)) },
    });
    const member = this.#addresses.of(peer)?.name ?? peer;
    this.#transport.call(peer, membershipKinds.offer, body, offerTimeoutMs).listen(
      () => {
        this.#offering.delete(peer);
        this.#behind.delete(peer);
        this.#system.log.notice('a member has taken the ring', { member });
      },
      (error) => {
        this.#offering.delete(peer);
        if (!(error instanceof PeerError) || error.code !== 'refused') return;
        const reason = error.message;
        this.#complain(peer, 'a member refuses the ring', { member, reason });
      },
    );
  }

  #hearStranger(
    id: PeerId,
    { facts: { name }, ring, foundAt }: Introduction,
    address: PeerAddress | undefined,
  ): void {
    const where = address && nameOfAddress(address);
    const member = this.#addresses.memberAt(address);
    const isForeign = ring !== undefined && !ring.tag.equals(this.#tag);
    if (isForeign && foundAt !== '' && this.#isAlone) {
      this.#tell((events) => events.lostDisk(foundAt));
    } else if (isForeign) {
      if (this.#options.isJoining()) return;
      const wasMeantToJoin = this.#topology.isAlone && this.#isSeed(where);
      this.#complain(id, wasMeantToJoin ? staysAlone : foreign, { id, name, where });
    } else if (this.#topology.isRemoved(id)) {
      this.#complain(id, 'a node that was given up has come back: it is refused', { id, name });
    } else if (ring === undefined && member !== undefined) {
      this.#complain(id, 'a member came back empty, as another node: it lost its data', {
        member: member.name,
        id,
        where,
      });
    }
  }

  /** Whether this node is a founder that never had a second member. */
  get #isAlone(): boolean {
    const { newest } = this.#topology;
    return newest.version === 1 && newest.members.length === 1;
  }

  #tell(tell: (events: KeeperEvents) => void): void {
    if (this.#events === undefined) this.#untold.push(tell);
    else tell(this.#events);
  }

  #complain(peer: PeerId, message: string, fields: object): void {
    const text = message + JSON.stringify(fields);
    if (this.#complaints.get(peer) === text) return;
    if (this.#complaints.size >= complaintsMax) this.#complaints.clear();
    this.#complaints.set(peer, text);
    this.#system.log.warning(message, fields);
  }

  /** A founder that was alone learns its own host from the first node that reaches it. */
  #noteOwnHost(host: string): void {
    const self = this.#addresses.of(this.#topology.selfId);
    if (self?.host !== hostOfAlone || host === '' || this.#options.facts().host !== '') return;
    this.#addresses.hear(self.id, { ...self, host });
  }

  #warnOfLayoutFacts(facts: MemberFacts): void {
    const known = this.#addresses.of(this.#topology.selfId);
    for (const name of ['zone', 'weight'] as const) {
      if (known === undefined || known[name] === facts[name]) continue;
      this.#system.log.warning(`${name} belongs to the layout and is not changed by a restart`, {
        ring: known[name],
        configured: facts[name],
      });
    }
  }
}

const complaintsMax = 1000;
const foreign = 'a node of another ring is where a peer should be';
const staysAlone =
  'a seed is in another ring, and this node stays in its own: DYN.RING JOIN moves an empty one';
/** The host of a founder until another node reaches it. */
export const hostOfAlone = '127.0.0.1';
