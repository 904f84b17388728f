/**
 * The active layouts of this node, and the steps from one to the next (rule: layout change).
 *
 *   at rest      one layout, written to and read from
 *   adopted      [v, v+1]: writes go to the owners of both; reads still to those of v. A new owner
 *                fills the partitions it did not own before.
 *   complete     every member of v+1 has filled what it must: reads go to v+1
 *   retired      every member of either reads from v+1: v is forgotten, at rest again
 *
 * A member that dies in between holds up the next step until it is back, or until a further change
 * gives it up: [v, v+1, v+2], where v+1 may never be read from.
 *
 * Members tell each other their progress in every ping (`Trackers`), so each takes these steps by
 * itself, in a safe order: no member reads from a layout before all owners are filled, and none
 * forgets a layout while another one reads from it. Removed members are not waited for.
 *
 * Invariant: an adopted layout is on the disk before anything depends on it.
 */
import { after, type Deferred, type Later, nothing } from '../../base/later.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { Layout } from '../../model/ring/layout.ts';
import { partitionsOwned } from '../../model/ring/preference-list.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Member } from '../gossip/member.ts';
import type { PeerId } from '../transport/transport.ts';
import type { Identity } from './identity.ts';
import { type RingMembership, rememberMembers, rememberRing } from './ring-rows.ts';
import { newestOf, type RingTable } from './ring-table.ts';

/** The progress of a node, as versions of layouts; each only grows. */
export interface Trackers {
  /** The newest layout that it writes to. */
  readonly adopted: number;
  /** The newest layout for which it holds everything that it owns. */
  readonly complete: number;
  readonly reading: number;
  /** The oldest layout that it writes to. */
  readonly oldest: number;
}

const unknown: Trackers = { adopted: 0, complete: 0, reading: 0, oldest: 0 };

