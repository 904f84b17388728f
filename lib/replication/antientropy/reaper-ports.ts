/** What the reaper needs from other parts; made in `healing.ts`. */
import type { Later } from '../../base/later.ts';
import type { Background } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { PeerId, Transport } from '../../cluster/transport/transport.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { Place } from '../../storage/records/place.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { HashTrees } from './hash-trees.ts';

export interface ReaperRing {
  readonly self: PeerId;
  /** The version of the only active layout. */
  readonly version: number;
  /** The members, and nodes that are leaving: all that may have something of any record. */
  readonly holders: readonly PeerId[];
  /** One layout is active, and all members that are up use it. */
  readonly isAtRest: boolean;
  /** As `isAtRest`, and no holder is away. */
  readonly isWhole: boolean;
  /** Whether all members know the deed `trim` (reaping-messages.ts). */
  readonly canTrim: boolean;
  /** Whether all members answer `strays` (peer-kinds.ts). */
  readonly canTellStrays: boolean;
  /** The owners in preference order. */
  ownersOf(slot: number): readonly PeerId[];
}

export interface ReaperPorts {
  readonly system: System;
  readonly transport: Transport;
  readonly background: Background;
  readonly store: Store;
  readonly replica: Replica;
  readonly trees: HashTrees;
  readonly ring: ReaperRing;
  /**
   * The time between the agreement of the owners and the forgetting. Older messages are refused,
   * and everything that they have led to is over.
   */
  readonly waitMs: number;
  /** Removes the elements that a dead key covers; false: it has others. */
  isEmpty(place: Place): Later<boolean>;
  /** What the elements have seen that a key has here, dead or alive, but for those in crates. */
  seenBelow(place: Place): Promise<VersionVector>;
  /** Throws a RedisError if that node is no member. */
  refuse(peer: PeerId): void;
  /** The slots for which this node has had a hint, or a record of other owners, since then. */
  noisySlots(sinceMs: number): Promise<Buffer>;
}
