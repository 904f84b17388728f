/**
 * The coordinator's current view of the ring: each key's owners and fallbacks, and which members
 * are reachable. Members are identified by numbers that are never reused, so in-flight operations
 * survive a layout change.
 */

import { Deferred } from '../../base/maybe-promise.ts';
import type { KeyPlacement } from '../../model/ring/key-placement.ts';
import type { Layout } from '../../model/ring/layout.ts';
import { type ActiveLayouts, PreferenceLists } from '../../model/ring/preference-list.ts';
import { partitionOf } from '../../model/ring/slots.ts';
import type { Member, PeerStatus } from '../gossip/member.ts';
import { emptyMemberInfo } from '../gossip/member-info.ts';
import type { Topology } from '../membership/topology.ts';
import {
  type Capability,
  type CapabilitySet,
  hasCapability,
  localCapabilities,
} from './capabilities.ts';

/** The part of the failure detector (`cluster/membership/peer-health.ts`) that routing uses. */
interface Health {
  status(member: number): PeerStatus;
  /** Smoothed round-trip time to the member. */
  latencyMs(member: number): number;
}

/** The state of a member, as shown to operators. */
export type MemberState = 'up' | 'suspect' | 'down' | 'joining' | 'leaving';

export interface RingViewDeps {
  readonly health: Health;
  /** True if this node's own storage accepts writes. */
  acceptsWrites(): boolean;
  /** Returns the member's state according to gossip. */
  gossipStatus(id: string): PeerStatus;
  /** The capabilities that a member has announced. */
  capabilities(member: number): CapabilitySet;
  /** True if the member, which may be this node, currently coordinates writes. */
  isCoordinating(member: number): boolean;
}

export class RingView {
  readonly self: number;
  readonly placement: KeyPlacement;
  readonly #topology: Topology;
  readonly #partitions: number;
  readonly #deps: RingViewDeps;
  readonly #members: Member[] = [];
  readonly #idBytes: Buffer[] = [];
  readonly #numbers = new Map<string, number>();
  readonly #listeners: (() => void)[] = [];
  #lists: PreferenceLists;
  /** The layouts from which the preference lists were built. */
  #listLayouts: Partial<ActiveLayouts> = {};
  /** Indexed by partition. */
  #isOwner: readonly boolean[] = [];
  #active: readonly number[] = [];
  #retained: readonly number[] = [];
  #next: Deferred<void> | undefined;
  /** Incremented on every change that is reported to `onChange` listeners. */
  changes = 0;
  #version = 0;
  #oldest = 0;

  constructor(topology: Topology, deps: RingViewDeps) {
    this.#topology = topology;
    this.#partitions = topology.identity.partitions;
    this.placement = topology.placement;
    this.#deps = deps;
    this.self = this.#assignNumber(topology.selfId);
    this.#lists = this.#makeLists();
    this.#refresh();
    topology.onChange(() => {
      this.#refresh();
      this.notifyChange();
    });
  }

  /** All members, indexed by member number, including any that have left. */
  get members(): readonly Member[] {
    return this.#members;
  }

  /** Members of the active layouts. */
  get active(): readonly number[] {
    return this.#active;
  }

  /** The active members other than this node. */
  get others(): readonly number[] {
    return this.#active.filter((member) => member !== this.self);
  }

  /** The active members, excluding removed ones, which will never respond again. */
  get retained(): readonly number[] {
    return this.#retained;
  }

  /** The active layouts, oldest first; more than one during a change. */
  get layouts(): readonly Layout[] {
    return this.#topology.layouts;
  }

  get readLayout(): Layout {
    return this.#topology.reading;
  }

  /** The newest layout version. Data messages carry it. */
  get version(): number {
    return this.#version;
  }

  /** The version of the oldest active layout, which determines the coordinators. */
  get oldest(): number {
    return this.#oldest;
  }

  get n(): number {
    return this.readLayout.n;
  }

