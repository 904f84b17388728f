/** The dependencies of anti-entropy. They are assembled in `anti-entropy-tasks.ts`. */

import type { BackgroundThrottle } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { PeerId, Transport } from '../../cluster/transport/transport.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { LeafReader } from './leaf-reader.ts';
import type { MerkleTrees } from './merkle-trees.ts';

/** Anti-entropy counters since startup. */
interface SyncCounts {
  /** Number of completed exchanges. */
  exchanges: number;
  recordsSent: number;
  /** Number of records synchronized by exchanges that this node initiated. */
  recordsRepaired: number;
}

/** A view of the layout used for reads, whose owners have all finished bootstrapping. */
export interface AntiEntropyRing {
  readonly version: number;
  readonly partitions: number;
  /** Members that share a partition with this node. */
  readonly coOwners: readonly PeerId[];
  /** Returns the partitions that both this node and `peer` own, in ascending order. */
  sharedWith(peer: PeerId): readonly number[];
  isUp(peer: PeerId): boolean;
}

export interface AntiEntropyDeps {
  readonly system: System;
  readonly transport: Transport;
  readonly background: BackgroundThrottle;
  readonly trees: MerkleTrees;
  readonly reader: LeafReader;
  readonly counts: SyncCounts;
  readonly ring: AntiEntropyRing;
  /** Throws a `RedisError` while this node's disk may be an outdated copy. */
  requireVerifiedDisk(): void;
  /**
   * Merges a record in both directions, so that both nodes hold the same version. Fails with a
   * PeerError.
   */
  syncRecord(peer: PeerId, recordKey: RecordKey): PromiseLike<unknown>;
  /** Repairs a corrupt record from the other owners. Returns false if too few were reachable. */
  repair(recordKey: RecordKey): Promise<boolean>;
}
