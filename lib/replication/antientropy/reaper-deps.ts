/** The dependencies of the tombstone reaper. They are assembled in `anti-entropy-tasks.ts`. */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { PeerId, Transport } from '../../cluster/transport/transport.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { Fold } from '../../model/counters/folding.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { MerkleTrees } from './merkle-trees.ts';

export interface ReaperRing {
  readonly self: PeerId;
  /** The version of the only active layout. */
  readonly version: number;
  /** All nodes that may hold data: the members, and nodes that are still leaving. */
  readonly holders: readonly PeerId[];
  /** True if exactly one layout is active and all members that are up use it. */
  readonly isLayoutStable: boolean;
  /** True if the layout is stable and all `holders` are up. */
  readonly isHealthy: boolean;
  /** The owners in preference order. */
  ownersOf(slot: number): readonly PeerId[];
}

export interface ReaperDeps {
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