  partitionOf(slot: number): number {
    return partitionOf(slot, this.#partitions);
  }

  /** Returns the slot's owners in the read layout, in preference order. */
  ownersOf(slot: number): readonly number[] {
    return this.#lists.owners(this.partitionOf(slot));
  }

  /** Returns the slot's candidate coordinators: its owners in the oldest active layout. */
  coordinatorsOf(slot: number): readonly number[] {
    return this.#lists.coordinators(this.partitionOf(slot));
  }

  /**
   * Returns the slot's owners in each active layout, or one set if they are identical. A write
   * needs W acknowledgements from every set.
   */
  ownerSets(slot: number): readonly (readonly number[])[] {
    return this.#lists.writeSets(this.partitionOf(slot));
  }

  /** Returns the non-owners of the slot in fallback order. */
  fallbacksOf(slot: number): readonly number[] {
    return this.#lists.fallbacks(this.partitionOf(slot));
  }

  /**
   * Returns the members that may store a hint for this owner, in order. This node may be one of
   * them.
   */
  hintHoldersOf(slot: number, owner: number): readonly number[] {
    return this.#lists.hintHolders(this.partitionOf(slot), owner);
  }

  /** True if this node owns the slot in any active layout. */
  isOwner(slot: number): boolean {
    return this.#isOwner[partitionOf(slot, this.#partitions)] === true;
  }

  /** True if the given layout version is active and this node owns the slot in it. */
  owns(version: number, slot: number): boolean {
    const { layouts, selfId } = this.#topology;
    const layout = layouts.find((candidate) => candidate.version === version);
    if (layout === undefined) return false;
    const { n, members, owners } = layout;
    const at = this.partitionOf(slot) * n;
    for (let rank = 0; rank < n; rank += 1) {
      if (members[owners[at + rank] ?? -1] === selfId) return true;
    }
    return false;
  }

  /** True if a newly joined member is not yet reachable and gossip has not marked it down. */
  get awaitsNewcomers(): boolean {
    return this.#topology.newcomers.some((id) => {
      const member = this.#assignNumber(id);
      return this.isDown(member) && this.stateOf(member) !== 'down';
    });
  }

  /** True if members may disagree about coordinators because a layout has just been retired. */
  get isDisputed(): boolean {
    return this.isDisputedFor(this.#oldest);
  }

  /** Like `isDisputed`, for a request that was routed with the given layout version. */
  isDisputedFor(version: number): boolean {
    return this.#topology.isDisputed(this.#isUp, version);
  }

  readonly #isUp = (id: string): boolean => !this.isDown(this.#assignNumber(id));

  status(member: number): PeerStatus {
    return member === this.self ? 'up' : this.#deps.health.status(member);
  }

  isDown(member: number): boolean {
    return this.status(member) === 'down';
  }

  /**
   * True if the member accepts writes: a peer if it is not down, this node if its storage is
   * writable.
   */
  acceptsWrites(member: number): boolean {
    return member === this.self ? this.#deps.acceptsWrites() : !this.isDown(member);
  }

  /**
   * True if the member has announced that it coordinates (see `leadership.ts`). Does not check
   * liveness.
   */
  isCoordinating(member: number): boolean {
    return this.#deps.isCoordinating(member);
  }

  /**
   * Returns the first owner of the slot that accepts writes and is coordinating, or undefined if
   * there is none.
   */
  coordinatorOf(slot: number): number | undefined {
    for (const member of this.coordinatorsOf(slot)) {
      if (this.acceptsWrites(member) && this.#deps.isCoordinating(member)) return member;
    }
    return undefined;
  }

  /** Counts the given members that accept writes. */
  countWritable(members: readonly number[]): number {
    let count = 0;
    for (const member of members) if (this.acceptsWrites(member)) count += 1;
    return count;
  }

  /** True if the member's reply is so late that the request should also go to another replica. */
  isOverdue(member: number, waitedMs: number): boolean {
    if (member === this.self) return waitedMs > overdueFactor * localLatencyMs;
    if (this.status(member) !== 'up') return true;
    return waitedMs > overdueFactor * this.#deps.health.latencyMs(member);
  }

  /**
   * Picks the next replica to read from: this node first, then by latency, with suspect members
   * last. Skips members that are down or already in `asked`.
   */
  nearest(members: readonly number[], asked: readonly number[]): number | undefined {
    let nearest: number | undefined;
    let minDistance = Number.POSITIVE_INFINITY;
    for (const member of members) {
      if (this.isDown(member) || asked.includes(member)) continue;
      const distance = this.#distance(member);
      if (distance >= minDistance) continue;
      nearest = member;
      minDistance = distance;
    }
    return nearest;
  }

  /** The smoothed round-trip time to the nearest peer among `members`. Infinite if all are down. */
  roundTripMs(members: readonly number[]): number {
    const peer = this.nearest(members, [this.self]);
    return peer === undefined ? Number.POSITIVE_INFINITY : this.#deps.health.latencyMs(peer);
  }

  /** Counts the given members that are not down. */
  countUp(members: readonly number[]): number {
    let count = 0;
    for (const member of members) if (!this.isDown(member)) count += 1;
    return count;
  }

  /**
   * Returns the state shown to operators. A gossiped `down` takes precedence, then `leaving` or
   * `joining`, then any other gossiped state.
   */
  stateOf(member: number): MemberState {
    const id = this.idOf(member);
    const { reading: readLayout, newest } = this.#topology;
    const gossipStatus = member === this.self ? 'up' : this.#deps.gossipStatus(id);
    if (gossipStatus === 'down') return gossipStatus;
    if (!newest.members.includes(id)) return 'leaving';
    if (!readLayout.members.includes(id)) return 'joining';
    return gossipStatus;
  }

  supports(member: number, capability: Capability): boolean {
    return hasCapability(this.#capabilitiesOf(member), capability);
  }

  /** True if every member supports the capability (see `capabilities.ts`). */
  allSupport(capability: Capability): boolean {
    for (const member of this.#retained) if (!this.supports(member, capability)) return false;
    return true;
  }

  /** False while a member runs 0.3.0, which fences only strict requests. */
  fencesByDefault(): boolean {
    return this.allSupport('version-0.4');
  }

  /** Number of members that lack at least one of this node's capabilities. */
  get outdated(): number {
    const isOutdated = (member: number): boolean =>
      (localCapabilities & ~this.#capabilitiesOf(member)) !== 0;
    return this.#retained.filter(isOutdated).length;
  }

  #capabilitiesOf(member: number): CapabilitySet {
    return member === this.self ? localCapabilities : this.#deps.capabilities(member);
  }

  idOf(member: number): string {
    return this.#members[member]?.id ?? '';
  }

  idBytesOf(member: number): Buffer {
    return this.#idBytes[member] ?? noId;
  }

  nameOf(member: number): string {
    return this.#members[member]?.name ?? '';
  }

  numberOf(id: string): number | undefined {
    return this.#numbers.get(id);
  }

  /** Calls the listener when layouts, members or a gossiped state change. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Resolves on the next change to layouts, members or gossiped states. */
  nextChange(): Deferred<void> {
    this.#next ??= new Deferred();
    return this.#next;
  }

  notifyChange(): void {
    this.changes += 1;
    const next = this.#next;
    this.#next = undefined;
    next?.resolve();
    for (const listener of this.#listeners) listener();
  }

  #refresh(): void {
    const topology = this.#topology;
    for (const member of topology.members) this.#members[this.#assignNumber(member.id)] = member;
    this.#version = topology.newest.version;
    this.#oldest = topology.oldest.version;
    if (
      this.#listLayouts.layouts === topology.layouts &&
      this.#listLayouts.reading === topology.reading
    )
      return;
    this.#listLayouts = { layouts: topology.layouts, reading: topology.reading };
    const ids = new Set(topology.layouts.flatMap(({ members }) => members));
    this.#active = [...ids].map((id) => this.#assignNumber(id));
    this.#retained = this.#active.filter((member) => topology.isActive(this.idOf(member)));
    this.#lists = this.#makeLists();
    this.#isOwner = Array.from({ length: this.#partitions }, (_, partition) =>
      this.#lists.writeSets(partition).some((owners) => owners.includes(this.self)),
    );
  }

  #makeLists(): PreferenceLists {
    return new PreferenceLists(this.#topology, (id) => this.#assignNumber(id));
  }

  /** Returns a member's number, assigning the next one if the member is new. */
  #assignNumber(id: string): number {
    const known = this.#numbers.get(id);
    if (known !== undefined) return known;
    const number = this.#members.length;
    this.#numbers.set(id, number);
    this.#members.push({ ...emptyMemberInfo, id });
    this.#idBytes.push(Buffer.from(id, 'hex'));
    return number;
  }

  #distance(member: number): number {
    if (member === this.self) return -1;
    const penaltyMs = this.status(member) === 'up' ? 0 : 1e9;
    // A member that does not coordinate is starting, stopping or slow.
    const standbyMs = this.#deps.isCoordinating(member) ? 0 : 1e6;
    return penaltyMs + standbyMs + this.#deps.health.latencyMs(member);
  }
}

/** A reply is overdue after this many smoothed round-trip times. */
const overdueFactor = 10;
/** Assumed latency of the local replica, which may have to read from disk. */
const localLatencyMs = 20;

const noId: Buffer = Buffer.alloc(20);
