/**
 * The coordinator of a multi-node ring. Any node accepts any request (Dynamo 4.4) and coordinates
 * reads itself. All writes to a key go through one coordinator (`routes.ts`), at most one
 * forwarding hop away.
 */
import type { RedisError } from '../../base/errors.ts';
import { hasCode, NotCoordinator } from '../../base/errors.ts';
import { andThen, type Deferred, isPromise, type MaybePromise } from '../../base/later.ts';
import type { AdmissionController } from '../../base/runtime/admission-controller.ts';
import type { WaitTracker } from '../../base/runtime/long-waits.ts';
import type { System } from '../../base/runtime/ports.ts';
import type { RerouteQueue, RerouteTicket } from '../../cluster/leadership/hold-back.ts';
import type { FailedPeerDrain } from '../../cluster/leadership/last-messages.ts';
import type { RingView } from '../../cluster/leadership/ring-view.ts';
import { maxReroutes } from '../../cluster/leadership/succession.ts';
import type { InFlight, OperationCohort } from '../../cluster/leadership/under-way.ts';
import type { Transport } from '../../cluster/transport/transport.ts';
import type { Record } from '../../model/causal/record.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { Update, VisibleValue } from '../../model/strings/update.ts';
import type { Element } from '../../storage/engine/element-keys.ts';
import type { Store } from '../../storage/engine/store.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/place.ts';
import type { HintStore } from '../../storage/replica/hint-store.ts';
import type { Replica } from '../../storage/replica/replica.ts';
import { clusterDatabase } from '../../storage/replica/rows/slot-counts.ts';
import type { KeyScanner } from '../../storage/replica/scanner.ts';
import { ownRequest, ownUpdate } from './common/borrowed.ts';
import type {
  Coordinator,
  DatabaseCounts,
  Explanation,
  Extent,
  KeysCoordinator,
  Page,
  PlainReadOptions,
  PutRequest,
  ReadOptions,
  UpdateResult,
  WriteOptions,
} from './common/coordinator.ts';
import type { Damage } from './common/damage.ts';
import type { DelayLine } from './common/delay-line.ts';
import type { Expiries } from './common/expiries.ts';
import type { OperationCounts } from './common/operation-counts.ts';
import type {
  LeadershipView,
  OperationSettings,
  Quorum,
  SlotHashes,
  TermsView,
} from './common/parts.ts';
import { allRoutes, isCoordinatedHere, ownerRoutes } from './common/routes.ts';
import type { Throttle } from './common/throttle.ts';
import type { Undelivered } from './common/undelivered.ts';
import { readsNothing } from './common/update-core.ts';
import { explain } from './explain.ts';
import { holders } from './holders.ts';
import type { OwnSlots } from './own-slots.ts';
import { countSiblings, type DigestReads, shownOf } from './reads/digest-reads.ts';
import { QuorumRead } from './reads/quorum-read.ts';
import { flushRing } from './ring-flush.ts';
import { countRing, randomKeyOfRing, scanRing } from './ring-scan.ts';
import { holdersOfSlots } from './slot-holders.ts';
import { BundledForwards } from './writes/bundled-forwards.ts';
import { type ForwardPlan, forward, HandedOver, moreUncertain } from './writes/forward.ts';
import { decodeUpdateResult, decodeVersionVector } from './writes/forward-messages.ts';
import type { Needs, WriteCoordinator } from './writes/write-coordinator.ts';

export interface RingCoordinatorDeps {
  readonly system: System;
  readonly store: Store;
  readonly damage: Damage;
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
  readonly newestStamp: () => Timestamp;
  /** Fetches and adopts the layouts of a member that has a newer one. */
  readonly catchUp: (member: number) => MaybePromise<void>;
  readonly settings: () => OperationSettings;
  /** Paces background work. */
  readonly background: AdmissionController;
  readonly expiries: Expiries;
  readonly longWaits: WaitTracker;
  /** Limits the concurrent operations of this node's clients. */
  readonly throttle: Throttle;
  /** All operations in flight on this node, for clients and for peers. */
  readonly underWay: InFlight;
  /**
   * Writes that this node is coordinating and that have not reached W replicas yet
   * (`retirement.ts`).
   */
  readonly decisions: InFlight;
  readonly undelivered: Undelivered;
  readonly lastMessages: Pick<FailedPeerDrain, 'hasRecentDisconnect' | 'allDrained'>;
  /** Reports which other members act as coordinators. */
  readonly terms: TermsView;
  /** Reports whether this node acts as a coordinator. */
  readonly leadership: LeadershipView;
  /** Preserves the order of requests forwarded to other coordinators. */
  readonly holdBack: RerouteQueue;
  /** Timers for hedged requests, which fire after the response time of a healthy node. */
  readonly hedge: DelayLine;
  /** Timers that fire after `request-timeout-ms`. */
  readonly deadline: DelayLine;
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
  readonly ownSlots?: OwnSlots | undefined;
}

