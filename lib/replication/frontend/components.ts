/** The components of a node that its readers and its write pipeline share. */

import type { MaybePromise } from '../../base/maybe-promise.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { WaitTracker } from '../../base/runtime/wait-tracker.ts';
import type { FullDisks } from '../../cluster/leadership/full-disks.ts';
import type { InFlight } from '../../cluster/leadership/in-flight.ts';
import type { FailedPeerDrain } from '../../cluster/leadership/peer-drain.ts';
import type { RerouteQueue } from '../../cluster/leadership/reroute-queue.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { KeyLocator } from '../../storage/records/record-key.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import type { KeyScanner } from '../../storage/replica/scanner.ts';
import type { TimeoutQueue } from '../messaging/timeout-queue.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import type { AcceptorStore } from '../ordered/acceptor-store.ts';
import type { Failover } from '../ordered/failover.ts';
import type { Throttle } from '../pipeline/admit/throttle.ts';
import type { DamageTracker } from '../quorum/damage-tracker.ts';
import type { LeadershipView, OperationSettings, SlotHashes, TermsView } from '../quorum/deps.ts';
import type { ExpiryBarrier } from '../quorum/expiry-barrier.ts';
import type { PendingCommits } from '../quorum/pending-commits.ts';
import type { RegionHooks } from '../quorum/region-hooks.ts';
import type { SloppyWriteTracker } from '../quorum/sloppy-write-tracker.ts';
import type { SpareCopies } from '../quorum/spare-copies.ts';
import type { UnfencedWrites } from '../quorum/unfenced-writes.ts';
import type { UnreplicatedTransactions } from '../quorum/unreplicated-transactions.ts';

export interface ReplicationComponents {
  readonly system: System;
  readonly store: Store;
  readonly damage: DamageTracker;
  readonly acceptorStore: AcceptorStore;
  readonly failover: Failover;
  readonly fullDisks: Pick<FullDisks, 'isFull'>;
  /** Undefined unless the node has a `region`. */
  readonly regions: RegionHooks | undefined;
  readonly sloppyWrites: SloppyWriteTracker;
  readonly spareCopies: SpareCopies;
  readonly transport: Transport;
  readonly ring: RingView;
  readonly replica: Replica;
  readonly hints: HintStore;
  readonly scanner: KeyScanner;
  readonly trees: SlotHashes;
  readonly locator: KeyLocator;
  readonly counts: OperationCounts;
  /** A hash keyed with the ring key, so that clients cannot craft digest collisions. */
  readonly mac: (bytes: Buffer) => Buffer;
  /** Returns the highest timestamp that this node has seen. */
  readonly newestTimestamp: () => Timestamp;
  /** Fetches and adopts the layouts of a member that has a newer one. */
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly settings: () => OperationSettings;
  /** Paces background work. */
  readonly background: AdmissionController;
  readonly expiries: ExpiryBarrier;
  readonly longWaits: WaitTracker;
  /** Limits the concurrent operations of this node's clients. */
  readonly throttle: Throttle;
  /** All operations in flight on this node, for clients and for peers. */
  readonly inFlight: InFlight;
  /**
   * Writes that this node is coordinating and that have not reached W replicas yet
   * (`retirement.ts`).
   */
  readonly decisions: InFlight;
  /** The forwarded requests in flight, both sent and received. See `LeadershipDeps`. */
  readonly forwardedTransactions: InFlight;
  readonly pendingCommits: PendingCommits;
  readonly unfenced: UnfencedWrites;
  readonly unreplicated: UnreplicatedTransactions;
  readonly lastMessages: Pick<FailedPeerDrain, 'hasRecentDisconnect' | 'allDrained'>;
  /** Reports which other members act as coordinators. */
  readonly terms: TermsView;
  /** Reports whether this node acts as a coordinator. */
  readonly leadership: LeadershipView;
  /** Preserves the order of requests forwarded to other coordinators. */
  readonly rerouteQueue: RerouteQueue;
  /** Timers for hedged requests, which fire after the response time of a healthy node. */
  readonly hedge: TimeoutQueue;
  /** Timers that fire after `request-timeout-ms`. */
  readonly deadline: TimeoutQueue;
}
