/** The parameters and dependencies of a quorum write (quorum-write.ts). */

import type { InFlight } from '../../../cluster/leadership/in-flight.ts';
import type { FailedPeerDrain } from '../../../cluster/leadership/peer-drain.ts';
import type { Record } from '../../../model/causal/record.ts';
import type { VersionVector } from '../../../model/causal/version-vector.ts';
import type { CurrentRecord } from '../../../storage/records/current-record.ts';
import type { MutationResult } from '../../../storage/replica/replica.ts';
import type { UpdateResult } from '../common/coordinator.ts';
import type { DamageTracker } from '../common/damage-tracker.ts';
import type { LeadershipView, TermsView } from '../common/deps.ts';
import type { ExpiryBarrier } from '../common/expiry-barrier.ts';
import type { RingReadiness } from '../common/ring-readiness.ts';
import type { SlotLocks } from '../common/slot-locks.ts';
import type { UnexecutedWrites } from '../common/unexecuted-writes.ts';
import type { BatchedReads } from '../reads/batched-reads.ts';
import type { ElementReads } from '../reads/element-reads.ts';
import type { QuorumReadDeps } from '../reads/quorum-read.ts';
import type { BatchedWrites } from './batched-writes.ts';
import type { ReplicationDeps } from './replication.ts';

export interface QuorumWriteDeps extends QuorumReadDeps, ReplicationDeps {
  readonly damage: DamageTracker;
  readonly decisions: InFlight;
  readonly expiries: ExpiryBarrier;
  readonly lastMessages: Pick<FailedPeerDrain, 'hasRecentDisconnect' | 'allDrained'>;
  readonly leadership: LeadershipView;
  readonly terms: TermsView;
}

/** State shared by all writes that a node coordinates. */
export interface SharedWriteState {
  readonly deps: QuorumWriteDeps;
  /** Read-modify-writes that wait for the same key share a read. */
  readonly reads: BatchedReads;
  readonly waits: RingReadiness;
  readonly elements: ElementReads;
  readonly unexecuted: UnexecutedWrites;
  /** Slot locks held by transactions. All writes to a locked slot wait. */
  readonly txnLocks: SlotLocks;
  readonly batchedWrites: BatchedWrites;
}

export interface WritePlan {
  /** Number of durable copies required. */
  readonly w: number;
  /** Size of the value. Large values get a longer timeout. */
  readonly valueBytes: number;
  /** Start of the request timeout on the monotonic clock. Defaults to now. */
  readonly sinceMs?: number | undefined;
  /** Computes the new record. Runs at most once per round. */
  readonly execute: (current: CurrentRecord) => MutationResult<UpdateResult>;
  /** The read quorum of a read-modify-write. Omitted if the write needs no read. */
  readonly r?: number;
  /** The client's causal context, if the write replaces exactly the siblings in it. */
  readonly context?: VersionVector | undefined;
  /**
   * True for a plain SET, which overwrites a corrupt record and supersedes winning siblings that it
   * has not seen.
   */
  readonly isPlain?: boolean;
  /** W nodes must hold the record even if this write changes nothing. */
  readonly alwaysReplicate?: boolean;
  /** Records already received from other owners. */
  readonly remoteRecords?: readonly Record[];
}