interface Attempt {
  /** True if the write may be rerouted when its coordinator steps down; see `HandedOver`. */
  readonly mayBeginAnew: boolean;
  /** Arrival time of the request, on the monotonic clock. */
  readonly sinceMs: number;
  /** The group of in-flight operations in which the write is counted; see `ForwardPlan`. */
  readonly cohort?: OperationCohort | undefined;
}

type StartWrite<T> = (attempt: Attempt) => MaybePromise<T>;

/** The state of a client write across its attempts. */
interface Write<T> {
  readonly ticket: RerouteTicket;
  readonly place: RecordKey;
  readonly start: StartWrite<T>;
  /** Number of times that the write may still be rerouted. */
  timesLeft: number;
  /**
   * True if the write has reached the throttle before, so it must go ahead of later writes queued
   * there.
   */
  hadRoom: boolean;
}

export class RingCoordinator implements Coordinator {
  readonly #parts: RingCoordinatorDeps;
  readonly #here: WriteCoordinator;
  readonly #options: RingCoordinatorOptions;
  readonly #reads: DigestReads;
  readonly #forwards: BundledForwards;

  constructor(
    parts: RingCoordinatorDeps,
    here: WriteCoordinator,
    reads: DigestReads,
    options: RingCoordinatorOptions,
  ) {
    this.#parts = parts;
    this.#here = here;
    this.#reads = reads;
    this.#forwards = new BundledForwards(parts);
    this.#options = options;
  }

  quorum(db: number): Quorum {
    return this.#parts.settings().quorum(db);
  }

  read(
    db: number,
    key: Buffer,
    options?: PlainReadOptions,
  ): MaybePromise<VisibleValue | undefined> {
    const { counts, locator, throttle } = this.#parts;
    counts.reads += 1;
    const place = locator.locate(db, key);
    const r = options?.r ?? this.quorum(db).r;
    if (!this.#options.isBatched) return throttle.run(place.slot, () => this.#reads.read(place, r));
    return throttle.watch(
      place.slot,
      andThen(this.#recordOf(place, r), (record) => shownOf(this.#parts, record)),
    );
  }

  readRecord(db: number, key: Buffer, options?: ReadOptions): MaybePromise<Record | undefined> {
    return andThen(this.#readRecord(db, key, options), (record) => {
      if (record !== undefined) countSiblings(this.#parts, record);
      return record;
    });
  }

  #readRecord(db: number, key: Buffer, options?: ReadOptions): MaybePromise<Record | undefined> {
    const { counts, locator, ring, replica } = this.#parts;
    counts.reads += 1;
    const place = locator.locate(db, key);
    if (options?.local === true) {
      return ring.isOwner(place.slot) ? replica.readRecord(place) : undefined;
    }
    const r = options?.r ?? this.quorum(db).r;
    return this.#run(place, () => this.#recordOf(place, r));
  }

  /**
   * Operations inside EXEC bypass the throttle. EXEC holds slot locks, so queuing behind operations
   * that wait for those locks would deadlock.
   */
  #run<T>({ slot }: RecordKey, start: () => MaybePromise<T>): MaybePromise<T> {
    const { throttle } = this.#parts;
    return this.#options.isBatched ? throttle.watch(slot, start()) : throttle.run(slot, start);
  }

