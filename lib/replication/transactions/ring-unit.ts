/**
 * One transaction in a ring, from its arrival to its reply: its deadline, and the backend that it
 * runs on once ring-units.ts schedules it. Thousands can be in flight, so it is a single object
 * without closures.
 */
import { hasCode, NotCoordinator } from '../../base/errors.ts';
import { Deferred, type MaybePromise, noop, runWithCallbacks } from '../../base/later.ts';
import type { WaitTracker } from '../../base/runtime/long-waits.ts';
import type { InFlight } from '../../cluster/leadership/under-way.ts';
import type { Timestamp } from '../../model/causal/stamp-clock.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/place.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/draft.ts';
import type { Coordinator } from '../coordinator/common/coordinator.ts';
import type { UpdateLimits } from '../coordinator/common/update-core.ts';
import { newestOfRing } from '../coordinator/ring-flush.ts';
import type { Owners } from './emptied-keys.ts';
import type { Loan } from './loans.ts';
import type { Turn } from './slot-turns.ts';
import type { Parcel, Recipient, Unit, UnitNeeds } from './unit.ts';
import { awaitsNewcomers, type CommitParts, type Life, type UnitCommits } from './unit-commits.ts';
import { late, type Timed, UnitDeadline } from './unit-deadline.ts';
import { type Outcome, type UnitGround, UnitRun } from './unit-run.ts';
import type { UnitView } from './unit-view.ts';
import type { VoidRuns } from './void-runs.ts';

export interface UnitParts extends CommitParts {
  readonly locator: KeyLocator;
  readonly longWaits: WaitTracker;
  readonly underWay: InFlight;
}

/** State shared by all ring transactions of a node. */
export interface UnitSurroundings {
  readonly parts: UnitParts;
  readonly outside: Coordinator;
  readonly owners: Owners;
  readonly commits: UnitCommits;
  /** Queues an attempt, which runs once its keys are leased and read. */
  join(waiting: Waiting): void;
}

/** The time, records and lease with which an attempt executes. */
export interface Basis {
  readonly atMs: number;
  readonly voids: VoidRuns;
  readonly loan: Loan;
}

/** A transaction attempt that is queued for its keys. */
export interface Waiting extends Turn {
  /** When the attempt was queued, on the monotonic clock. */
  readonly sinceMs: number;
  readonly places: readonly RecordKey[];
  /** The declared keys, by which the transaction was routed to this node. */
  readonly known: readonly RecordKey[];
  readonly needs: UnitNeeds;
  readonly life: Life;
  /** True if summaries may be used in place of evicted collections. */
  readonly usesSummaries: boolean;
  /** Set after a shared read has failed, so that the attempt is retried on its own. */
  isAlone: boolean;
  run(basis: Basis): void;
}

/**
 * Thrown if this node has stalled since the transaction arrived. Another node may have run it in
 * the meantime, and later writes may have been applied.
 */
const heldUp = new NotCoordinator();

export class RingUnit<T> implements Life, Timed, UnitGround {
  readonly answer = new Deferred<T>();
  readonly isOver = new Deferred<void>();
  readonly sinceMs: number;
  readonly needs: UnitNeeds;
  readonly places: readonly RecordKey[];
  readonly deadline: UnitDeadline;
  delivery: Life['delivery'];
  parcel: Parcel | undefined;
  readonly limits: UpdateLimits;
  nowMs = 0;
  usesSummaries = true;
  readonly #around: UnitSurroundings;
  readonly #parts: UnitParts;
  readonly #body: (unit: Unit) => T;
  readonly #elsewhere: (() => MaybePromise<T>) | undefined;
  /** The context of the latest attempt. */
  #basis: Basis | undefined;
  #hasJoined = false;
  #isHeldUp = false;

  /** For the parameters, see `TransactionManager.run`. */
  constructor(
    around: UnitSurroundings,
    needs: UnitNeeds,
    body: (unit: Unit) => T,
    elsewhere: (() => MaybePromise<T>) | undefined,
  ) {
    const { parts } = around;
    this.#around = around;
    this.#parts = parts;
    this.#body = body;
    this.#elsewhere = elsewhere;
    this.needs = needs;
    this.limits = parts.settings().limits;
    // Copy the borrowed keys, because the transaction may be retried later.
    this.places = needs.keys.map(({ db, key }) => parts.locator.locate(db, key));
    this.sinceMs = parts.system.clock.monotonicMs();
    this.deadline = new UnitDeadline(parts, this);
  }

  get recipient(): Recipient | undefined {
    return this.needs.recipient;
  }

  get outside(): Coordinator {
    return this.#around.outside;
  }

  get owners(): Owners {
    return this.#around.owners;
  }

  get locator(): KeyLocator {
    return this.#parts.locator;
  }

  begin(): void {
    const { clock } = this.#parts.system;
    const beganMs = clock.monotonicMs();
    this.nowMs = clock.wallMs();
    this.#basis = undefined;
    this.#hasJoined = false;
    runWithCallbacks(
      () => new UnitRun(this, this.places, this.#body).start(),
      (value) => this.#settle(value, beganMs),
      (error) => this.#fail(error),
    );
  }

  #settle(value: T, beganMs: number): void {
    this.#parts.longWaits.recordAll('quorum', beganMs, () => this.places.map(({ slot }) => slot));
    this.deadline.cancel();
    if (this.answer.pending && this.parcel !== undefined) this.recipient?.expects(this.parcel);
    this.answer.resolve(value);
  }

