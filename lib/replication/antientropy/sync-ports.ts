/** What anti-entropy needs from other parts; made in `healing.ts`. */

import type { Background } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { PeerId, Transport } from '../../cluster/transport/transport.ts';
import type { Place } from '../../storage/records/place.ts';
import type { HashTrees } from './hash-trees.ts';
import type { LeafReader } from './leaf-reader.ts';

/** Counts since the start. */
interface SyncCounts {
  /** Comparisons that were completed. */
  exchanges: number;
  recordsSent: number;
  /** Records that an exchange of this node has made equal. */
  recordsRepaired: number;
}

/** The layout that is read from, whose owners are all filled. */
export interface SyncRing {
  readonly version: number;
  readonly partitions: number;
  /** Members that share a partition with this node. */
  readonly coOwners: readonly PeerId[];
  /** The partitions that both own, ascending. */
  sharedWith(peer: PeerId): readonly number[];
  isUp(peer: PeerId): boolean;
  /** Whether the peer compares large leaves by stretches. */
  knowsStretches(peer: PeerId): boolean;
}

export interface SyncPorts {
  readonly system: System;
  readonly transport: Transport;
  readonly background: Background;
  readonly trees: HashTrees;
  readonly reader: LeafReader;
  readonly counts: SyncCounts;
  readonly ring: SyncRing;
  /** Throws a RedisError if that node is no member. */
  refuse(peer: PeerId): void;
  /**
   * Merges the record of this key on both sides, so that they are equal. Fails with a PeerError.
   */
  trade(peer: PeerId, place: Place): PromiseLike<unknown>;
  /** Repairs a corrupt record from the other owners; false if too few of them could be asked. */
  mend(place: Place): Promise<boolean>;
}