export class Topology {
  #identity: Identity;
  readonly selfId: PeerId;
  readonly #store: Store;
  readonly #system: System;
  readonly #peers = new Map<PeerId, Trackers>();
  /** Of the processes that have said these. */
  readonly #nonces = new Map<PeerId, number>();
  readonly #listeners: (() => void)[] = [];
  /** The table in force. */
  #table: RingTable;
  /** The table being stored. It contains changes that come into force once they are on the disk. */
  #ahead: RingTable;
  /** The newest layout for which this node held everything before the current one was adopted. */
  #completeBefore: number;
  /** This process has seen a layout retire, and not yet that all members have retired it. */
  #hasRetired = false;
  #isEmptied = false;
  #adopting: Deferred<void> | undefined;
  #known: { readonly members?: readonly Member[]; readonly ids: ReadonlySet<PeerId> } = {
    ids: new Set(),
  };

  constructor(store: Store, system: System, { identity, ring }: RingMembership) {
    this.#store = store;
    this.#system = system;
    this.#identity = identity;
    this.selfId = identity.nodeId.toString('hex');
    this.#table = ring;
    this.#ahead = ring;
    this.#completeBefore = Math.min(this.oldest.version, this.newest.version - 1);
  }

  /** The ids of all members, those that are leaving included. */
  get #ids(): ReadonlySet<PeerId> {
    const { members } = this.#table;
    if (this.#known.members !== members) {
      this.#known = { members, ids: new Set(members.map(({ id }) => id)) };
    }
    return this.#known.ids;
  }

  get table(): RingTable {
    return this.#table;
  }

  /** The active layouts, oldest first; more than one during a change. */
  get layouts(): readonly Layout[] {
    return this.#table.layouts;
  }

  get newest(): Layout {
    return newestOf(this.#table);
  }

  get oldest(): Layout {
    return this.layouts[0] ?? this.newest;
  }

  get reading(): Layout {
    return this.layouts.find(({ version }) => version === this.#table.reading) ?? this.newest;
  }

  get isChanging(): boolean {
    return this.layouts.length > 1;
  }

  /** The members that the newest layout has added. */
  get newcomers(): readonly PeerId[] {
    const { newest, oldest } = this;
    return newest.members.filter((id) => !oldest.members.includes(id));
  }

  /** Partitions of the newest layout that this node has yet to fill. */
  get pending(): readonly number[] {
    return this.#table.pending;
  }

  get members(): readonly Member[] {
    return this.#table.members;
  }

  /** Whether this node is the only member of the ring. */
  get isAlone(): boolean {
    return !this.isChanging && this.newest.members.length === 1 && this.isActive(this.selfId);
  }

  /** Whether, besides, every node that was leaving has left: no other node holds anything. */
  get isSole(): boolean {
    return this.isAlone && this.members.every(({ id }) => id === this.selfId || !this.isKnown(id));
  }

  /** Whether the node is a member of an active layout and was not removed. */
  isActive(id: PeerId): boolean {
    return this.layouts.some(({ members }) => members.includes(id)) && !this.isRemoved(id);
  }

  /** Whether the node is a member, is leaving, or has left recently. */
  isKnown(id: PeerId): boolean {
    return this.#ids.has(id) && !this.isRemoved(id);
  }

  isRemoved(id: PeerId): boolean {
    return this.newest.removed.includes(id);
  }

  get trackers(): Trackers {
    const { pending, reading } = this.#table;
    const adopted = this.newest.version;
    const complete = pending.length === 0 ? adopted : this.#completeBefore;
    return { adopted, complete, reading, oldest: this.oldest.version };
  }

  trackersOf(peer: PeerId): Trackers {
    return peer === this.selfId ? this.trackers : (this.#peers.get(peer) ?? unknown);
  }

  /** Calls the listener when layouts, members or the progress of a member change. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** Whether a member that is up may still write by a layout before this one. */
  isDisputed(isThere: (id: PeerId) => boolean, version = this.oldest.version): boolean {
    if (!this.#hasRetired) return false;
    // One that left with an earlier change may not have heard of the last.
    return [...this.#ids].some(
      (id) => id !== this.selfId && isThere(id) && this.trackersOf(id).oldest < version,
    );
  }

  /**
   * Notes the progress of a peer. `nonce`: of its process, which never goes back to a layout. Its
   * pings and its answers to pings take different links, so an earlier word may arrive later.
   */
  heard(peer: PeerId, trackers: Trackers, nonce = 0): void {
    const known = this.trackersOf(peer);
    const isEarlier = trackers.reading < known.reading || trackers.oldest < known.oldest;
    if (isEarlier && this.#nonces.get(peer) === nonce) return;
    this.#nonces.set(peer, nonce);
    if (isSameProgress(known, trackers)) return;
    this.#peers.set(peer, trackers);
    this.#advance();
    this.#tell();
  }

  /**
   * Adopts a layout; writes go to it once this settles. An active or older one counts as adopted
   * already. A node that has missed layouts may skip some. `isOnly`: the others have retired all
   * before it, whose owners may be gone.
   */
  adopt(layout: Layout, members: readonly Member[], isOnly = false): Later<void> {
    if (layout.version <= this.newest.version) return undefined;
    if (this.#adopting !== undefined) {
      return this.#adopting.then(() => this.adopt(layout, members, isOnly));
    }
    const isNext = !isOnly && layout.version === this.newest.version + 1;
    // With fewer owners, all that hold a write may be gone: those that stay fill themselves too.
    const held = new Set(isNext && layout.n >= this.newest.n ? this.#held() : []);
    const pending = partitionsOwned(layout, this.selfId).filter((one) => !held.has(one));
    const isBefore = ({ version }: Layout): boolean => version < layout.version;
    const adopting = this.#saveFirst(
      (table) => ({
        // If the disk failed an earlier attempt, the layout is in the table already.
        layouts: isNext ? [...table.layouts.filter(isBefore), layout] : [layout],
        reading: isNext ? table.reading : layout.version,
        pending,
        // Members may have changed their facts since the proposal was made, so the known ones win.
        members: joined(members, table.members),
      }),
      ({ complete }) => {
        this.#completeBefore = complete;
      },
    ).then(() => {
      const { version } = layout;
      const facts = { version, members: layout.members.length, pending: pending.length };
      this.#system.log.notice('adopted a layout of the ring', facts);
    });
    const over = (): void => {
      this.#adopting = undefined;
    };
    this.#adopting = adopting;
    adopting.listen(over, over);
    return adopting;
  }

  /**
   * Takes over the layouts of another member; settles once this node uses them. A layout that the
   * other member has retired is retired here too, because no member reads from it any more. If
   * this node does, its disk has gone back: it reads from the next one, and fills what it lacks.
   */
  take({ layouts, members }: Pick<RingTable, 'layouts' | 'members'>): Later<void> {
    const next = layouts.find(({ version }) => version > this.newest.version);
    if (next !== undefined) {
      const adopted = this.adopt(next, members, next === layouts[0]);
      return after(adopted, () => this.take({ layouts, members }));
    }
    const theirOldest = layouts[0]?.version ?? 0;
    if (theirOldest > this.oldest.version) {
      this.#retireBelow(theirOldest);
      this.#tell();
    }
    return undefined;
  }

  /**
   * This node has lost its data for the layout that is read from. Once this settles, it fills all
   * of its partitions anew.
   */
  refill(): Later<void> {
    return this.#saveFirst(
      (table) => ({ ...table, pending: partitionsOwned(this.newest, this.selfId) }),
      () => {
        this.#completeBefore = this.reading.version - 1;
        this.#isEmptied = true;
      },
    );
  }

  /** Whether this process has called `refill`. A disk that was never emptied may lack data too. */
  get isEmptied(): boolean {
    return this.#isEmptied;
  }

  /** Whether this node still lacks data for the layout that is read from. */
  get isRefilling(): boolean {
    const { pending, reading } = this.#table;
    return pending.length > 0 && this.#completeBefore < reading;
  }

  /** The partitions for which this node holds all writes. */
  #held(): readonly number[] {
    const owned = this.layouts.flatMap((layout) => partitionsOwned(layout, this.selfId));
    return owned.filter((partition) => !this.pending.includes(partition));
  }

  /** These partitions are filled, and their records are on the disk. */
  filled(partitions: readonly number[]): Later<void> {
    const { version } = this.newest;
    const isStill = (table: RingTable): boolean => table.layouts.at(-1)?.version === version;
    return this.#saveFirst((table) => {
      if (!isStill(table)) return table;
      return { ...table, pending: table.pending.filter((one) => !partitions.includes(one)) };
    }).then(() => {
      if (this.pending.length > 0) return;
      this.#system.log.notice('holds all that it owns in the layout', { version });
    });
  }

  /** Stores the table again: the disk accepts writes again and may have missed changes. */
  saveAgain(): void {
    this.#save((table) => table);
  }

  get identity(): Identity {
    return this.#identity;
  }

  /** Changes the number of databases immediately and stores it with the next batch. */
  setDatabases(databases: number): void {
    this.#identity = { ...this.#identity, databases };
    const membership = { identity: this.#identity, ring: this.#ahead };
    rememberRing(this.#store, membership, this.#system).listen(nothing, nothing);
  }

  /** Notes the current address or name of a member. */
  noteMember(member: Member): void {
    this.#save((table) => ({ ...table, members: joined(table.members, [member]) }));
    this.#tell();
  }

  /** Forgets a member that has left or was removed, once no active layout lists it. */
  forget(id: PeerId): void {
    const isListed = this.layouts.some(({ members }) => members.includes(id));
    if (isListed || id === this.selfId) return;
    if (!this.members.some((member) => member.id === id)) return;
    this.#save((table) => ({
      ...table,
      members: table.members.filter((member) => member.id !== id),
    }));
    this.#tell();
  }

  #advance(): void {
    if (!this.isChanging) {
      if (!this.isDisputed(() => true)) this.#hasRetired = false;
      return;
    }
    const isComplete = ({ version, members }: Layout): boolean =>
      members.every((id) => this.trackersOf(id).complete >= version);
    const best = this.layouts.findLast(isComplete);
    if (best !== undefined && best.version > this.reading.version) {
      const { version } = best;
      this.#save((table) => ({ ...table, reading: Math.max(table.reading, version) }));
      this.#system.log.notice('reads from the layout', { version });
    }
    const all = this.layouts.flatMap(({ members }) => members);
    const waitedFor = all.filter((id) => !this.isRemoved(id));
    const isRead = Math.min(...waitedFor.map((id) => this.trackersOf(id).reading));
    if (isRead > this.oldest.version) this.#retireBelow(isRead);
  }

  /** Retires older layouts, which no member reads from. */
  #retireBelow(version: number): void {
    const isOld = (layout: Layout): boolean => layout.version < version;
    this.#hasRetired = true;
    this.#save((table) => ({
      ...table,
      layouts: table.layouts.filter((one) => !isOld(one)),
      reading: Math.max(table.reading, version),
    }));
    this.#system.log.notice('retired the layouts before', { version });
  }

  /** Changes the table at once, also the one being stored. */
  #save(change: (table: RingTable) => RingTable): void {
    this.#table = change(this.#table);
    this.#ahead = change(this.#ahead);
    rememberMembers(this.#store, this.#ahead, this.#system).listen(nothing, nothing);
  }

  /**
   * Changes the table once the change is on the disk; then calls `inForce` with the progress until
   * now.
   */
  #saveFirst(
    change: (table: RingTable) => RingTable,
    inForce: (before: Trackers) => void = nothing,
  ): Deferred<void> {
    this.#ahead = change(this.#ahead);
    const membership = { identity: this.identity, ring: this.#ahead };
    return rememberRing(this.#store, membership, this.#system).then(() => {
      const before = this.trackers;
      this.#table = change(this.#table);
      inForce(before);
      this.#advance();
      this.#tell();
    });
  }

  #tell(): void {
    for (const tell of this.#listeners) tell();
  }
}

export function isSameProgress(a: Trackers, b: Trackers): boolean {
  return (
    a.adopted === b.adopted &&
    a.complete === b.complete &&
    a.reading === b.reading &&
    a.oldest === b.oldest
  );
}

/** Merges two lists of members; `news` wins. */
function joined(known: readonly Member[], news: readonly Member[]): readonly Member[] {
  const byId = new Map([...known, ...news].map((member) => [member.id, member]));
  return [...byId.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}
