/**
 * The membership phase of a node that has a ring. It keeps dialling all other members and receives
 * join requests. It also offers the ring to any member that lacks it: one that the ring's creator
 * has not reached yet, one that was just admitted, or one whose disk predates this node's
 * membership. Every member does this, so no single node is essential.
 *
 * Members announce their addresses whenever a link comes up, and a member that has moved is dialled
 * at its new address. Zone and weight are fixed by the layout.
 *
 * Two rings never merge. If a node from another ring is found at a member's address, it is told so.
 * If that node's ring has never had a second member, it concludes that it has lost its disk.
 */

import { emptyBytes } from '../../base/bytes.ts';
import { RedisError } from '../../base/errors.ts';
import { andThen, type Deferred, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { partitionsOwned } from '../../model/ring/preference-list.ts';
import type { Member } from '../gossip/member.ts';
import type { MemberInfo } from '../gossip/member-info.ts';
import { peerKinds } from '../transport/peer-messages.ts';
import {
  type PeerAddress,
  PeerError,
  type PeerId,
  type Transport,
} from '../transport/transport.ts';
import type { MemberAddresses } from './addresses.ts';
import { encodeRingOffer, type Introduction, type JoinRequest, ringTagOf } from './introduction.ts';
import type { MembershipPhase } from './introductions.ts';
import type { RingMembership } from './ring-rows.ts';
import { addressKey } from './seeds.ts';
import type { Topology } from './topology.ts';

export interface MemberConnectorOptions {
  info(): MemberInfo;
  introduce(peer: PeerId): Deferred<unknown>;
  /** True if this node is abandoning its ring to join another. */
  isJoining(): boolean;
}

/** Callbacks for join requests and for problems with this node's own membership. */
export interface MemberConnectorEvents {
  handleJoin(request: JoinRequest, from: PeerId, fromHost: string): MaybePromise<Buffer>;
  /** Called when this node learns that it was removed from the ring. */
  onRemoved(): void;
  /**
   * Called when this node created a single-node ring at the address where another ring expects its
   * member `name`.
   */
  onDiskLost(name: string): void;
  /** Called when this node's disk turns out to predate the other members joining its ring. */
  onDiskRollback(): void;
}

/** Allows time for the receiver to persist the ring before it replies. */
const offerTimeoutMs = 5000;

export class MemberConnector implements MembershipPhase {
  readonly #system: System;
  readonly #transport: Transport;
  readonly #topology: Topology;
  readonly #addresses: MemberAddresses;
  readonly #options: MemberConnectorOptions;
  readonly #tag: Buffer;
  #seeds: readonly PeerAddress[] = [];
  #events: MemberConnectorEvents | undefined;
  /** Events queued until `serve` is called. */
  readonly #queuedEvents: ((events: MemberConnectorEvents) => void)[] = [];
  /** Members that reported having no ring, or a layout that does not include this node. */
  readonly #behind = new Set<PeerId>();
  readonly #outdated = new Set<PeerId>();
  readonly #offering = new Set<PeerId>();
  /** The address being dialled for each member. */
  readonly #dialled = new Map<PeerId, PeerAddress>();
  /** The last warning logged about each peer, used to suppress repeats. */
  readonly #lastWarnings = new Map<PeerId, string>();

  constructor(
    deps: { readonly system: System; readonly transport: Transport },
    topology: Topology,
    addresses: MemberAddresses,
    options: MemberConnectorOptions,
  ) {
    this.#system = deps.system;
    this.#transport = deps.transport;
    this.#topology = topology;
    this.#addresses = addresses;
    this.#options = options;
    this.#tag = ringTagOf(topology.identity.ringKey, this.#system.hashes);
  }

  /** Starts dialling the members. Call it once the transport is listening. */
  start(): void {
    const info = this.#options.info();
    this.#warnIfPlacementDiffers(info);
    this.#addresses.update(this.#topology.selfId, info);
    this.#dialAll();
    this.#topology.onChange(() => this.#dialAll());
  }

  /** Sets the seed addresses, which are always dialled in addition to the members' addresses. */
  setSeeds(seeds: readonly PeerAddress[]): void {
    const before = this.#seeds;
    this.#seeds = seeds;
    for (const address of seeds) this.#transport.dial(address);
    for (const address of before) this.#stopDialling(address);
  }

  /**
   * Registers the callbacks and delivers queued events. Join requests are rejected until this is
   * called.
   */
  serve(events: MemberConnectorEvents): void {
    this.#events = events;
    for (const emit of this.#queuedEvents.splice(0)) emit(events);
  }

  /** Offers the ring again to members that do not have it yet. */
  refresh(): void {
    for (const peer of this.#behind) {
      if (this.#transport.isConnected(peer)) this.#options.introduce(peer).listen(noop, noop);
    }
  }

  introduction(to: PeerId, address?: PeerAddress): Introduction {
    const topology = this.#topology;
    const listsYou = topology.isActive(to);
    const ring = { tag: this.#tag, listsYou, removedYou: topology.isRemoved(to) };
    const expectedMember = listsYou ? '' : (this.#addresses.memberAt(address)?.name ?? '');
    const yourHost = address?.host ?? '';
    return { info: this.#options.info(), bootstrap: false, ring, expectedMember, yourHost };
  }

  onIntroduction(peer: PeerId, introduction: Introduction, address: PeerAddress | undefined): void {
    const { info, ring } = introduction;
    this.#learnOwnHost(introduction.yourHost);
    if (ring?.tag.equals(this.#tag) === true && ring.removedYou)
      this.#emit((events) => events.onRemoved());
    if (!this.#topology.isActive(peer)) {
      this.#handleNonMember(peer, introduction, address);
      return;
    }
    this.#behind.delete(peer);
    if (ring !== undefined && !ring.tag.equals(this.#tag)) {
      this.#warnOnce(peer, 'a member belongs to another ring', { name: info.name });
      return;
    }
    if (ring?.listsYou !== true) {
      this.#behind.add(peer);
      this.#offerRing(peer);
    }
    this.#addresses.update(peer, { ...info, host: info.host || (address?.host ?? '') });
  }

  /** True if the latest handshake with this member showed that its release is too old. */
  isOutdated(member: PeerId): boolean {
    return this.#outdated.has(member);
  }

  onOutdated(peer: PeerId): void {
    if (this.#topology.isKnown(peer)) this.#outdated.add(peer);
  }

  onConnected(peer: PeerId): void {
    this.#outdated.delete(peer);
  }

  onDisconnected(): void {}

  onOwnAddress(): void {}

  /**
   * Handles an offer of this node's own ring, usually a retry after a lost reply. Nobody can join a
   * single-node ring without that node's vote, so if the offer contains members that this node has
   * never seen, it is running on an old copy of its disk.
   */
  handleOffer(_from: PeerId, { identity, ring }: RingMembership): MaybePromise<Buffer> {
    if (!ringTagOf(identity.ringKey, this.#system.hashes).equals(this.#tag)) {
      throw new RedisError('ERR this node belongs to another ring');
    }
    if (!this.#hasNeverHadPeers || ring.layouts.every(({ version }) => version === 1))
      return emptyBytes;
    this.#emit((events) => events.onDiskRollback());
    return andThen(this.#topology.adoptFromPeer(ring), () => emptyBytes);
  }

  handleJoin(request: JoinRequest, from: PeerId, fromHost: string): MaybePromise<Buffer> {
    if (this.#events === undefined) throw new RedisError('BUSY this node is still starting');
    // Two nodes that admitted each other would both wait for a ring forever.
    if (this.#options.isJoining()) throw new RedisError('BUSY this node is joining a ring itself');
    return this.#events.handleJoin(request, from, fromHost);
  }

  #dialAll(): void {
    const { members, selfId } = this.#topology;
    for (const member of members) {
      const { id, host, peerPort } = member;
      if (id === selfId || !this.#topology.isKnown(id)) continue;
      const known = this.#dialled.get(id);
      const current = { host, port: peerPort };
      if (known !== undefined && addressKey(known) === addressKey(current)) continue;
      this.#dialled.set(id, current);
      this.#transport.dial(current);
      if (known !== undefined) this.#onMoved(member, known);
    }
    for (const [id, address] of this.#dialled) {
      if (this.#topology.isKnown(id)) continue;
      this.#dialled.delete(id);
      this.#stopDialling(address);
    }
  }

  #onMoved({ name, host, peerPort }: Member, before: PeerAddress): void {
    this.#system.log.notice('a member has changed its address', { member: name, host, peerPort });
    this.#stopDialling(before);
  }

  #stopDialling(address: PeerAddress): void {
    const where = addressKey(address);
    const isNeeded =
      this.#isSeed(where) ||
      [...this.#dialled.values()].some((other) => addressKey(other) === where);
    if (!isNeeded) this.#transport.stopDialling(address);
  }

  #isSeed(where: string | undefined): boolean {
    return this.#seeds.some((seed) => addressKey(seed) === where);
  }

  #offerRing(peer: PeerId): void {
    if (this.#offering.has(peer) || !this.#transport.isConnected(peer)) return;
    this.#offering.add(peer);
    const { identity, table, layouts, newest } = this.#topology;
    const [older] = layouts;
    const held = new Set(
      older === newest || older === undefined ? [] : partitionsOwned(older, peer),
    );
    const owned = older === newest ? [] : partitionsOwned(newest, peer);
    const body = encodeRingOffer({
      identity: { ...identity, nodeId: Buffer.from(peer, 'hex') },
      ring: { ...table, pending: owned.filter((partition) => !held.has(partition)) },
    });
    const member = this.#addresses.of(peer)?.name ?? peer;
    this.#transport.call(peer, peerKinds.offerRing, body, offerTimeoutMs).listen(
      () => {
        this.#offering.delete(peer);
        this.#behind.delete(peer);
        this.#system.log.notice('a member accepted the ring offer', { member });
      },
      (error) => {
        this.#offering.delete(peer);
        if (!(error instanceof PeerError) || error.code !== 'refused') return;
        const reason = error.message;
        this.#warnOnce(peer, 'a member rejected the ring offer', { member, reason });
      },
    );
  }

  #handleNonMember(
    id: PeerId,
    { info: { name }, ring, expectedMember }: Introduction,
    address: PeerAddress | undefined,
  ): void {
    const where = address && addressKey(address);
    const member = this.#addresses.memberAt(address);
    const isForeign = ring !== undefined && !ring.tag.equals(this.#tag);
    if (isForeign && expectedMember !== '' && this.#hasNeverHadPeers) {
      this.#emit((events) => events.onDiskLost(expectedMember));
    } else if (isForeign) {
      if (this.#options.isJoining()) return;
      const wasMeantToJoin = this.#topology.isSingleNode && this.#isSeed(where);
      this.#warnOnce(id, wasMeantToJoin ? foreignSeedWarning : foreignNodeWarning, {
        id,
        name,
        where,
      });
    } else if (this.#topology.isRemoved(id)) {
      this.#warnOnce(id, 'rejected a node that was removed from the ring', { id, name });
    } else if (ring === undefined && member !== undefined) {
      this.#warnOnce(id, 'a member came back empty with a new node ID: it has lost its data', {
        member: member.name,
        id,
        where,
      });
    }
  }

  /** True if this node created its ring and no other node has ever joined. */
  get #hasNeverHadPeers(): boolean {
    const { newest } = this.#topology;
    return newest.version === 1 && newest.members.length === 1;
  }

  #emit(emit: (events: MemberConnectorEvents) => void): void {
    if (this.#events === undefined) this.#queuedEvents.push(emit);
    else emit(this.#events);
  }

  #warnOnce(peer: PeerId, message: string, fields: object): void {
    const text = message + JSON.stringify(fields);
    if (this.#lastWarnings.get(peer) === text) return;
    if (this.#lastWarnings.size >= maxWarnings) this.#lastWarnings.clear();
    this.#lastWarnings.set(peer, text);
    this.#system.log.warning(message, fields);
  }

  /**
   * The creator of a single-node ring learns its own host from the first peer that connects to it.
   */
  #learnOwnHost(host: string): void {
    const self = this.#addresses.of(this.#topology.selfId);
    if (self?.host !== singleNodeHost || host === '' || this.#options.info().host !== '') return;
    this.#addresses.update(self.id, { ...self, host });
  }

  #warnIfPlacementDiffers(info: MemberInfo): void {
    const known = this.#addresses.of(this.#topology.selfId);
    for (const name of ['zone', 'weight'] as const) {
      if (known === undefined || known[name] === info[name]) continue;
      this.#system.log.warning(
        `${name} is part of the ring layout and is not changed by a restart`,
        {
          ring: known[name],
          configured: info[name],
        },
      );
    }
  }
}

const maxWarnings = 1000;
const foreignNodeWarning = 'found a node of another ring at a peer address';
const foreignSeedWarning =
  'a seed belongs to another ring, so this node stays in its own; use DYN.RING JOIN to ' +
  'move an empty node';
/** The host recorded for the creator of a single-node ring until a peer connects to it. */
export const singleNodeHost = '127.0.0.1';
