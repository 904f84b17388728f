/**
 * The ring as a coordinator sees it now: the owners of a key, their fallbacks, and which members
 * answer. Each member has a number that is never reused, so that running operations outlive a
 * change of the layout.
 */
import { RedisError } from '../../base/errors.ts';
import { Deferred } from '../../base/later.ts';
import type { Layout } from '../../model/ring/layout.ts';
import { type ActiveLayouts, PreferenceLists } from '../../model/ring/preference-list.ts';
import { partitionOf } from '../../model/ring/slots.ts';
import type { Member, Verdict } from '../gossip/member.ts';
import { noFacts } from '../gossip/member-facts.ts';
import type { Topology } from '../membership/topology.ts';
import { type Abilities, type Capability, includes, ownAbilities } from './capabilities.ts';

/** What routing needs from `cluster/membership/peer-health.ts`. */
interface Health {
  verdict(member: number): Verdict;
  /** Smoothed round trip. */
  latencyMs(member: number): number;
}

/** The state of a member, as shown to operators. */
export type MemberState = 'up' | 'suspect' | 'down' | 'joining' | 'leaving';

export interface RingViewPorts {
  readonly health: Health;
  /** Whether this node's own disk takes writes. */
  takesWrites(): boolean;
  /** The state that the members agree on by gossip. */
  gossiped(id: string): Verdict;
  /** The capabilities that a member has announced. */
  abilities(member: number): Abilities;
  /** Whether a member, or this node, coordinates writes. */
  acts(member: number): boolean;
}

export class RingView {
  readonly self: number;
  readonly #topology: Topology;
  readonly #ports: RingViewPorts;
  readonly #members: Member[] = [];
  readonly #idBytes: Buffer[] = [];
  readonly #numbers = new Map<string, number>();
  readonly #listeners: (() => void)[] = [];
  #lists: PreferenceLists;
  /** The layouts from which the lists were made. */
  #shown: Partial<ActiveLayouts> = {};
  #active: readonly number[] = [];
  #lasting: readonly number[] = [];
  #next: Deferred<void> | undefined;
  /** Grows with each change that `onChange` tells of. */
  changes = 0;
  #version = 0;
  #oldest = 0;

  constructor(topology: Topology, ports: RingViewPorts) {
    this.#topology = topology;
    this.#ports = ports;
    this.self = this.#numbered(topology.selfId);
    this.#lists = this.#makeLists();
    this.#look();
    topology.onChange(() => {
      this.#look();
      this.changed();
    });
  }

  /** The members by number, including those that have left. */
  get members(): readonly Member[] {
    return this.#members;
  }

  /** Members of the active layouts. */
  get active(): readonly number[] {
    return this.#active;
  }

  /** The active members without this node. */
  get others(): readonly number[] {
    return this.#active.filter((member) => member !== this.self);
  }

  /** The active members that were not removed: those are never heard of again. */
  get lasting(): readonly number[] {
    return this.#lasting;
  }

  /** The active layouts, oldest first; more than one during a change. */
  get layouts(): readonly Layout[] {
    return this.#topology.layouts;
  }

  get reading(): Layout {
    return this.#topology.reading;
  }

  /** The version of the newest layout, which messages with data carry. */
  get version(): number {
    return this.#version;
  }

  /** The version of the oldest active layout, which determines the coordinators. */
  get oldest(): number {
    return this.#oldest;
  }

  get n(): number {
    return this.reading.n;
  }

