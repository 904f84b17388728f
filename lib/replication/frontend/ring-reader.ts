/** Reads in a multi-node ring. Any node accepts any read and coordinates it itself (Dynamo 4.4). */

import { andThen, type MaybePromise } from '../../base/maybe-promise.ts';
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
import type { Record } from '../../model/causal/record.ts';
import { isSameSet } from '../../model/ring/preference-list.ts';
import { slotOf } from '../../model/ring/slots.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type { Element } from '../../storage/engine/element-keys.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/record-key.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { clusterDatabase } from '../../storage/replica/rows/slot-counts.ts';
import type { KeyScanner } from '../../storage/replica/scanner.ts';
import type { AcceptorStore } from '../ordered/acceptor-store.ts';
import type { Failover } from '../ordered/failover.ts';
import type {
  AtomicReadResult,
  DatabaseCounts,
  GroupReader,
  KeyExplanation,
  KeyScanPage,
  KeysCoordinator,
  KeyspaceReader,
  KeyspaceScope,
  PlainReadOptions,
  QuorumOverrides,
  ReadOptions,
} from '../operations/coordinator.ts';
import type { DamageTracker } from '../quorum/damage-tracker.ts';
import type { LeadershipView, OperationSettings, SlotHashes, TermsView } from '../quorum/deps.ts';
import type { ExpiryBarrier } from '../quorum/expiry-barrier.ts';
import type { OperationCounts } from '../operations/operation-counts.ts';
import type { Quorum } from '../operations/quorum-policy.ts';
import { usesOrderedCommit } from '../operations/quorum-policy.ts';
import { ownerRoutes } from '../quorum/routes.ts';
import type { SloppyWriteTracker } from '../quorum/sloppy-write-tracker.ts';
import type { Throttle } from '../pipeline/admit/throttle.ts';
import type { TimeoutQueue } from '../messaging/timeout-queue.ts';
import type { UnreplicatedTransactions } from '../quorum/unreplicated-transactions.ts';
import { explainKey } from '../inspection/explain.ts';
import { countKeyReplicas } from '../inspection/key-replica-count.ts';
import type { MasterSlots } from '../scans/master-slots.ts';
import { AtomicReads } from '../reads/atomic-reads.ts';
import { countSiblings, type DigestReads } from '../reads/digest-reads.ts';
import { emptyUpdate, readStrictly } from '../reads/strict-read.ts';
import { flushRing } from '../replicator/ring-flush.ts';
import { countRingKeys, randomKeyOfRing, scanRing } from '../scans/ring-scan.ts';
import { countSlotReplicas } from '../inspection/slot-replica-count.ts';

/** The components of a node that its readers and its write pipeline share. */
export interface ReplicationComponents {
  readonly system: System;
  readonly store: Store;
  readonly damage: DamageTracker;
  readonly acceptorStore: AcceptorStore;
  readonly failover: Failover;
  readonly fullDisks: Pick<FullDisks, 'isFull'>;
  readonly sloppyWrites: SloppyWriteTracker;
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

export interface RingReaderOptions {
  /** True for reads that are part of an admitted command, which could deadlock in the throttle. */
  readonly isNested: boolean;
  /** Runs a strict write as part of a read that was admitted already. */
  update(recordKey: RecordKey, update: Update): MaybePromise<unknown>;
  /**
   * In Redis Cluster mode, restricts scans and counts to this node's slots. Otherwise they cover
   * the ring.
   */
  readonly masterSlots?: MasterSlots | undefined;
}

export class RingReader implements KeyspaceReader, GroupReader {
  readonly #deps: ReplicationComponents;
  readonly #options: RingReaderOptions;
  readonly #reads: DigestReads;
  readonly #atomicReads: AtomicReads;

  constructor(deps: ReplicationComponents, reads: DigestReads, options: RingReaderOptions) {
    this.#deps = deps;
    this.#reads = reads;
    this.#atomicReads = new AtomicReads(deps, reads, (key, start) => this.#run(key, start));
    this.#options = options;
  }

  quorum(db: number): Quorum {
    return this.#deps.settings().quorum(db);
  }

  read(
    db: number,
    key: Buffer,
    options?: PlainReadOptions,
  ): MaybePromise<VisibleValue | undefined> {
    const { counts, locator } = this.#deps;
    counts.reads += 1;
    const recordKey = locator.locate(db, key);
    const r = options?.r ?? this.quorum(db).r;
    if (usesOrderedCommit(this.#deps, db, options?.strict, r))
      return this.#readStrictly(recordKey, r);
    return this.#run(recordKey, () => this.#reads.read(recordKey, r, options?.strict));
  }

  #readStrictly(recordKey: RecordKey, r: number): MaybePromise<VisibleValue | undefined> {
    return this.#run(recordKey, () =>
      readStrictly(
        this.#deps,
        () => this.#reads.readRecord(recordKey, r, true),
        () => this.#options.update(recordKey, emptyUpdate),
      ),
    );
  }

  readRecord(db: number, key: Buffer, options?: ReadOptions): MaybePromise<Record | undefined> {
    return andThen(this.#readRecord(db, key, options), (record) => {
      if (record !== undefined) countSiblings(this.#deps, record);
      return record;
    });
  }

