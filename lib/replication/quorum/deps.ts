/** Types that the dependency interfaces of several ring operations share. */

import type { Hash64 } from '../../base/keyed-hash.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { Leadership } from '../../cluster/leadership/leadership.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { MemberTerms } from '../../cluster/leadership/terms.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { Quorum } from '../operations/quorum-policy.ts';
import type { UpdateLimits } from '../operations/update-core.ts';

export interface OperationSettings {
  /** `request-timeout-ms`, measured from the arrival of a request to its reply. */
  readonly timeoutMs: number;
  readonly limits: UpdateLimits;
  /** True if `maxmemory` is set. */
  readonly hasMemoryLimit: boolean;
  quorum(db: number): Quorum;
}

/** This node's per-slot Merkle hashes (replication/antientropy/merkle-trees.ts). */
export interface SlotHashes {
  /** True if the hashes reflect all committed records. */
  readonly complete: boolean;
  slot(slot: number): Hash64;
  readLeaf(db: number, leaf: number, target: Hash64): void;
}

/** Dependencies for sending requests to other members with a timeout. */
export interface PeerCallDeps {
  readonly ring: RingView;
  readonly settings: () => OperationSettings;
  readonly system: System;
  readonly transport: Transport;
}

/** Reports whether this node currently acts as a coordinator. */
export type LeadershipView = Pick<
  Leadership,
  | ('changes' | 'isChanging' | 'mayHaveBeenRetried' | 'grantsLeases' | 'isServing')
  | ('run' | 'heartbeat' | 'onHeartbeat' | 'lostLeadershipSince' | 'stalledSince')
>;

/** Reports which other members act as coordinators. */
export type TermsView = Pick<MemberTerms, 'changes' | 'hasChangedWithin' | 'hasRecentStart'>;