  partitionOf(slot: number): number {
    return partitionOf(slot, this.#topology.identity.partitions);
  }

  /** The owners in preference order, in the layout that is read from. */
  ownersOf(slot: number): readonly number[] {
    return this.#lists.owners(this.partitionOf(slot));
  }

  /** The owners in the oldest active layout. */
  coordinatorsOf(slot: number): readonly number[] {
    return this.#lists.coordinators(this.partitionOf(slot));
  }

  /**
   * The owners in each active layout; a single set if all are equal. W of each set must hold a
   * write.
   */
  ownerSets(slot: number): readonly (readonly number[])[] {
    return this.#lists.sets(this.partitionOf(slot));
  }

  /** All other members, in the order in which they are fallbacks. */
  fallbacksOf(slot: number): readonly number[] {
    return this.#lists.fallbacks(this.partitionOf(slot));
  }

  /** The members that may keep a hint for this owner, in order; this node may be among them. */
  standInsOf(slot: number, owner: number): readonly number[] {
    return this.#lists.standIns(this.partitionOf(slot), owner);
  }

  /** Whether this node owns it in any active layout. */
  isOwner(slot: number): boolean {
    for (const set of this.ownerSets(slot)) if (set.includes(this.self)) return true;
    return false;
  }

  /** Whether this node owns it in that layout, which is active. */
  owns(version: number, slot: number): boolean {
    const { layouts, selfId } = this.#topology;
    const layout = layouts.find((one) => one.version === version);
    if (layout === undefined) return false;
    const { n, members, owners } = layout;
    const at = this.partitionOf(slot) * n;
    for (let place = 0; place < n; place += 1) {
      if (members[owners[at + place] ?? -1] === selfId) return true;
    }
    return false;
  }

  /** Whether a new member, not known to be dead, has not come up yet. */
  get awaitsNewcomers(): boolean {
    return this.#topology.newcomers.some((id) => {
      const member = this.#numbered(id);
      return this.isDown(member) && this.stateOf(member) !== 'down';
    });
  }

  /** Whether two members may see different first owners, because a layout was just retired. */
  get isDisputed(): boolean {
    return this.isDisputedFor(this.#oldest);
  }

  /** The same for what has come to its coordinator by the layout of this version. */
  isDisputedFor(version: number): boolean {
    return this.#topology.isDisputed((id) => !this.isDown(this.#numbered(id)), version);
  }

  verdict(member: number): Verdict {
    return member === this.self ? 'up' : this.#ports.health.verdict(member);
  }

  isDown(member: number): boolean {
    return this.verdict(member) === 'down';
  }

  /** Whether the member accepts writes; for this node it depends on the disk. */
  takesWrites(member: number): boolean {
    return member === this.self ? this.#ports.takesWrites() : !this.isDown(member);
  }

  /** Whether the member coordinates writes, apart from whether it is there (`succession.ts`). */
  acts(member: number): boolean {
    return this.#ports.acts(member);
  }

  /** The member that coordinates the writes of a slot; undefined: none acts at this moment. */
  coordinatorOf(slot: number): number | undefined {
    for (const member of this.coordinatorsOf(slot)) {
      if (this.takesWrites(member) && this.#ports.acts(member)) return member;
    }
    return undefined;
  }

  /** How many of these members accept writes. */
  countTaking(members: readonly number[]): number {
    let count = 0;
    for (const member of members) if (this.takesWrites(member)) count += 1;
    return count;
  }

  /** Whether the member is so slow that it is worth asking another one. */
  isOverdue(member: number, waitedMs: number): boolean {
    if (member === this.self) return waitedMs > overdueFactor * latencyUsualMs;
    if (this.verdict(member) !== 'up') return true;
    return waitedMs > overdueFactor * this.#ports.health.latencyMs(member);
  }

  /**
   * The next member to ask for a read: this node, then the fastest, silent ones last. Never one
   * that is down or was asked already.
   */
  nearest(members: readonly number[], asked: readonly number[]): number | undefined {
    let nearest: number | undefined;
    let least = Number.POSITIVE_INFINITY;
    for (const member of members) {
      if (this.isDown(member) || asked.includes(member)) continue;
      const distance = this.#distance(member);
      if (distance >= least) continue;
      nearest = member;
      least = distance;
    }
    return nearest;
  }

  /** How many of these members are not down. */
  countUp(members: readonly number[]): number {
    let count = 0;
    for (const member of members) if (!this.isDown(member)) count += 1;
    return count;
  }

  /**
   * The state for operators: `down` by gossip; else `joining` or `leaving`; else the state by
   * gossip.
   */
  stateOf(member: number): MemberState {
    const id = this.idOf(member);
    const { reading, newest } = this.#topology;
    const gossiped = member === this.self ? 'up' : this.#ports.gossiped(id);
    if (gossiped === 'down') return gossiped;
    if (!newest.members.includes(id)) return 'leaving';
    if (!reading.members.includes(id)) return 'joining';
    return gossiped;
  }

  can(member: number, capability: Capability): boolean {
    return includes(this.#abilitiesOf(member), capability);
  }

  /** Whether every member can do this; see `capabilities.ts`. */
  allCan(capability: Capability): boolean {
    for (const member of this.#lasting) if (!this.can(member, capability)) return false;
    return true;
  }

  /**
   * Throws what a client is told while some members cannot; `what` is the command it sent, `code`
   * what the error begins with.
   */
  requireAll(capability: Capability, what: string, code = 'ERR'): void {
    if (this.allCan(capability)) return;
    const behind = this.#lasting.filter((member) => !this.can(member, capability));
    const names = behind.map((member) => this.nameOf(member)).join(', ');
    const verb = behind.length === 1 ? 'does' : 'do';
    throw new RedisError(
      `${code} ${what} has to wait until all members run this version; ${names} ${verb} not`,
    );
  }

  /** The number of members that lack a capability of this node. */
  get outdated(): number {
    const isOutdated = (member: number): boolean =>
      (ownAbilities & ~this.#abilitiesOf(member)) !== 0;
    return this.#lasting.filter(isOutdated).length;
  }

  #abilitiesOf(member: number): Abilities {
    return member === this.self ? ownAbilities : this.#ports.abilities(member);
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

  /** Settles with the next change. */
  nextChange(): Deferred<void> {
    this.#next ??= new Deferred();
    return this.#next;
  }

  changed(): void {
    this.changes += 1;
    const next = this.#next;
    this.#next = undefined;
    next?.settle();
    for (const tell of this.#listeners) tell();
  }

  #look(): void {
    const topology = this.#topology;
    for (const member of topology.members) this.#members[this.#numbered(member.id)] = member;
    this.#version = topology.newest.version;
    this.#oldest = topology.oldest.version;
    if (this.#shown.layouts === topology.layouts && this.#shown.reading === topology.reading)
      return;
    this.#shown = { layouts: topology.layouts, reading: topology.reading };
    const ids = new Set(topology.layouts.flatMap(({ members }) => members));
    this.#active = [...ids].map((id) => this.#numbered(id));
    this.#lasting = this.#active.filter((member) => topology.isActive(this.idOf(member)));
    this.#lists = this.#makeLists();
  }

  #makeLists(): PreferenceLists {
    return new PreferenceLists(this.#topology, (id) => this.#numbered(id));
  }

  /** The number of a member; a new one gets the next. */
  #numbered(id: string): number {
    const known = this.#numbers.get(id);
    if (known !== undefined) return known;
    const number = this.#members.length;
    this.#numbers.set(id, number);
    this.#members.push({ ...noFacts, id });
    this.#idBytes.push(Buffer.from(id, 'hex'));
    return number;
  }

  #distance(member: number): number {
    if (member === this.self) return -1;
    const silentMs = this.verdict(member) === 'up' ? 0 : 1e9;
    return silentMs + this.#ports.health.latencyMs(member);
  }
}

/** A member is overdue after so many smoothed round trips. */
const overdueFactor = 10;
/** The assumed time of this node's own answer, which may need the disk. */
const latencyUsualMs = 20;

const noId: Buffer = Buffer.alloc(20);
