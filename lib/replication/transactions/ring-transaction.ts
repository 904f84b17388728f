/**
 * One transaction in a ring, from its arrival to its reply: its deadline, and the backend that it
 * runs on once ring-transaction-manager.ts schedules it. Thousands can be in flight, so it is a single object
 * without closures.
 */
import { hasCode, NotCoordinator } from '../../base/errors.ts';
import { Deferred, type MaybePromise, noop, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { WaitTracker } from '../../base/runtime/wait-tracker.ts';
import type { InFlight } from '../../cluster/leadership/in-flight.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { VersionVector } from '../../model/causal/version-vector.ts';
import type { KeyLocator, RecordKey } from '../../storage/records/record-key.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/staged-record.ts';
import type { Coordinator } from '../coordinator/common/coordinator.ts';
import type { UpdateLimits } from '../coordinator/common/update-core.ts';
import { chooseFlushTimestamp } from '../coordinator/ring-flush.ts';
import type { KeyOwnersView } from './emptied-keys.ts';
import type { Lease } from './leases.ts';
import type { SlotQueueEntry } from './slot-queues.ts';
import type { SpeculativeRuns } from './speculative-runs.ts';
import type { PopRecipient, Transaction, TransactionOptions, UnackedPop } from './transaction.ts';
import {
  newMemberNotReadyError,
  type TransactionCommitter,
  type TransactionCommitterDeps,
  type TransactionRequestState,
} from './transaction-committer.ts';
import {
  type TimedTransaction,
  TransactionDeadline,
  transactionTimeoutError,
} from './transaction-deadline.ts';
import {
  type ExecutionBackend,
  type TransactionOutcome,
  TransactionRunner,
} from './transaction-runner.ts';
import type { TransactionView } from './transaction-view.ts';

export interface RingTransactionDeps extends TransactionCommitterDeps {
  readonly locator: KeyLocator;
  readonly longWaits: WaitTracker;
  readonly inFlight: InFlight;
}

/** State shared by all ring transactions of a node. */
export interface SharedTransactionState {
  readonly deps: RingTransactionDeps;
  readonly outside: Coordinator;
  readonly owners: KeyOwnersView;
  readonly commits: TransactionCommitter;
  /** Queues an attempt, which runs once its keys are leased and read. */
  join(waiting: QueuedAttempt): void;
}

/** The time, records and lease with which an attempt executes. */
export interface AttemptContext {
  readonly atMs: number;
  readonly speculative: SpeculativeRuns;
  readonly lease: Lease;
}

/** A transaction attempt that is queued for its keys. */
export interface QueuedAttempt extends SlotQueueEntry {
  /** When the attempt was queued, on the monotonic clock. */
  readonly sinceMs: number;
  readonly recordKeys: readonly RecordKey[];
  /** The declared keys, by which the transaction was routed to this node. */
  readonly declaredKeys: readonly RecordKey[];
  readonly needs: TransactionOptions;
  readonly request: TransactionRequestState;
  /** True if summaries may be used in place of evicted collections. */
  readonly usesSummaries: boolean;
  /** Set after a shared read has failed, so that the attempt is retried on its own. */
  runsAlone: boolean;
  run(basis: AttemptContext): void;
}

/**
 * Thrown if this node has stalled since the transaction arrived. Another node may have run it in
 * the meantime, and later writes may have been applied.
 */
const stalledError = new NotCoordinator();

export class RingTransaction<T>
  implements TransactionRequestState, TimedTransaction, ExecutionBackend
{
  readonly answer = new Deferred<T>();
  readonly timedOut = new Deferred<void>();
  readonly sinceMs: number;
  readonly needs: TransactionOptions;
  readonly recordKeys: readonly RecordKey[];
  readonly deadline: TransactionDeadline;
  delivery: TransactionRequestState['delivery'];
  pop: UnackedPop | undefined;
  readonly limits: UpdateLimits;
  nowMs = 0;
  usesSummaries = true;
  readonly #shared: SharedTransactionState;
  readonly #deps: RingTransactionDeps;
  readonly #body: (txn: Transaction) => T;
  readonly #reroute: (() => MaybePromise<T>) | undefined;
  /** The context of the latest attempt. */
  #basis: AttemptContext | undefined;
  #hasJoined = false;
  #isHeldUp = false;

  /** For the parameters, see `TransactionManager.run`. */
  constructor(
    shared: SharedTransactionState,
    needs: TransactionOptions,
    body: (txn: Transaction) => T,
    reroute: (() => MaybePromise<T>) | undefined,
  ) {
    const { deps } = shared;
    this.#shared = shared;
    this.#deps = deps;
    this.#body = body;
    this.#reroute = reroute;
    this.needs = needs;
    this.limits = deps.settings().limits;
    // Copy the borrowed keys, because the transaction may be retried later.
    this.recordKeys = needs.keys.map(({ db, key }) => deps.locator.locate(db, key));
    this.sinceMs = deps.system.clock.monotonicMs();
    this.deadline = new TransactionDeadline(deps, this);
  }

  get recipient(): PopRecipient | undefined {
    return this.needs.recipient;
  }

  get outside(): Coordinator {
    return this.#shared.outside;
  }

  get owners(): KeyOwnersView {
    return this.#shared.owners;
  }

  get locator(): KeyLocator {
    return this.#deps.locator;
  }

  begin(): void {
    const { clock } = this.#deps.system;
    const beganMs = clock.monotonicMs();
    this.nowMs = clock.wallMs();
    this.#basis = undefined;
    this.#hasJoined = false;
    runWithCallbacks(
      () => new TransactionRunner(this, this.recordKeys, this.#body).start(),
      (value) => this.#settle(value, beganMs),
      (error) => this.#fail(error),
    );
  }

  #settle(value: T, beganMs: number): void {
    this.#deps.longWaits.recordAll('quorum', beganMs, () =>
      this.recordKeys.map(({ slot }) => slot),
    );
    this.deadline.cancel();
    if (this.answer.pending && this.pop !== undefined) this.recipient?.addPop(this.pop);
    this.answer.resolve(value);
  }

  #fail(error: unknown): void {
    const { answer } = this;
    if (error === newMemberNotReadyError && answer.pending) {
      this.#deps.ring.nextChange().listen(() => this.begin(), noop);
      return;
    }
    this.deadline.cancel();
    const isRefused = hasCode(error, 'not-coordinator');
    const isForOthers = isRefused && error !== stalledError;
    if (this.#reroute === undefined || !isForOthers || !answer.pending) answer.reject(error);
    else answer.resolveWith(this.#reroute);
  }

  isLoading(): boolean {
    const { collections } = this.#deps.replica.elements;
    return (
      this.delivery === undefined &&
      this.recordKeys.some((recordKey) => collections.isLoading(recordKey))
    );
  }

  timeOut(): void {
    this.timedOut.resolve();
    this.answer.reject(this.delivery?.uncertainError ?? transactionTimeoutError());
  }

  withRecords<A>(
    needed: readonly RecordKey[],
    turn: (open: OpenStagedRecord) => A,
  ): MaybePromise<A> {
    const sinceMs = this.#deps.system.clock.monotonicMs();
    const waiting = new PendingAttempt(this, needed, turn, sinceMs, this.#hasJoined);
    this.#hasJoined = true;
    this.#shared.join(waiting);
    return waiting.answer;
  }

  /** Called when an attempt is about to execute. */
  beginAttempt(basis: AttemptContext): void {
    this.#basis = basis;
    this.nowMs = basis.atMs;
    this.#isHeldUp = this.#deps.leadership.stalledSince(this.sinceMs);
  }

  commit(outcome: TransactionOutcome): MaybePromise<void> {
    const { decisions, inFlight } = this.#deps;
    // A peer retries rejected writes, so a read pipelined after them must be rejected too, to
    // preserve the order.
    const isForPeer = this.recipient?.isRemote === true;
    const changes = outcome.changed.length + outcome.flushes.size;
    if (this.#isHeldUp && (changes > 0 || isForPeer)) throw stalledError;
    this.deadline.renew(outcome.changed.length);
    const terms = { leaseId: this.#basis?.lease.id ?? 0, needs: this.needs, request: this };
    return decisions.track(inFlight.track(this.#shared.commits.commit(outcome, terms)));
  }

  speculativeRecord(recordKey: RecordKey): StagedRecord {
    return (
      this.#basis?.speculative.guess(recordKey) ??
      this.#deps.replica.staging.openSpeculative(recordKey, this.nowMs)
    );
  }

  keepSpeculative(view: TransactionView): void {
    this.#basis?.speculative.keep(view);
  }

  beforeRerun(answers: MaybePromise<void>, keyCount: number): void {
    this.deadline.suspendUntil(answers, keyCount);
  }

  mayLoad({ slot }: RecordKey): boolean {
    return this.#deps.ring.isOwner(slot);
  }

  heartbeat(steps?: number): void {
    this.#deps.leadership.heartbeat(steps);
  }

  withoutTrimmedActors(recordKey: RecordKey, context: VersionVector): VersionVector {
    return this.#deps.replica.prunedActors.stripFromContext(recordKey, context);
  }

  /**
   * Returns a flush timestamp above every member's, and above any newer write that the transaction
   * has read.
   */
  issueFlushTimestamp(
    txn: Pick<Transaction, 'once'>,
    dbs: readonly number[],
    read: readonly StagedRecord[],
  ): Timestamp {
    const { replica, system, newestTimestamp } = this.#deps;
    const newest = txn.once(() => chooseFlushTimestamp(this.#deps, dbs));
    const { clock } = replica.dotSource;
    for (const { vv } of read) replica.peerTimestamps.observe(vv);
    clock.advanceTo(Math.max(newest, newestTimestamp()));
    return clock.tick(system.clock.wallMs());
  }
}

class PendingAttempt<T, A> implements QueuedAttempt {
  readonly answer = new Deferred<A>();
  readonly request: RingTransaction<T>;
  readonly recordKeys: readonly RecordKey[];
  readonly slots: readonly number[];
  readonly sinceMs: number;
  readonly isRerun: boolean;
  runsAlone = false;
  readonly #turn: (open: OpenStagedRecord) => A;

  constructor(
    request: RingTransaction<T>,
    recordKeys: readonly RecordKey[],
    turn: (open: OpenStagedRecord) => A,
    sinceMs: number,
    isAgain: boolean,
  ) {
    this.request = request;
    this.recordKeys = recordKeys;
    this.slots = recordKeys.map(({ slot }) => slot);
    this.#turn = turn;
    this.sinceMs = sinceMs;
    this.isRerun = isAgain;
  }

  get declaredKeys(): readonly RecordKey[] {
    return this.request.recordKeys;
  }

  get needs(): TransactionOptions {
    return this.request.needs;
  }

  get usesSummaries(): boolean {
    return this.request.usesSummaries;
  }

  run(basis: AttemptContext): void {
    this.request.beginAttempt(basis);
    this.answer.resolveWith(() => this.#turn(basis.speculative.open));
  }

  advance(): void {
    this.request.deadline.advance();
  }

  fail(error: unknown): void {
    this.answer.reject(error);
  }
}
