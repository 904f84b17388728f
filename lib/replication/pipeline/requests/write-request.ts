/** A request in the write pipeline, with the state that the stages share. */

import type { ErrorCode } from '../../../base/error-codes.ts';
import { hasCode, RedisError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { Deferred } from '../../../base/maybe-promise.ts';
import type { System, Timer } from '../../../base/runtime/interfaces.ts';
import { postponedPollMs } from '../../../cluster/transport/busy-periods.ts';
import type { Transport } from '../../../cluster/transport/transport.ts';
import type { VisibleValue } from '../../../model/strings/update.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import type { PointLookupMode } from '../../../storage/replica/point-lookup.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { StagedRecord } from '../../../storage/replica/staged-record.ts';
import { timeoutForSize } from '../../messaging/deadlines.ts';
import type { TimeoutListener, TimeoutQueue } from '../../messaging/timeout-queue.ts';
import { defaultPolicy, type QuorumPolicy } from '../../operations/quorum-policy.ts';
import type { RequestIdentity } from '../../operations/request-identity.ts';
import type { OperationSettings } from '../../quorum/deps.ts';
import { announcedCoordinators, type Coordinators } from '../../quorum/routes.ts';
import { RemoteLogs } from '../../transactions/remote-logs.ts';
import { StepCache } from '../../transactions/step-cache.ts';
import type { PopRecipient, UnackedPop } from '../../transactions/transaction.ts';
import type { TransactionAttempt } from '../../transactions/transaction-attempt.ts';

/**
 * Who submitted a request, which determines the stages that precede its lock.
 *
 *   client     admitted and routed
 *   nested     only routed: it is part of a command that was admitted already
 *   peer       neither: its sender did both
 *   internal   neither: this node's own work on keys that it owns
 */
export type RequestOrigin = 'client' | 'nested' | 'peer' | 'internal';

/**
 * How a request depends on the current value of its keys.
 *
 *   modify     it needs the value from a read quorum
 *   overwrite  it replaces any value, as a plain SET does, so repeating it is harmless
 *   context    it replaces the siblings that its causal context covers
 */
export type Access = 'modify' | 'overwrite' | 'context';

/** The commit modes, each of which has a file in modes/. */
export type ModeName = 'single-node' | 'direct' | 'ordered' | 'participant';

/** The entrance of the pipeline. */
export interface Submitter {
  /** Returns the request's result once its writes are committed. */
  submit<T>(request: WriteRequest<T>): MaybePromise<T>;
}

/** The reply stage. */
export interface RequestListener {
  reply<T>(request: WriteRequest<T>, value: T): void;
  replyWithError(request: WriteRequest, error: unknown): void;
}

/** What a request is waiting for, if that affects how it times out. */
export interface RequestWait {
  /** Called at the deadline. Returns the error to report, or undefined to keep waiting. */
  expire(request: WriteRequest): RedisError | undefined;
}

/** A proposal of this node that contains the request, and whose outcome is unknown. */
export interface Doubt extends Pick<RequestIdentity, 'sentAtMs'> {
  /** The newest layout whose owners voted on the proposal, and so would have its receipt. */
  readonly layout: number;
  readonly proposalId: number;
  /** Delivers the result, because the proposal has turned out to be chosen. */
  complete(): void;
}

export interface DeadlineDeps {
  readonly deadline: TimeoutQueue;
  readonly settings: () => OperationSettings;
  readonly system: System;
  readonly transport: Pick<Transport, 'busy'>;
}

/** While its queue advances, a request may wait for this many request timeouts. */
export const queueTimeouts = 2;
const noCoordinators = announcedCoordinators({ coordinatorOf: () => undefined });
/** Shared by the requests that never wait for a step. */
const noSteps = new StepCache();
const noSlots: readonly number[] = [];
const resultCodes: ReadonlySet<ErrorCode> = new Set([
  'generic',
  'wrong-type',
  'no-group',
  'already-exists',
  'other',
]);

export abstract class WriteRequest<T = unknown> implements TimeoutListener {
  readonly result: Deferred<T> = new Deferred<T>();
  readonly origin: RequestOrigin;
  readonly access: Access;
  /** The keys to lock and load. An attempt that needs further keys adds them. */
  recordKeys: readonly RecordKey[];
  /** The distinct slots of the declared keys. Empty on a single node. */
  slots: readonly number[] = noSlots;
  /** The commit mode of the current attempt, and that mode's view of the coordinators. */
  mode: ModeName = 'single-node';
  coordinators: Coordinators = noCoordinators;
  isPending = true;
  hasExecuted = false;
  /** True while a lease keeps the local copy of the keys equal to a read quorum's. */
  isCurrent = false;
  /** Set if the request has remote keys, or after a shared load has failed. */
  runsAlone = false;
  /**
   * True if the request executes without a lease from its key's coordinator, because that node is
   * down or has refused it. It may then conflict with concurrent writes.
   */
  skipsLease = false;
  policy: QuorumPolicy = defaultPolicy;
  /** Set once an ordered request has been forwarded. */
  identity: RequestIdentity | undefined;
  /** True if the request depends on its keys, but executes without a read quorum. */
  isSloppy = false;
  /** Cleared if provisional metadata could not be resolved, so that a read can proceed. */
  resolvesMetadata = true;
  /** The position in this node's arrival order; see `RerouteQueue`. */
  sequence = 0;
  /** The distance in `sequence` to the ordered request that was in flight on the slot, or 0. */
  followsBy = 0;
  /** The member to which the current attempt was routed. */
  member: number | undefined;
  /** Created when the first attempt fails. */
  retries: RetryState | undefined;
  waitsFor: RequestWait | undefined;
  /** The number of times that a transaction has run speculatively. */
  reruns = 0;
  /** Created when a transaction first runs on a node that does not own every key. */
  remoteLogs: RemoteLogs | undefined;
  /** The times of arrival, admission and expiry on the monotonic clock. Unused on a single node. */
  arrivedAtMs = 0;
  sinceMs = 0;
  deadlineMs = 0;
  /** See `RerouteTicket`. */
  graceMs = 0;
  #listener: RequestListener | undefined;
  #deps: DeadlineDeps | undefined;
  #hadTimeToCommit = false;
  #timer: Timer | undefined;

  constructor(origin: RequestOrigin, access: Access, recordKeys: readonly RecordKey[]) {
    this.origin = origin;
    this.access = access;
    this.recordKeys = recordKeys;
  }

  /** The quorums, if they differ from the database's defaults. */
  abstract get r(): number | undefined;
  abstract get w(): number | undefined;
  abstract get isReadOnly(): boolean;
  abstract get isForwardable(): boolean;
  /** See `TransactionTraits`. */
  abstract get declaresAllKeys(): boolean;
  abstract get editsString(): boolean;
  /** The size of the value to be written, if it is known. Large values get more time. */
  abstract get valueBytes(): number;

  /** Runs the request. It may be called again, and must affect nothing but `txn`. */
  abstract execute(txn: TransactionAttempt): T;
  /** Returns the new value of the key at `index`, if the request consists of plain SETs only. */
  abstract plainValueAt(index: number): VisibleValue | undefined;
  /** Returns the result of such a request. */
  abstract plainResult(rows: readonly StagedRow[]): unknown;
  /** True if the request does not depend on the key's current value (sloppy-quorum.ts). */
  abstract ignoresValue(recordKey: RecordKey): boolean;
  /** Copies any borrowed buffers, because the request outlives the call that submitted it. */
  abstract retainBuffers(): void;
  /** Decodes the result from the node that executed the request. */
  abstract decodeResult(bytes: Buffer): T;
  /** Encodes a result for `decodeResult`, or returns undefined if the request has no such form. */
  abstract encodeResult(value: T, pop: UnackedPop | undefined): Buffer | undefined;

  /**
   * Adds the data that a speculative run was missing. `mayLoad` is false for keys that are not
   * available on this node. Throws if the request exceeds a limit.
   */
  abstract prepareRerun(
    attempt: TransactionAttempt,
    mayLoad: (recordKey: RecordKey) => boolean,
  ): void;
  /** True if the request may replace a collection, whose elements it must then supersede. */
  abstract mayReplaceCollection(staged: StagedRecord): boolean;

  /** True if the previous attempt has failed because its executor did not coordinate. */
  get wasRerouted(): boolean {
    return this.retries !== undefined && hasCode(this.retries.lastError, 'not-coordinator');
  }

  /** The results of the asynchronous steps that earlier runs have started. */
  get steps(): StepCache {
    return noSteps;
  }

  /** Set if the request needs only some elements of its collections. */
  get looksUp(): PointLookupMode | undefined {
    return undefined;
  }

  /** Produces the result from separate requests for each key, which are not atomic together. */
  get keyByKey(): (() => MaybePromise<T>) | undefined {
    return undefined;
  }

  /** Produces the result if no node can execute the request. */
  get otherwise(): (() => MaybePromise<T>) | undefined {
    return undefined;
  }

  /** See `TransactionOptions`. */
  get executor(): string | undefined {
    return undefined;
  }

  get recipient(): PopRecipient | undefined {
    return undefined;
  }

  /** True if the request gets more time while it makes progress. A write to one string does not. */
  get isExtensible(): boolean {
    return false;
  }

  /** True if the request can use keys that the executing node does not own. */
  get maySpanGroups(): boolean {
    return false;
  }

  /** Returns the logs of remote keys for a run under this lease. */
  beginRemoteRun(lease: object | undefined): RemoteLogs {
    this.remoteLogs ??= new RemoteLogs();
    this.remoteLogs.beginRun(lease);
    return this.remoteLogs;
  }

  get isRouted(): boolean {
    return this.origin === 'client' || this.origin === 'nested';
  }

  get doubts(): readonly Doubt[] | undefined {
    return this.retries?.doubts;
  }

  /** Returns the retry state, which is created when it is first needed. */
  retryState(): RetryState {
    this.retries ??= {
      reroutes: 0,
      excluded: [],
      uncertainty: undefined,
      lastError: undefined,
      doubts: undefined,
      isFinal: false,
      needsDirectCommit: false,
    };
    return this.retries;
  }

  addDoubt(doubt: Doubt, uncertainty: RedisError): void {
    const retries = this.retryState();
    retries.doubts = [...(retries.doubts ?? []), doubt];
    retries.uncertainty = uncertainty;
  }

  /** Ends the request with this error, whatever happened to its earlier attempts. */
  abandon(error: unknown): void {
    this.retryState().isFinal = true;
    this.fail(error);
  }

  enter(listener: RequestListener): void {
    this.#listener = listener;
  }

  succeed(value: T): void {
    if (this.isPending) this.#listener?.reply(this, value);
  }

  /** Ends the current attempt. The request stays pending if it is routed again. */
  fail(error: unknown): void {
    this.waitsFor = undefined;
    if (this.isPending) this.#listener?.replyWithError(this, error);
  }

  finish(): void {
    this.isPending = false;
    this.#timer?.cancel();
  }

  /** Keeps `deadlineMs` if the submitter has set it. */
  startDeadline(deps: DeadlineDeps, nowMs: number): void {
    this.#deps = deps;
    this.sinceMs = nowMs;
    this.deadlineMs ||= nowMs + timeoutForSize(deps, this.valueBytes);
    this.#timer = deps.deadline.add(this, nowMs);
  }

  /** Leaves the request at least one more timeout, plus `extraMs`. */
  extendDeadline(extraMs = 0): void {
    if (this.#deps === undefined) return;
    const { settings, system } = this.#deps;
    const deadlineMs = system.clock.monotonicMs() + settings().timeoutMs + extraMs;
    this.deadlineMs = Math.max(this.deadlineMs, deadlineMs);
  }

  /**
   * Call after each execution. A request executes again if its commit is postponed or its proposal
   * loses, which must not extend the deadline indefinitely.
   */
  allowTimeToCommit(extraMs: number): void {
    if (!this.isExtensible || (this.#hadTimeToCommit && !this.isWithin(queueTimeouts))) return;
    this.#hadTimeToCommit = true;
    this.extendDeadline(extraMs);
  }

  onQueueAdvanced(): void {
    if (this.isExtensible && this.isWithin(queueTimeouts)) this.extendDeadline();
  }

  /** True if the request was admitted less than this many timeouts ago. */
  isWithin(timeouts: number): boolean {
    if (this.#deps === undefined) return true;
    const { settings, system, transport } = this.#deps;
    const cutoffMs = transport.busy.cutoffMs(system.clock.monotonicMs());
    return cutoffMs - this.sinceMs < timeouts * settings().timeoutMs;
  }

  isOverdue(nowMs: number): boolean {
    return this.#deps !== undefined && this.#deps.transport.busy.cutoffMs(nowMs) >= this.deadlineMs;
  }

  /** Requests share one timer. Only those that outlive the usual timeout get their own. */
  onTimeout(): void {
    if (this.#deps === undefined) return;
    const { clock, timers } = this.#deps.system;
    if (this.isOverdue(clock.monotonicMs())) {
      const error =
        this.waitsFor === undefined ? requestTimeoutError() : this.waitsFor.expire(this);
      if (error === undefined) this.extendDeadline();
      else this.fail(error);
    }
    if (!this.isPending) return;
    const nowMs = clock.monotonicMs();
    const isPostponed = nowMs >= this.deadlineMs && !this.isOverdue(nowMs);
    const leftMs = isPostponed ? postponedPollMs : Math.max(1, this.deadlineMs - nowMs);
    this.#timer = timers.after(leftMs, () => this.onTimeout());
  }
}

export interface RetryState {
  reroutes: number;
  /** Members that could not execute the request, and are not tried again. */
  readonly excluded: number[];
  uncertainty: RedisError | undefined;
  lastError: unknown;
  doubts: readonly Doubt[] | undefined;
  isFinal: boolean;
  /** True if the request cannot use ordered commit, for example because it flushes a database. */
  needsDirectCommit: boolean;
}

/** True for an error that a command has returned after it has run. */
export function isResultError(error: unknown): boolean {
  return error instanceof RedisError && (error.isResult || resultCodes.has(error.code));
}

/** The error for a request that timed out before it wrote anything. */
export function requestTimeoutError(): RedisError {
  return new RedisError('CLUSTERDOWN timed out locking or reading the keys; nothing was written');
}