  #runWrite<T>(place: RecordKey, start: StartWrite<T>): MaybePromise<T> {
    const { holdBack, system } = this.#parts;
    if (this.#options.isBatched) {
      const sinceMs = system.clock.monotonicMs();
      return this.#run(place, () => start({ sinceMs, mayBeginAnew: false }));
    }
    const ticket = holdBack.ticket([place.slot]);
    return this.#try({ ticket, place, start, timesLeft: maxReroutes, hadRoom: false });
  }

  /**
   * Starts the write once ordering and the throttle allow it, and retries it if the coordinator has
   * changed.
   */
  #try<T>(write: Write<T>): MaybePromise<T> {
    const { holdBack, throttle, underWay } = this.#parts;
    const { ticket, place, timesLeft } = write;
    if (!holdBack.canSend(ticket)) return this.#tryAfter(holdBack.waitToSend(ticket), write);
    const { hadRoom } = write;
    write.hadRoom = true;
    if (throttle.isFull) {
      return this.#tryAfter(throttle.room(place.slot, hadRoom ? ticket.number : undefined), write);
    }
    const isHere = isCoordinatedHere(this.#parts, place);
    const mayBeginAnew = timesLeft > 0 && !isHere;
    const attempt = { sinceMs: ticket.sinceMs, mayBeginAnew, cohort: underWay.current };
    const written = throttle.runNow(place.slot, () => write.start(attempt));
    if (!isHere) holdBack.track(ticket, written);
    if (timesLeft === 0 || !isPromise(written)) return written;
    return written.then(undefined, (error: unknown) => {
      if (!hasNotBegun(error)) throw error;
      write.timesLeft -= 1;
      return this.#tryAfter(holdBack.waitToSend(ticket), write).then(undefined, (failure) => {
        throw moreUncertain(error, failure);
      });
    });
  }

  /**
   * Tries the write after `wait`, unless this process has stalled since the write arrived. In that
   * case the client may have retried on another node, and later writes may have been applied.
   */
  #tryAfter<T>(wait: Deferred<void>, write: Write<T>): PromiseLike<T> {
    return wait.then(() => {
      if (this.#parts.leadership.stalledSince(write.ticket.sinceMs)) throw new NotCoordinator();
      return this.#try(write);
    });
  }

  #recordOf(place: RecordKey, r: number): MaybePromise<Record> {
    return this.#options.isBatched
      ? new QuorumRead(this.#parts, place, r).start()
      : this.#reads.readRecord(place, r);
  }

  update(
    db: number,
    key: Buffer,
    update: Update,
    options?: WriteOptions,
  ): MaybePromise<UpdateResult> {
    const { throttle, locator, leadership: succession } = this.#parts;
    const place = locator.locate(db, key);
    const isHeldUp = throttle.isFull || succession.isChanging;
    const mustWait = isHeldUp && !this.#options.isBatched;
    const written = mustWait ? undefined : this.#overwrite(place, update, options);
    if (written !== undefined) return throttle.watch(place.slot, written);
    const change = ownUpdate(update);
    return this.#runWrite(place, (attempt) => this.#update(place, change, options, attempt));
  }

  put(db: number, key: Buffer, request: PutRequest): MaybePromise<VersionVector> {
    const place = this.#parts.locator.locate(db, key);
    const asked = ownRequest(request);
    return this.#runWrite(place, (attempt) => this.#put(place, asked, attempt));
  }

  /** Locking is provided by `gated-coordinator.ts`. */
  exclusive<T>(
    _db: number,
    _keys: readonly Buffer[],
    body: (inside: Coordinator) => MaybePromise<T>,
  ): MaybePromise<T> {
    return body(this);
  }

  scan(db: number, cursor: bigint, count: number, extent?: Extent): MaybePromise<Page> {
    const from = Number(cursor);
    const slots = this.#ownSlots(db, extent);
    if (slots !== undefined) return slots.scan(this.#parts, from, count);
    return scanRing(this.#parts, { db, from, count });
  }

  randomKey(db: number): MaybePromise<Buffer | undefined> {
    return this.#ownSlots(db)?.randomKey(this.#parts) ?? randomKeyOfRing(this.#parts, db);
  }

  counts(db: number, extent?: Extent): MaybePromise<DatabaseCounts> {
    return this.#ownSlots(db, extent)?.count(this.#parts) ?? countRing(this.#parts, db);
  }

  /**
   * Only the cluster database is restricted by slot. Functions are stored in a separate database,
   * which every node needs in full.
   */
  #ownSlots(db: number, extent: Extent = 'own slots'): OwnSlots | undefined {
    const isShown = db === clusterDatabase && extent === 'own slots';
    return isShown ? this.#options.ownSlots : undefined;
  }

  flush(dbs: readonly number[]): MaybePromise<void> {
    return flushRing(this.#parts, dbs);
  }

  coordinatorOf(db: number, keys: readonly Buffer[]): KeysCoordinator {
    const { ring, locator } = this.#parts;
    const firsts = new Set(
      keys.map((key) => ownerRoutes(this.#parts, locator.locate(db, key))[0] ?? ring.self),
    );
    const [first] = firsts;
    if (firsts.size > 1) return 'several';
    return first === undefined || first === ring.self ? 'here' : { peer: ring.idOf(first) };
  }

  holders(db: number, key: Buffer, w: number): MaybePromise<number> {
    return holders(this.#parts, this.#parts.locator.locate(db, key), w);
  }

  holdersOfSlots(slots: readonly number[], w: number): MaybePromise<readonly number[]> {
    return holdersOfSlots(this.#parts, slots, w);
  }

  owners(db: number, key: Buffer): readonly string[] {
    const { ring, locator } = this.#parts;
    return ring.ownersOf(locator.locate(db, key).slot).map((member) => ring.nameOf(member));
  }

  ownPlace(db: number, key: Buffer): number {
    const { ring, locator } = this.#parts;
    const owners = ring.coordinatorsOf(locator.locate(db, key).slot);
    const place = owners.indexOf(ring.self);
    return place < 0 ? owners.length : place;
  }

  explain(db: number, key: Buffer, element?: Element): MaybePromise<Explanation> {
    return explain(this.#parts, this.#parts.locator.locateIn(db, key, element));
  }

  /**
   * Fast path for a plain SET coordinated locally, which consumes its borrowed buffers
   * synchronously. Returns undefined if it does not apply.
   */
  #overwrite(
    place: RecordKey,
    update: Update,
    options: WriteOptions | undefined,
  ): MaybePromise<UpdateResult> | undefined {
    if (options?.context !== undefined || !readsNothing(update)) return undefined;
    if (!isCoordinatedHere(this.#parts, place)) return undefined;
    const { w } = this.#needs(place.db, options?.w);
    const written = this.#here.overwrite(place, update, w);
    if (written !== undefined) this.#parts.counts.writes += 1;
    return written;
  }

  #update(
    place: RecordKey,
    update: Update,
    options: WriteOptions | undefined,
    attempt: Attempt,
  ): MaybePromise<UpdateResult> {
    const needs = this.#needs(place.db, options?.w);
    const context = options?.context;
    const plain = context === undefined && readsNothing(update);
    const routes = plain || context !== undefined ? allRoutes : ownerRoutes;
    const { sinceMs, mayBeginAnew, cohort } = attempt;
    return this.#write(place, {
      routes: () => routes(this.#parts, place),
      needs,
      repeatable: plain && !this.#options.isBatched,
      sinceMs,
      mayBeginAnew,
      cohort,
      what: { op: 'update', update, context },
      decode: decodeUpdateResult,
      here: () => this.#here.update(place, update, { r: needs.r, w: needs.w, sinceMs }, context),
    });
  }

  #put(place: RecordKey, request: PutRequest, attempt: Attempt): MaybePromise<VersionVector> {
    const needs = this.#needs(place.db, request.w);
    return this.#write(place, {
      routes: () => allRoutes(this.#parts, place),
      needs,
      repeatable: false,
      ...attempt,
      what: { op: 'put', request },
      decode: decodeVersionVector,
      here: () => this.#here.put(place, request, { ...needs, sinceMs: attempt.sinceMs }),
    });
  }

  #needs(db: number, w: number | undefined): Needs {
    const usual = this.quorum(db);
    return { r: usual.r, w: w ?? usual.wanted };
  }

  #write<T>(place: RecordKey, plan: ForwardPlan<T>): MaybePromise<T> {
    const { counts, ring } = this.#parts;
    counts.writes += 1;
    const first = ring.coordinatorOf(place.slot) ?? plan.routes()[0];
    if (first === ring.self) return plan.here();
    return forward(this.#parts, this.#forwards, place, plan);
  }
}

/** True if the target node is no longer the coordinator and did not start the write. */
function hasNotBegun(error: unknown): error is RedisError {
  return error instanceof HandedOver || hasCode(error, 'not-coordinator');
}
