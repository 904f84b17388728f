/**
 * The coordinator of a multi-node ring. Any node accepts any request (Dynamo 4.4) and coordinates
 * reads itself. All writes to a key go through one coordinator (`routes.ts`), at most one
 * forwarding hop away.
 */
import type { RedisError } from '../../base/errors.ts';
import { hasCode, NotCoordinator } from '../../base/errors.ts';
import { andThen, type Deferred, isPromise, type MaybePromise } from '../../base/maybe-promise.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { System } from '../../base/runtime/interfaces.ts';
import type { WaitTracker } from '../../base/runtime/wait-tracker.ts';
import type { InFlight, OperationCohort } from '../../cluster/leadership/in-flight.ts';
import { maxReroutes } from '../../cluster/leadership/leadership.ts';
import type { FailedPeerDrain } from '../../cluster/leadership/peer-drain.ts';
import type { RerouteQueue, RerouteTicket } from '../../cluster/leadership/reroute-queue.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { Record } from '../../model/causal/record.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type { Element } from '../../storage/engine/element-keys.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/record-key.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { clusterDatabase } from '../../storage/replica/rows/slot-counts.ts';
import type { KeyScanner } from '../../storage/replica/scanner.ts';
import { copyPutRequest, copyUpdate } from './common/borrowed.ts';
import type {
  Coordinator,
  DatabaseCounts,
  KeyExplanation,
  KeyScanPage,
  KeysCoordinator,
  KeyspaceScope,
  PlainReadOptions,
  PutRequest,
  ReadOptions,
  UpdateResult,
  WriteOptions,
} from './common/coordinator.ts';
import type { DamageTracker } from './common/damage-tracker.ts';
import type {
  LeadershipView,
  OperationSettings,
  Quorum,
  SlotHashes,
  TermsView,
} from './common/deps.ts';
import type { ExpiryBarrier } from './common/expiry-barrier.ts';
import type { OperationCounts } from './common/operation-counts.ts';
import { isCoordinatedHere, ownerRoutes, sloppyRoutes } from './common/routes.ts';
import type { Throttle } from './common/throttle.ts';
import type { TimeoutQueue } from './common/timeout-queue.ts';
import type { UnreplicatedTransactions } from './common/unreplicated-transactions.ts';
import { isBlindSet } from './common/update-core.ts';
import { explainKey } from './explain.ts';
import { countKeyReplicas } from './key-replica-count.ts';
import type { MasterSlots } from './master-slots.ts';
import { countSiblings, type DigestReads, resolveVisibleValue } from './reads/digest-reads.ts';
import { QuorumRead } from './reads/quorum-read.ts';
import { flushRing } from './ring-flush.ts';
import { countRingKeys, randomKeyOfRing, scanRing } from './ring-scan.ts';
import { countSlotReplicas } from './slot-replica-count.ts';
import { BatchedForwards } from './writes/batched-forwards.ts';
import {
  type ForwardPlan,
  forwardWrite,
  preferUncertainError,
  RerouteRequired,
} from './writes/forward.ts';
import { decodeUpdateResult, decodeVersionVector } from './writes/forward-messages.ts';
import type { WriteCoordinator, WriteQuorumOptions } from './writes/write-coordinator.ts';

export interface RingCoordinatorDeps {
  readonly system: System;
  readonly store: Store;
  readonly damage: DamageTracker;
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

export interface RingCoordinatorOptions {
  /**
   * True for the coordinator used inside EXEC. Its reads see writes of the previous batch that are
   * still in flight, and a plain SET is not retried on the next owner if its coordinator stops
   * responding.
   */
  readonly isBatched: boolean;
  /**
   * In Redis Cluster mode, restricts scans and counts to this node's slots. Otherwise they cover
   * the ring.
   */
  readonly masterSlots?: MasterSlots | undefined;
}

interface Attempt {
  /** True if the write may be rerouted when its coordinator steps down; see `RerouteRequired`. */
  readonly mayReroute: boolean;
  /** Arrival time of the request, on the monotonic clock. */
  readonly sinceMs: number;
  /** The group of in-flight operations in which the write is counted; see `ForwardPlan`. */
  readonly cohort?: OperationCohort | undefined;
}

type StartWrite<T> = (attempt: Attempt) => MaybePromise<T>;

/** The state of a client write across its attempts. */
interface Write<T> {
  readonly ticket: RerouteTicket;
  readonly recordKey: RecordKey;
  readonly start: StartWrite<T>;
  /** Number of times that the write may still be rerouted. */
  reroutesLeft: number;
  /**
   * True if the write has reached the throttle before, so it must go ahead of later writes queued
   * there.
   */
  reachedThrottle: boolean;
}

export class RingCoordinator implements Coordinator {
  readonly #deps: RingCoordinatorDeps;
  readonly #writes: WriteCoordinator;
  readonly #options: RingCoordinatorOptions;
  readonly #reads: DigestReads;
  readonly #forwards: BatchedForwards;

