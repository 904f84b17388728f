/**
 * Tracks this node's active layouts and drives the transition between them (rule: layout change).
 *
 *   stable    one layout serves both reads and writes
 *   adopted   [v, v+1]: writes go to the owners in both, reads to the owners in v;
 *             new owners bootstrap the partitions that they gained
 *   complete  every member of v+1 has finished bootstrapping, so reads move to v+1
 *   retired   every member of either layout reads from v+1, so v is dropped
 *
 * A member that dies during a change blocks the next step until it returns or a further change
 * removes it. That gives [v, v+1, v+2], where v+1 may never serve reads.
 *
 * Every ping carries the sender's `LayoutProgress`, so each member advances independently but
 * safely: none reads from a layout before all its owners have their data, and none retires a layout
 * that another still reads from. Removed members are not waited for.
 *
 * Invariant: an adopted layout is on disk before anything depends on it.
 */

import { andThen, type Deferred, type MaybePromise, noop } from '../../base/maybe-promise.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import { KeyPlacement } from '../../model/ring/key-placement.ts';
import type { Layout } from '../../model/ring/layout.ts';
import { partitionsOwned } from '../../model/ring/preference-list.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Member } from '../gossip/member.ts';
import type { PeerId } from '../transport/transport.ts';
import type { Identity } from './identity.ts';
import { type RingMembership, saveMembers, saveRing } from './ring-rows.ts';
import { newestLayoutOf, type RingTable } from './ring-table.ts';

/** A node's progress through layout changes, as monotonically increasing layout versions. */
export interface LayoutProgress {
  /** The newest layout that the node writes to. */
  readonly adopted: number;
  /** The newest layout for which the node has the data of all its partitions. */
  readonly complete: number;
  readonly reading: number;
  /** The oldest layout that the node still writes to. */
  readonly oldest: number;
}

const unknown: LayoutProgress = { adopted: 0, complete: 0, reading: 0, oldest: 0 };

