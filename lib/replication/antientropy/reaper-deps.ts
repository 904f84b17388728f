/** The dependencies of the tombstone reaper. They are assembled in `anti-entropy-tasks.ts`. */

import type { Hash64 } from '../../base/keyed-hash.ts';
import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { PeerId, Transport } from '../../cluster/transport/transport.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { Fold, ShareReport } from '../../model/counters/folding.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { MerkleTrees } from './merkle-trees.ts';
import type { PurgeEntry } from './reaper-messages.ts';

export interface ReaperRing {
  readonly self: PeerId;
  /** Increases with the version of the only active layout, and with that of the list of regions. */
  readonly version: number;
  /** All nodes that may hold data: the members, and nodes that are still leaving. */
  readonly holders: readonly PeerId[];
  /** True if this node purges its dead records by itself (storage/replica/sweeper.ts). */
  readonly isAlone: boolean;
  /** True if exactly one layout is active and all members that are up use it. */
  readonly isLayoutStable: boolean;
  /** True if the layout is stable and all `holders` are up. */
  readonly isHealthy: boolean;
  /** The owners in preference order. */
  ownersOf(slot: number): readonly PeerId[];
}

/** The other regions' part in reaping (replication/regions/reaper-relay.ts). */
export interface SharedReaping {
  /** True if this ring has ever been linked to another region, even one that has since been removed. */
  readonly hasBeenLinked: boolean;
  /** True while reaping is suspended, for example because a region is unreachable. */
  readonly isBlocked: boolean;
  /** Increases whenever a region is admitted or removed. */
  readonly tableVersion: number;
  /** Returns the view for this node's reaper, in which each other region is an owner of every slot. */
  extend(ring: ReaperRing): ReaperRing;
  /** Returns a region's replies, or undefined if `peer` is a member of this ring. */
  call(peer: PeerId, kind: number, body: Buffer): PromiseLike<readonly Buffer[]> | undefined;
  /** Starts to relay the steps of another region's reaper. */
  serve(ring: ReaperRing, client: ReaperSteps): void;
  /** Throws a `RedisError` unless a purge would leave this region distinguishable from a restored one. */
  requireRecentContact(): void;
  linkTimeMs(): number;
  /** Called by the driver before it purges the records that were confirmed by this link time. */
  onPurge(confirmedUpToMs: number): void;
  onPurged(recordKey: RecordKey, hash: Hash64): void;
}

/** See `ReaperClient`. */
export interface ReaperSteps {
  agreed(owners: readonly PeerId[], entries: readonly PurgeEntry[]): Promise<PurgeEntry[]>;
  purge(owners: readonly PeerId[], entries: readonly PurgeEntry[]): Promise<unknown>;
  straySlots(holders: readonly PeerId[], isRecent: boolean): Promise<Buffer>;
  shareReports(owners: readonly PeerId[], recordKey: RecordKey): Promise<ShareReport[]>;
}

export interface ReaperDeps {
  readonly shared?: SharedReaping | undefined;
  readonly system: System;
  readonly transport: Transport;
  readonly background: BackgroundThrottle;
  readonly store: Store;
  readonly replica: Replica;
  readonly trees: MerkleTrees;
  readonly ring: ReaperRing;
  /**
   * Grace period between the owners' confirmation and the purge. By its end, earlier messages are
   * rejected as too old, and any work that they triggered has finished.
   */
  readonly graceMs: number;
  /** Removes the elements superseded by a dead key. Returns false if other elements remain. */
  isEmpty(recordKey: RecordKey): MaybePromise<boolean>;
  /**
   * Returns the joined version vectors of a key's local elements, live or dead, excluding elements
   * stored in chunks.
   */
  elementVersions(recordKey: RecordKey): Promise<VersionVector>;
  /** Runs a transaction that folds a counter's shares. */
  foldCounter(recordKey: RecordKey, fold: Fold): Promise<void>;
  /**
   * Returns a bitmap of the slots in which this node has held a hint, or a record that it does not
   * own, since `sinceMs`.
   */
  recentStraySlots(sinceMs: number): Promise<Buffer>;
}