  constructor(
    deps: RingCoordinatorDeps,
    here: WriteCoordinator,
    reads: DigestReads,
    options: RingCoordinatorOptions,
  ) {
    this.#deps = deps;
    this.#writes = here;
    this.#reads = reads;
    this.#forwards = new BatchedForwards(deps);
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
    const { counts, locator, throttle } = this.#deps;
    counts.reads += 1;
    const recordKey = locator.locate(db, key);
    const r = options?.r ?? this.quorum(db).r;
    if (!this.#options.isBatched)
      return throttle.run(recordKey.slot, () => this.#reads.read(recordKey, r));
    return throttle.track(
      recordKey.slot,
      andThen(this.#recordOf(recordKey, r), (record) => resolveVisibleValue(this.#deps, record)),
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
    return this.#run(recordKey, () => this.#recordOf(recordKey, r));
  }

  /**
   * Operations inside EXEC bypass the throttle. EXEC holds slot locks, so queuing behind operations
   * that wait for those locks would deadlock.
   */
  #run<T>({ slot }: RecordKey, start: () => MaybePromise<T>): MaybePromise<T> {
    const { throttle } = this.#deps;
    return this.#options.isBatched ? throttle.track(slot, start()) : throttle.run(slot, start);
  }

  #runWrite<T>(recordKey: RecordKey, start: StartWrite<T>): MaybePromise<T> {
    const { rerouteQueue, system } = this.#deps;
    if (this.#options.isBatched) {
      const sinceMs = system.clock.monotonicMs();
      return this.#run(recordKey, () => start({ sinceMs, mayReroute: false }));
    }
    const ticket = rerouteQueue.ticket([recordKey.slot]);
    return this.#try({
      ticket,
      recordKey,
      start,
      reroutesLeft: maxReroutes,
      reachedThrottle: false,
    });
  }

