/**
 * Replicates one transaction until W nodes hold it. Each owner stores it atomically, and all
 * transactions for an owner in one tick share a message.
 *
 * Fallbacks, layout changes and unseen siblings concern individual records. When one of them is
 * involved, each record continues as a `Replication` with the acknowledgements received so far.
 */

import type { ByteWriter } from '../../../base/byte-writer.ts';
import { emptyBytes } from '../../../base/bytes.ts';
import { RedisError, StoreError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { andThen, awaitAll, Deferred, runWithCallbacks } from '../../../base/maybe-promise.ts';
import type { InFlight, OperationCohort } from '../../../cluster/leadership/in-flight.ts';
import type { Record } from '../../../model/causal/record.ts';
import { isSameSet } from '../../../model/ring/preference-list.ts';
import type { CommitWaiter } from '../../../storage/engine/write-batch.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { topLevelKeyId } from '../../../storage/records/record-key.ts';
import { readRecord } from '../../../storage/records/stored-record.ts';
import { transferMs } from '../../messaging/deadlines.ts';
import { maxMessageBytes } from '../../messaging/outbox.ts';
import type {
  BatchedRequest,
  BatchTarget,
  RequestBatcher,
} from '../../messaging/request-batcher.ts';
import type { UpdateResult } from '../../operations/coordinator.ts';
import { isStrict } from '../../operations/quorum-policy.ts';
import type { PopEntry } from '../../pops/pop-messages.ts';
import type { LeadershipView } from '../../quorum/deps.ts';
import type { PendingCommits } from '../../quorum/pending-commits.ts';
import { uncertainWriteError } from '../../quorum/quorum-errors.ts';
import type { UnreplicatedTransactions } from '../../quorum/unreplicated-transactions.ts';
import { commitStatus, encodeCommit } from '../../replicator/commit-messages.ts';
import type { ReplicationDeps, ReplicationOptions } from '../../replicator/replication.ts';
import { Replication, storeLocalHints } from '../../replicator/replication.ts';
import type { Execution } from '../execute/execution.ts';
import { KeyRequest } from '../requests/key-request.ts';
import { allowsSloppyQuorum, isStringWrite } from '../requests/sloppy-quorum.ts';
import type { RequestWait, WriteRequest } from '../requests/write-request.ts';

export interface QuorumCommitDeps extends ReplicationDeps {
  readonly commitMessages: RequestBatcher;
  readonly decisions: InFlight;
  readonly inFlight: InFlight;
  readonly leadership: Pick<LeadershipView, 'heartbeat'>;
  readonly pendingCommits: PendingCommits;
  readonly unreplicated: UnreplicatedTransactions;
  /** Writes `first` again so that it supersedes the winning siblings in `unseen`. */
  secondRound(
    request: WriteRequest,
    recordKey: RecordKey,
    first: Record,
    unseen: readonly Record[],
  ): MaybePromise<UpdateResult>;
}

/** The rows of a transaction, or those of its rows that have the same owners. */
type CommittedRows = Pick<Execution, 'request' | 'batch' | 'store' | 'read' | 'rows' | 'value'>;

export class QuorumCommit implements BatchedRequest, CommitWaiter, RequestWait {
  readonly #deps: QuorumCommitDeps;
  readonly #executed: CommittedRows;
  readonly #w: number;
  readonly #pop: PopEntry | undefined;
  readonly #owners: readonly number[];
  readonly #layout: number;
  readonly #number: number;
  readonly #inFlight: OperationCohort;
  readonly #decisions: OperationCohort;
  /** Cleared once it has been told the outcome. */
  #waiter: CommitWaiter | undefined;
  #body: Buffer = emptyBytes;
  /** One bit for each owner that holds the transaction. */
  #holders = 0;
  #holderCount = 0;
  /** Number of owners that may still respond, including this node. */
  #awaited = 1;
  #local: 'pending' | 'stored' | 'failed' | 'remote' = 'pending';
  #perRecord: readonly Replication[] | undefined;
  /** For a transaction on several keys, resolves when they may be read individually. */
  #settled: Deferred<void> | undefined;

  constructor(
    deps: QuorumCommitDeps,
    executed: CommittedRows,
    w: number,
    pop: PopEntry | undefined,
    waiter: CommitWaiter,
  ) {
    const { batch, rows } = executed;
    this.#deps = deps;
    this.#executed = executed;
    this.#w = w;
    this.#pop = pop;
    this.#waiter = waiter;
    this.#owners = deps.ring.ownersOf(rows[0]?.recordKey.slot ?? 0);
    this.#layout = deps.ring.version;
    this.#number = deps.pendingCommits.begin(rows);
    this.#inFlight = deps.inFlight.begin(batch?.inFlight);
    this.#decisions = deps.decisions.begin(batch?.decisions);
  }

  /** Sends the transaction, and then stores it (rule: send before logging). */
  start(): void {
    const { request, rows, store } = this.#executed;
    request.waitsFor = this;
    if (rows[0]?.isRemote) this.#local = 'remote';
    else if (rows.length > 1) this.#hideUntilSettled();
    if (this.#mayShareMessage()) this.#send();
    else this.#continuePerRecord();
    if (this.#local !== 'remote') store.write(rows, this);
    else this.#onResponded();
  }

  #hideUntilSettled(): void {
    const { read, rows } = this.#executed;
    const keys =
      read.length !== 1 && new Set(rows.map(({ recordKey }) => topLevelKeyId(recordKey)));
    if (!keys || keys.size === 1) return;
    this.#settled = new Deferred();
    this.#deps.unreplicated.track(keys, this.#settled);
  }

  #mayShareMessage(): boolean {
    const { ring } = this.#deps;
    const { rows } = this.#executed;
    const owners = this.#owners;
    if (owners.includes(ring.self) === (this.#local === 'remote')) return false;
    if (this.#executed.batch?.hintTarget !== undefined) return false;
    for (const { recordKey } of rows) {
      for (const set of ring.ownerSets(recordKey.slot)) {
        if (set !== owners && !isSameSet(set, owners)) return false;
      }
    }
    for (const owner of owners) {
      if (ring.status(owner) !== 'up') return !(this.#isLoneRecord() && this.#allowsHints());
    }
    return true;
  }

  /** True if sending the record on its own loses nothing, so a fallback can be used at once. */
  #isLoneRecord(): boolean {
    const { rows } = this.#executed;
    return rows.length === 1 && rows[0]?.recordKey.isElement === false && this.#leaseId() === 0;
  }

  #leaseId(): number {
    return this.#executed.batch?.lease?.id ?? 0;
  }

  #allowsHints(): boolean {
    return allowsSloppyQuorum(this.#deps, this.#executed.rows, this.#executed.request);
  }

  #isOverwrite(): boolean {
    return this.#executed.request.access === 'overwrite';
  }

  #send(): void {
    const { commitMessages, replica, ring } = this.#deps;
    const { request, rows } = this.#executed;
    const header = {
      layout: this.#layout,
      leaseId: this.#leaseId(),
      pop: this.#pop,
      reportsUnseen: this.#isOverwrite(),
    };
    this.#body = encodeCommit(header, rows, replica.flushed, replica.rows.heartbeat);
    const { length } = this.#body;
    if (length > maxMessageBytes + request.valueBytes) request.extendDeadline(transferMs(length));
    for (const owner of this.#owners) {
      if (owner === ring.self) continue;
      if (ring.isDown(owner)) this.#storeHints(owner);
      else {
        this.#awaited += 1;
        commitMessages.add(owner, this, length);
      }
    }
    this.#body = emptyBytes;
  }

  writeTo(body: ByteWriter): void {
    body.bytes(this.#body);
  }

  /** Called when the local write has committed. */
  resolve(): void {
    this.#local = 'stored';
    if (this.#perRecord === undefined) this.#onStored(this.#deps.ring.self);
    else for (const replication of this.#perRecord) replication.resolve();
  }

  /** Called when the local write has failed. */
  reject(): void {
    this.#local = 'failed';
    if (this.#perRecord !== undefined) for (const one of this.#perRecord) one.reject();
    else if (this.#isLoneRecord()) this.#continuePerRecord();
    else this.#onResponded();
  }

  onResponse(target: BatchTarget, status: number): void {
    const { member, atMs } = target;
    const isPending = this.#waiter !== undefined;
    if (status === commitStatus.stored) this.#onStored(member);
    else if (status === commitStatus.unseen) {
      if (isPending) this.#continuePerRecord(atMs);
      else this.#onStored(member);
    } else if (status === commitStatus.staleLayout && isPending) {
      const resume = (): void => this.#continuePerRecord(atMs);
      runWithCallbacks(() => this.#deps.catchUp(member), resume, resume);
    } else this.onFailure(target);
  }

  onSlow({ atMs }: BatchTarget): void {
    const mayHedge = this.#waiter !== undefined && this.#isLoneRecord();
    if (mayHedge && this.#allowsHints()) this.#continuePerRecord(atMs);
  }

  /** The owner needs a hint even if the client has its reply already. */
  onFailure({ member, atMs }: BatchTarget): void {
    if (this.#perRecord !== undefined) return;
    if (this.#isLoneRecord()) this.#continuePerRecord(atMs);
    else {
      this.#storeHints(member);
      this.#onResponded();
    }
  }

  expire(): RedisError {
    const error = this.#uncertainError();
    this.#finish(error);
    for (const replication of this.#perRecord ?? []) replication.expire();
    return error;
  }

  #needed(): number {
    return Math.min(this.#w, this.#owners.length);
  }

  #uncertainError(): RedisError {
    const first = this.#perRecord?.[0];
    return first?.uncertainError ?? uncertainWriteError(this.#holderCount, this.#needed());
  }

  #onStored(owner: number): void {
    this.#holders |= 1 << this.#owners.indexOf(owner);
    this.#holderCount += 1;
    this.#onResponded();
  }

  #onResponded(): void {
    this.#awaited -= 1;
    if (this.#waiter === undefined || this.#perRecord !== undefined) return;
    const missing = this.#needed() - this.#holderCount;
    if (missing <= 0) {
      if (this.#deps.ring.version === this.#layout) this.#finish(undefined);
      else this.#continuePerRecord();
    } else if (missing > this.#awaited) {
      const maySplit = this.#local !== 'failed' && (this.#isOverwrite() || this.#allowsHints());
      if (!maySplit) this.#finish(this.#uncertainError());
      // Fallbacks get their hints only after this node has committed the whole transaction.
      else if (this.#awaited === 0) this.#continuePerRecord();
    }
  }

  #continuePerRecord(startedAtMs: number = this.#deps.system.clock.monotonicMs()): void {
    const { commitMessages, ring } = this.#deps;
    const { batch, request, rows } = this.#executed;
    // These messages must not overtake earlier transactions.
    commitMessages.flush();
    if (this.#perRecord !== undefined) return;
    // Hints are allowed during a layout change, because the new owners may not be up yet.
    const isStable = ring.layouts.length === 1 && ring.version === this.#layout;
    const refusesHints = isStable && !this.#isLoneRecord() && !this.#allowsHints();
    const isSloppy =
      request.isSloppy || (isStable && !refusesHints && !isStringWrite(rows, request));
    const needs = (recordKey: RecordKey): ReplicationOptions => ({
      w: this.#w,
      reportUnseen: this.#isOverwrite(),
      onBehalfOf: batch?.hintTarget ?? ring.self,
      isStrict: refusesHints || isStrict(this.#deps, request.policy, recordKey.db),
      isPartial: isSloppy && (recordKey.isElement || !request.ignoresValue(recordKey)),
    });
    const holders = this.#owners.filter((_, at) => (this.#holders & (1 << at)) !== 0);
    const replications = rows.map(({ recordKey, row }) => {
      this.#deps.leadership.heartbeat();
      return new Replication(this.#deps, recordKey, readRecord(row), needs(recordKey), {
        holders,
        startedAtMs,
      });
    });
    this.#perRecord = replications;
    for (const replication of replications) {
      if (this.#waiter === undefined) replication.outcome.resolve([]);
      replication.start();
      if (this.#local === 'stored') replication.resolve();
      else if (this.#local !== 'pending') replication.reject();
    }
    const complete = (replication: Replication): MaybePromise<unknown> =>
      replication.outcome.then((unseen) => this.#supersede(replication, unseen));
    awaitAll(replications, complete).listen(
      () => this.#finish(undefined),
      // The records have been sent, so even a refused second round leaves the outcome open.
      (error) => this.#finish(isRefusal(error) ? this.#uncertainError() : error),
    );
  }

  #supersede(first: Replication, unseen: readonly Record[]): MaybePromise<void> {
    if (unseen.length === 0 || this.#waiter === undefined) return undefined;
    const { request } = this.#executed;
    // The second round needs the key's lock, whose holder may be waiting to read the key.
    this.#settled?.resolve();
    return andThen(
      this.#deps.secondRound(request, first.recordKey, first.record, unseen),
      (result) => {
        if (request instanceof KeyRequest) this.#executed.value = result;
      },
    );
  }

  /** Stores best-effort hints, which do not count toward W. */
  #storeHints(owner: number): void {
    const { request, rows } = this.#executed;
    storeLocalHints(this.#deps, owner, rows, request.isSloppy ? 'partial' : 'courtesy');
  }

  #finish(error: unknown): void {
    const waiter = this.#waiter;
    if (waiter === undefined) return;
    this.#waiter = undefined;
    this.#settled?.resolve();
    const { batch, request } = this.#executed;
    if (error === undefined && request.isSloppy)
      this.#deps.counts.countSloppy(batch?.hintTarget !== undefined);
    if (error === undefined) waiter.resolve();
    else waiter.reject(error);
    this.#deps.pendingCommits.end(this.#number, this.#executed.rows, error);
    this.#decisions.end();
    this.#inFlight.end();
  }
}

function isRefusal(error: unknown): boolean {
  return error instanceof StoreError || (error instanceof RedisError && error.code !== 'uncertain');
}