  #readRecord(db: number, key: Buffer, options?: ReadOptions): MaybePromise<Record | undefined> {
    const { counts, locator, ring, replica } = this.#deps;
    counts.reads += 1;
    const recordKey = locator.locate(db, key);
    if (options?.local === true) {
      return ring.isOwner(recordKey.slot) ? replica.readRecord(recordKey) : undefined;
    }
    const r = options?.r ?? this.quorum(db).r;
    return this.#run(recordKey, () => this.#reads.readRecord(recordKey, r, options?.strict));
  }

  isAvailableGroup(db: number, keys: readonly Buffer[], quorums: QuorumOverrides): boolean {
    const { ring } = this.#deps;
    let owners: readonly number[] | undefined;
    for (const key of keys) {
      for (const set of ring.ownerSets(slotOf(key))) {
        owners ??= set;
        if (set !== owners && !isSameSet(set, owners)) return false;
      }
      // If all members are owners, the ring has only one group.
      if (ring.layouts.length === 1 && owners?.length === ring.active.length) break;
    }
    if (owners === undefined) return false;
    const defaults = this.quorum(db);
    const { r = defaults.r, w = defaults.w } = quorums;
    return 2 * Math.min(r, w) > owners.length && ring.countWritable(owners) >= Math.max(r, w);
  }

  readGroup(
    db: number,
    keys: readonly Buffer[],
    r: number | undefined,
    strict?: boolean,
  ): MaybePromise<AtomicReadResult> {
    const { counts, locator } = this.#deps;
    // Only a transaction sees the open proposals of all the keys.
    if (usesOrderedCommit(this.#deps, db, strict, r)) return 'contended';
    counts.reads += keys.length;
    const recordKeys = keys.map((key) => locator.locate(db, key));
    return this.#atomicReads.read(recordKeys, r ?? this.quorum(db).r);
  }

  #run<T>({ slot }: RecordKey, start: () => MaybePromise<T>): MaybePromise<T> {
    return this.#options.isNested ? start() : this.#deps.throttle.run(slot, start);
  }

  scan(
    db: number,
    cursor: bigint,
    count: number,
    scope?: KeyspaceScope,
  ): MaybePromise<KeyScanPage> {
    const from = Number(cursor);
    const slots = this.#masterSlots(db, scope);
    if (slots !== undefined) return slots.scan(this.#deps, from, count);
    return scanRing(this.#deps, { db, from, count });
  }

  randomKey(db: number): MaybePromise<Buffer | undefined> {
    return this.#masterSlots(db)?.randomKey(this.#deps) ?? randomKeyOfRing(this.#deps, db);
  }

  counts(db: number, scope?: KeyspaceScope): MaybePromise<DatabaseCounts> {
    return this.#masterSlots(db, scope)?.count(this.#deps) ?? countRingKeys(this.#deps, db);
  }

  /**
   * Only the cluster database is restricted by slot. Functions are stored in a separate database,
   * which every node needs in full.
   */
  #masterSlots(db: number, scope: KeyspaceScope = 'own slots'): MasterSlots | undefined {
    const isRestricted = db === clusterDatabase && scope === 'own slots';
    return isRestricted ? this.#options.masterSlots : undefined;
  }

  flush(dbs: readonly number[]): MaybePromise<void> {
    return flushRing(this.#deps, dbs);
  }

  coordinatorOf(db: number, keys: readonly Buffer[]): KeysCoordinator {
    const { ring, locator } = this.#deps;
    const coordinators = new Set(
      keys.map((key) => ownerRoutes(this.#deps, locator.locate(db, key))[0] ?? ring.self),
    );
    const [first] = coordinators;
    if (coordinators.size > 1) return 'cross-shard';
    return first === undefined || first === ring.self ? 'here' : { peer: ring.idOf(first) };
  }

  countReplicas(db: number, key: Buffer, w: number): MaybePromise<number> {
    return countKeyReplicas(this.#deps, this.#deps.locator.locate(db, key), w);
  }

  countSlotReplicas(slots: readonly number[], w: number): MaybePromise<readonly number[]> {
    return countSlotReplicas(this.#deps, slots, w);
  }

  owners(db: number, key: Buffer): readonly string[] {
    const { ring, locator } = this.#deps;
    return ring.ownersOf(locator.locate(db, key).slot).map((member) => ring.nameOf(member));
  }

  preferenceIndex(db: number, key: Buffer): number {
    const { ring, locator } = this.#deps;
    const owners = ring.coordinatorsOf(locator.locate(db, key).slot);
    const index = owners.indexOf(ring.self);
    if (index >= 0) return index;
    // Unlike the fallback order, this one does not shift when a layout change starts.
    const others = ring.active.filter((member) => !owners.includes(member));
    const rank = others.indexOf(ring.self);
    return owners.length + (rank < 0 ? others.length : rank);
  }

  explain(db: number, key: Buffer, element?: Element): MaybePromise<KeyExplanation> {
    return explainKey(this.#deps, this.#deps.locator.locateIn(db, key, element));
  }
}