  /**
   * Starts the write once ordering and the throttle allow it, and retries it if the coordinator has
   * changed.
   */
  #try<T>(write: Write<T>): MaybePromise<T> {
    const { rerouteQueue, throttle, inFlight } = this.#deps;
    const { ticket, recordKey, reroutesLeft } = write;
    if (!rerouteQueue.canSend(ticket))
      return this.#tryAfter(rerouteQueue.waitToSend(ticket), write);
    const { reachedThrottle } = write;
    write.reachedThrottle = true;
    if (throttle.isFull) {
      return this.#tryAfter(
        throttle.admission(recordKey.slot, reachedThrottle ? ticket.number : undefined),
        write,
      );
    }
    const isLocal = isCoordinatedHere(this.#deps, recordKey);
    const mayReroute = reroutesLeft > 0 && !isLocal;
    const attempt = { sinceMs: ticket.sinceMs, mayReroute, cohort: inFlight.current };
    const written = throttle.runNow(recordKey.slot, () => write.start(attempt));
    if (!isLocal) rerouteQueue.track(ticket, written);
    if (reroutesLeft === 0 || !isPromise(written)) return written;
    return written.then(undefined, (error: unknown) => {
      if (!isReroutable(error)) throw error;
      write.reroutesLeft -= 1;
      return this.#tryAfter(rerouteQueue.waitToSend(ticket), write).then(undefined, (failure) => {
        throw preferUncertainError(error, failure);
      });
    });
  }

  /**
   * Tries the write after `wait`, unless this process has stalled since the write arrived. In that
   * case the client may have retried on another node, and later writes may have been applied.
   */
  #tryAfter<T>(wait: Deferred<void>, write: Write<T>): PromiseLike<T> {
    return wait.then(() => {
      if (this.#deps.leadership.stalledSince(write.ticket.sinceMs)) throw new NotCoordinator();
      return this.#try(write);
    });
  }

  #recordOf(recordKey: RecordKey, r: number): MaybePromise<Record> {
    return this.#options.isBatched
      ? new QuorumRead(this.#deps, recordKey, r).start()
      : this.#reads.readRecord(recordKey, r);
  }

  update(
    db: number,
    key: Buffer,
    update: Update,
    options?: WriteOptions,
  ): MaybePromise<UpdateResult> {
    const { throttle, locator, leadership } = this.#deps;
    const recordKey = locator.locate(db, key);
    const isBlocked = throttle.isFull || leadership.isChanging;
    const mustWait = isBlocked && !this.#options.isBatched;
    const written = mustWait ? undefined : this.#overwrite(recordKey, update, options);
    if (written !== undefined) return throttle.track(recordKey.slot, written);
    const ownedUpdate = copyUpdate(update);
    return this.#runWrite(recordKey, (attempt) =>
      this.#update(recordKey, ownedUpdate, options, attempt),
    );
  }

  put(db: number, key: Buffer, request: PutRequest): MaybePromise<VersionVector> {
    const recordKey = this.#deps.locator.locate(db, key);
    const ownedRequest = copyPutRequest(request);
    return this.#runWrite(recordKey, (attempt) => this.#put(recordKey, ownedRequest, attempt));
  }

  /** Locking is provided by `locking-coordinator.ts`. */
  exclusive<T>(
    _db: number,
    _keys: readonly Buffer[],
    body: (inner: Coordinator) => MaybePromise<T>,
  ): MaybePromise<T> {
    return body(this);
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
    return index < 0 ? owners.length : index;
  }

  explain(db: number, key: Buffer, element?: Element): MaybePromise<KeyExplanation> {
    return explainKey(this.#deps, this.#deps.locator.locateIn(db, key, element));
  }

  /**
   * Fast path for a plain SET coordinated locally, which consumes its borrowed buffers
   * synchronously. Returns undefined if it does not apply.
   */
  #overwrite(
    recordKey: RecordKey,
    update: Update,
    options: WriteOptions | undefined,
  ): MaybePromise<UpdateResult> | undefined {
    if (options?.context !== undefined || !isBlindSet(update)) return undefined;
    if (!isCoordinatedHere(this.#deps, recordKey)) return undefined;
    const { w } = this.#quorumFor(recordKey.db, options?.w);
    const written = this.#writes.overwrite(recordKey, update, w);
    if (written !== undefined) this.#deps.counts.writes += 1;
    return written;
  }

  #update(
    recordKey: RecordKey,
    update: Update,
    options: WriteOptions | undefined,
    attempt: Attempt,
  ): MaybePromise<UpdateResult> {
    const needs = this.#quorumFor(recordKey.db, options?.w);
    const context = options?.context;
    const plain = context === undefined && isBlindSet(update);
    const routes = plain || context !== undefined ? sloppyRoutes : ownerRoutes;
    const { sinceMs, mayReroute, cohort } = attempt;
    return this.#write(recordKey, {
      routes: () => routes(this.#deps, recordKey),
      needs,
      isRetryable: plain && !this.#options.isBatched,
      sinceMs,
      mayReroute,
      cohort,
      write: { op: 'update', update, context },
      decode: decodeUpdateResult,
      runLocally: () =>
        this.#writes.update(recordKey, update, { r: needs.r, w: needs.w, sinceMs }, context),
    });
  }

  #put(recordKey: RecordKey, request: PutRequest, attempt: Attempt): MaybePromise<VersionVector> {
    const needs = this.#quorumFor(recordKey.db, request.w);
    return this.#write(recordKey, {
      routes: () => sloppyRoutes(this.#deps, recordKey),
      needs,
      isRetryable: false,
      ...attempt,
      write: { op: 'put', request },
      decode: decodeVersionVector,
      runLocally: () =>
        this.#writes.put(recordKey, request, { ...needs, sinceMs: attempt.sinceMs }),
    });
  }

  #quorumFor(db: number, w: number | undefined): WriteQuorumOptions {
    const defaults = this.quorum(db);
    return { r: defaults.r, w: w ?? defaults.configuredW };
  }

  #write<T>(recordKey: RecordKey, plan: ForwardPlan<T>): MaybePromise<T> {
    const { counts, ring } = this.#deps;
    counts.writes += 1;
    const first = ring.coordinatorOf(recordKey.slot) ?? plan.routes()[0];
    if (first === ring.self) return plan.runLocally();
    return forwardWrite(this.#deps, this.#forwards, recordKey, plan);
  }
}

/** True if the target node is no longer the coordinator and did not start the write. */
function isReroutable(error: unknown): error is RedisError {
  return error instanceof RerouteRequired || hasCode(error, 'not-coordinator');
}