  #fail(error: unknown): void {
    const { answer } = this;
    if (error === awaitsNewcomers && answer.pending) {
      this.#parts.ring.nextChange().listen(() => this.begin(), noop);
      return;
    }
    this.deadline.cancel();
    const isRefused = hasCode(error, 'not-coordinator');
    const isForOthers = isRefused && error !== heldUp;
    if (this.#elsewhere === undefined || !isForOthers || !answer.pending) answer.reject(error);
    else answer.resolveWith(this.#elsewhere);
  }

  isLoading(): boolean {
    const { collections } = this.#parts.replica.elements;
    return this.delivery === undefined && this.places.some((place) => collections.isLoading(place));
  }

  timeOut(): void {
    this.isOver.resolve();
    this.answer.reject(this.delivery?.uncertainty ?? late());
  }

  together<A>(needed: readonly RecordKey[], turn: (open: OpenStagedRecord) => A): MaybePromise<A> {
    const sinceMs = this.#parts.system.clock.monotonicMs();
    const waiting = new WaitingRun(this, needed, turn, sinceMs, this.#hasJoined);
    this.#hasJoined = true;
    this.#around.join(waiting);
    return waiting.answer;
  }

  /** Called when an attempt is about to execute. */
  standOn(basis: Basis): void {
    this.#basis = basis;
    this.nowMs = basis.atMs;
    this.#isHeldUp = this.#parts.leadership.stalledSince(this.sinceMs);
  }

  commit(outcome: Outcome): MaybePromise<void> {
    const { decisions, underWay } = this.#parts;
    // A peer retries rejected writes, so a read pipelined after them must be rejected too, to
    // preserve the order.
    const isForPeer = this.recipient?.isElsewhere === true;
    const changes = outcome.changed.length + outcome.flushes.size;
    if (this.#isHeldUp && (changes > 0 || isForPeer)) throw heldUp;
    this.deadline.renew(outcome.changed.length);
    const terms = { loan: this.#basis?.loan.id ?? 0, needs: this.needs, life: this };
    return decisions.track(underWay.track(this.#around.commits.commit(outcome, terms)));
  }

  guess(place: RecordKey): StagedRecord {
    return (
      this.#basis?.voids.guess(place) ??
      this.#parts.replica.staging.openSpeculative(place, this.nowMs)
    );
  }

  keepVoid(view: UnitView): void {
    this.#basis?.voids.keep(view);
  }

  awaits(answers: MaybePromise<void>, keyCount: number): void {
    this.deadline.awaits(answers, keyCount);
  }

  mayLoad({ slot }: RecordKey): boolean {
    return this.#parts.ring.isOwner(slot);
  }

  goesOn(steps?: number): void {
    this.#parts.leadership.heartbeat(steps);
  }

  withoutForgotten(place: RecordKey, context: VersionVector): VersionVector {
    return this.#parts.replica.prunedActors.stripFromContext(place, context);
  }

  /**
   * Returns a flush timestamp above every member's, and above any newer write that the transaction
   * has read.
   */
  drawStamp(
    unit: Pick<Unit, 'once'>,
    dbs: readonly number[],
    read: readonly StagedRecord[],
  ): Timestamp {
    const { replica, system, newestStamp } = this.#parts;
    const newest = unit.once(() => newestOfRing(this.#parts, dbs));
    const { clock } = replica.dotSource;
    for (const { vv } of read) replica.peerTimestamps.observe(vv);
    clock.advanceTo(Math.max(newest, newestStamp()));
    return clock.tick(system.clock.wallMs());
  }
}

class WaitingRun<T, A> implements Waiting {
  readonly answer = new Deferred<A>();
  readonly life: RingUnit<T>;
  readonly places: readonly RecordKey[];
  readonly slots: readonly number[];
  readonly sinceMs: number;
  readonly isAgain: boolean;
  isAlone = false;
  readonly #turn: (open: OpenStagedRecord) => A;

  constructor(
    life: RingUnit<T>,
    places: readonly RecordKey[],
    turn: (open: OpenStagedRecord) => A,
    sinceMs: number,
    isAgain: boolean,
  ) {
    this.life = life;
    this.places = places;
    this.slots = places.map(({ slot }) => slot);
    this.#turn = turn;
    this.sinceMs = sinceMs;
    this.isAgain = isAgain;
  }

  get known(): readonly RecordKey[] {
    return this.life.places;
  }

  get needs(): UnitNeeds {
    return this.life.needs;
  }

  get usesSummaries(): boolean {
    return this.life.usesSummaries;
  }

  run(basis: Basis): void {
    this.life.standOn(basis);
    this.answer.resolveWith(() => this.#turn(basis.voids.open));
  }

  advance(): void {
    this.life.deadline.advance();
  }

  fail(error: unknown): void {
    this.answer.reject(error);
  }
}