export class Topology {
  #identity: Identity;
  readonly selfId: PeerId;
  readonly placement: KeyPlacement;
  /** True if this node has a `region`, so that other rings may hold its keys too. */
  readonly hasRegion: boolean;
  readonly #store: Store;
  readonly #system: System;
  readonly #peers = new Map<PeerId, LayoutProgress>();
  /** The boot nonce of the process that reported each entry in `#peers`. */
  readonly #nonces = new Map<PeerId, number>();
  readonly #listeners: (() => void)[] = [];
  /** The ring table currently in effect. */
  #table: RingTable;
  /** The table being written, including changes that take effect only once they are durable. */
  #nextTable: RingTable;
  /** The newest layout for which this node had all its data before it adopted the current one. */
  #completeBefore: number;
  /**
   * True from when this process retires a layout until all members report having retired it too.
   */
  #hasRetired = false;
  #isWiped = false;
  /** The oldest layout in which this node holds a proposal that a majority may not have applied. */
  oldestOpenLayout: () => number = () => Number.POSITIVE_INFINITY;
  #adopting: Deferred<void> | undefined;
  #known: { readonly members?: readonly Member[]; readonly ids: ReadonlySet<PeerId> } = {
    ids: new Set(),
  };

  constructor(store: Store, system: System, { identity, ring }: RingMembership, hasRegion = false) {
    this.hasRegion = hasRegion;
    this.#store = store;
    this.#system = system;
    this.#identity = identity;
    this.selfId = identity.nodeId.toString('hex');
    this.placement = new KeyPlacement(identity.colocatedPrefixes);
    this.#table = ring;
    this.#nextTable = ring;
    this.#completeBefore = Math.min(this.oldest.version, this.newest.version - 1);
  }

  /** The IDs of all members, including any that are leaving. */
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
    return newestLayoutOf(this.#table);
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

  /** The members added by the layout change in progress. */
  get newcomers(): readonly PeerId[] {
    const { newest, oldest } = this;
    return newest.members.filter((id) => !oldest.members.includes(id));
  }

  /** Partitions of the newest layout that this node still has to bootstrap. */
  get pending(): readonly number[] {
    return this.#table.pending;
  }

  get members(): readonly Member[] {
    return this.#table.members;
  }

  /** True if this node is the only member of a ring without a region. */
  get isSingleNode(): boolean {
    if (this.hasRegion) return false;
    return !this.isChanging && this.newest.members.length === 1 && this.isActive(this.selfId);
  }

  /**
   * True if this node is the only member and all leaving nodes have finished, so no other node
   * holds data.
   */
  get isOnlyDataHolder(): boolean {
    return (
      this.isSingleNode && this.members.every(({ id }) => id === this.selfId || !this.isKnown(id))
    );
  }

  /** True if the node is in an active layout and has not been removed. */
  isActive(id: PeerId): boolean {
    return this.layouts.some(({ members }) => members.includes(id)) && !this.isRemoved(id);
  }

  /** True if the node is a member, is leaving or has recently left. */
  isKnown(id: PeerId): boolean {
    return this.#ids.has(id) && !this.isRemoved(id);
  }

  isRemoved(id: PeerId): boolean {
    return this.newest.removed.includes(id);
  }

  /** Open proposals hold back a change, because only the old owners know them (rule: proposal recovery). */
  get progress(): LayoutProgress {
    const { adopted, complete, reading, oldest } = this.#ownProgress;
    const limit = this.isChanging ? Math.max(oldest, this.oldestOpenLayout()) : adopted;
    return {
      adopted,
      complete: Math.min(complete, limit),
      reading: Math.min(reading, limit),
      oldest,
    };
  }

  /** Call when `oldestOpenLayout` may have increased. */
  recheck(): void {
    const before = this.#table;
    this.#advance();
    if (this.#table !== before) this.#notify();
  }

  get #ownProgress(): LayoutProgress {
    const { pending, reading } = this.#table;
    const adopted = this.newest.version;
    const complete = pending.length === 0 ? adopted : this.#completeBefore;
    return { adopted, complete, reading, oldest: this.oldest.version };
  }

  progressOf(peer: PeerId): LayoutProgress {
    return peer === this.selfId ? this.progress : (this.#peers.get(peer) ?? unknown);
  }

  /** Calls the listener when layouts, members or the progress of a member change. */
  onChange(listener: () => void): void {
    this.#listeners.push(listener);
  }

  /** True if any live member may still be writing under a layout older than `version`. */
  isDisputed(isUp: (id: PeerId) => boolean, version = this.oldest.version): boolean {
    if (!this.#hasRetired) return false;
    // Check all known nodes: a node that left in an earlier change may not know about the latest
    // one.
    for (const id of this.#ids) {
      if (id !== this.selfId && this.progressOf(id).oldest < version && isUp(id)) return true;
    }
    return false;
  }

  /**
   * Records a peer's progress. Pings and ping replies use different links and can be reordered, so
   * a report that goes backwards is ignored unless `nonce` shows that the peer has restarted.
   */
  recordProgress(peer: PeerId, progress: LayoutProgress, nonce = 0): void {
    const known = this.progressOf(peer);
    const isEarlier = progress.reading < known.reading || progress.oldest < known.oldest;
    if (isEarlier && this.#nonces.get(peer) === nonce) return;
    this.#nonces.set(peer, nonce);
    if (isSameProgress(known, progress)) return;
    this.#peers.set(peer, progress);
    this.#advance();
    this.#notify();
  }

  /**
   * Adopts a layout, and resolves once writes go to it. Does nothing unless it is newer than all
   * active layouts. A node that has missed layouts may skip versions. `isOnly` means that peers
   * have retired all earlier layouts, whose owners may be gone.
   */
  adopt(layout: Layout, members: readonly Member[], isOnly = false): MaybePromise<void> {
    if (layout.version <= this.newest.version) return undefined;
    if (this.#adopting !== undefined) {
      return this.#adopting.then(() => this.adopt(layout, members, isOnly));
    }
    const isNext = !isOnly && layout.version === this.newest.version + 1;
    // When N shrinks, all replicas of a write may be leaving, so the remaining owners must
    // bootstrap too.
    const held = new Set(isNext && layout.n >= this.newest.n ? this.#completePartitions() : []);
    const pending = partitionsOwned(layout, this.selfId).filter((entry) => !held.has(entry));
    const isBefore = ({ version }: Layout): boolean => version < layout.version;
    const adopting = this.#saveThenApply(
      (table) => ({
        // The layout may already be in the table if an earlier attempt failed to write it.
        layouts: isNext ? [...table.layouts.filter(isBefore), layout] : [layout],
        reading: isNext ? table.reading : layout.version,
        pending,
        // Locally known member info wins, because it may have changed since the proposal was made.
        members: mergeMembers(members, table.members),
      }),
      ({ complete }) => {
        this.#completeBefore = complete;
      },
    ).then(() => {
      const { version } = layout;
      const fields = { version, members: layout.members.length, pending: pending.length };
      this.#system.log.notice('adopted a new ring layout', fields);
    });
    const cleanUp = (): void => {
      this.#adopting = undefined;
    };
    this.#adopting = adopting;
    adopting.listen(cleanUp, cleanUp);
    return adopting;
  }

  /**
   * Adopts another member's layouts, and resolves once they are in use. A layout that the member
   * has retired is retired here too, because nobody should still read from it. If this node does,
   * its disk was rolled back: it switches reads to the next layout and fetches the missing data.
   */
  adoptFromPeer({ layouts, members }: Pick<RingTable, 'layouts' | 'members'>): MaybePromise<void> {
    const next = layouts.find(({ version }) => version > this.newest.version);
    if (next !== undefined) {
      const adopted = this.adopt(next, members, next === layouts[0]);
      return andThen(adopted, () => this.adoptFromPeer({ layouts, members }));
    }
    const theirOldest = layouts[0]?.version ?? 0;
    if (theirOldest > this.oldest.version) {
      this.#retireBelow(theirOldest);
      this.#notify();
    }
    return undefined;
  }

  /**
   * Marks all of this node's partitions for rebuilding after it has lost their data. Resolves once
   * that is persisted.
   */
  startRebuild(): MaybePromise<void> {
    return this.#saveThenApply(
      (table) => ({ ...table, pending: partitionsOwned(this.newest, this.selfId) }),
      () => {
        this.#completeBefore = this.reading.version - 1;
        this.#isWiped = true;
      },
    );
  }

  /**
   * True if this process has called `startRebuild`. A disk that was never wiped may be missing data
   * too.
   */
  get isWiped(): boolean {
    return this.#isWiped;
  }

  /** True if this node is still missing data for the layout that serves reads. */
  get isRebuilding(): boolean {
    const { pending, reading } = this.#table;
    return pending.length > 0 && this.#completeBefore < reading;
  }

  /** Returns the partitions for which this node has every write. */
  #completePartitions(): readonly number[] {
    const owned = this.layouts.flatMap((layout) => partitionsOwned(layout, this.selfId));
    return owned.filter((partition) => !this.pending.includes(partition));
  }

  /**
   * Records that these partitions have been bootstrapped. Their records must already be durable.
   */
  markBootstrapped(partitions: readonly number[]): MaybePromise<void> {
    const { version } = this.newest;
    const isCurrent = (table: RingTable): boolean => table.layouts.at(-1)?.version === version;
    return this.#saveThenApply((table) => {
      if (!isCurrent(table)) return table;
      return { ...table, pending: table.pending.filter((entry) => !partitions.includes(entry)) };
    }).then(() => {
      if (this.pending.length > 0) return;
      this.#system.log.notice(
        'finished receiving the partitions that this node owns in the layout',
        { version },
      );
    });
  }

  /**
   * Rewrites the table after storage becomes writable again, because updates may have been lost.
   */
  saveAgain(): void {
    this.#save((table) => table);
  }

  get identity(): Identity {
    return this.#identity;
  }

  /** Changes the number of databases immediately and stores it with the next batch. */
  setDatabases(databases: number): void {
    this.#identity = { ...this.#identity, databases };
    const membership = { identity: this.#identity, ring: this.#nextTable };
    saveRing(this.#store, membership, this.#system).listen(noop, noop);
  }

  /** Stores a member's new address or name. */
  updateMember(member: Member): void {
    this.#save((table) => ({ ...table, members: mergeMembers(table.members, [member]) }));
    this.#notify();
  }

  /** Purges a departed or removed member, unless an active layout still lists it. */
  purgeMember(id: PeerId): void {
    const isListed = this.layouts.some(({ members }) => members.includes(id));
    if (isListed || id === this.selfId) return;
    if (!this.members.some((member) => member.id === id)) return;
    this.#save((table) => ({
      ...table,
      members: table.members.filter((member) => member.id !== id),
    }));
    this.#notify();
  }

  #advance(): void {
    if (!this.isChanging) {
      if (!this.isDisputed(() => true)) this.#hasRetired = false;
      return;
    }
    const isComplete = ({ version, members }: Layout): boolean =>
      members.every((id) => this.progressOf(id).complete >= version);
    const best = this.layouts.findLast(isComplete);
    if (best !== undefined && best.version > this.reading.version) {
      const { version } = best;
      this.#save((table) => ({ ...table, reading: Math.max(table.reading, version) }));
      this.#system.log.notice('switched reads to the new layout', { version });
    }
    const all = this.layouts.flatMap(({ members }) => members);
    const waitedFor = all.filter((id) => !this.isRemoved(id));
    const minReadVersion = Math.min(...waitedFor.map((id) => this.progressOf(id).reading));
    if (minReadVersion > this.oldest.version) this.#retireBelow(minReadVersion);
  }

  /** Retires all layouts older than `version`. No member may still be reading from them. */
  #retireBelow(version: number): void {
    const isOld = (layout: Layout): boolean => layout.version < version;
    this.#hasRetired = true;
    this.#save((table) => ({
      ...table,
      layouts: table.layouts.filter((entry) => !isOld(entry)),
      reading: Math.max(table.reading, version),
    }));
    this.#system.log.notice('retired the layouts older than this version', { version });
  }

  /** Applies a change immediately and persists it in the background. */
  #save(change: (table: RingTable) => RingTable): void {
    this.#table = change(this.#table);
    this.#nextTable = change(this.#nextTable);
    saveMembers(this.#store, this.#nextTable, this.#system).listen(noop, noop);
  }

  /**
   * Persists a change and then applies it. Calls `onApplied` with the progress from before the
   * change.
   */
  #saveThenApply(
    change: (table: RingTable) => RingTable,
    onApplied: (before: LayoutProgress) => void = noop,
  ): Deferred<void> {
    this.#nextTable = change(this.#nextTable);
    const membership = { identity: this.identity, ring: this.#nextTable };
    return saveRing(this.#store, membership, this.#system).then(() => {
      const before = this.#ownProgress;
      this.#table = change(this.#table);
      onApplied(before);
      this.#advance();
      this.#notify();
    });
  }

  #notify(): void {
    for (const listener of this.#listeners) listener();
  }
}

export function isSameProgress(a: LayoutProgress, b: LayoutProgress): boolean {
  return (
    a.adopted === b.adopted &&
    a.complete === b.complete &&
    a.reading === b.reading &&
    a.oldest === b.oldest
  );
}

/** Merges two member lists. Entries in `updates` take precedence. */
function mergeMembers(known: readonly Member[], updates: readonly Member[]): readonly Member[] {
  const byId = new Map([...known, ...updates].map((member) => [member.id, member]));
  return [...byId.values()].sort((a, b) => (a.id < b.id ? -1 : 1));
}
