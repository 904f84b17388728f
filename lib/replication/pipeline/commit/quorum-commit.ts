/**
 * The direct commit of one transaction. It sends the rows to their owners (replication.ts), stores them
 * locally, and makes readers and changes of leadership wait until W nodes hold them.
 */

import { RedisError, StoreError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { andThen, awaitAll, Deferred } from '../../../base/maybe-promise.ts';
import type { InFlight, OperationCohort } from '../../../cluster/leadership/in-flight.ts';
import type { Record } from '../../../model/causal/record.ts';
import type { CommitWaiter } from '../../../storage/engine/write-batch.ts';
import type { RecordKey } from '../../../storage/records/record-key.ts';
import { topLevelKeyId } from '../../../storage/records/record-key.ts';
import type { RecordStore, StagedRow } from '../../../storage/replica/record-store.ts';
import { transferMs } from '../../messaging/deadlines.ts';
import { maxMessageBytes } from '../../messaging/outbox.ts';
import type { UpdateResult } from '../../operations/coordinator.ts';
import { isStrict } from '../../operations/quorum-policy.ts';
import type { PopEntry } from '../../pops/pop-messages.ts';
import type { PendingCommits } from '../../quorum/pending-commits.ts';
import type { RegionHooks } from '../../quorum/region-hooks.ts';
import type { UnfencedWrites } from '../../quorum/unfenced-writes.ts';
import type { UnreplicatedTransactions } from '../../quorum/unreplicated-transactions.ts';
import type { OutgoingRecord } from '../../replicator/commit-messages.ts';
import { recordOf } from '../../replicator/record-copies.ts';
import type {
  HintRules,
  ReplicatedWrite,
  ReplicationDeps,
  UnseenRecords,
} from '../../replicator/replication.ts';
import { isLoneRecord, Replication } from '../../replicator/replication.ts';
import type { Execution } from '../execute/execution.ts';
import { KeyRequest } from '../requests/key-request.ts';
import { allowsSloppyQuorum, isStringWrite } from '../requests/sloppy-quorum.ts';
import type { RequestWait, WriteRequest } from '../requests/write-request.ts';

export interface QuorumCommitDeps extends ReplicationDeps {
  readonly decisions: InFlight;
  readonly inFlight: InFlight;
  readonly pendingCommits: PendingCommits;
  readonly regions: RegionHooks | undefined;
  readonly unfenced: UnfencedWrites;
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
interface CommittedRows extends Pick<Execution, 'request' | 'batch' | 'read' | 'rows' | 'value'> {
  readonly store: Pick<RecordStore, 'write'>;
}

export class QuorumCommit implements ReplicatedWrite, RequestWait {
  readonly records: readonly StagedRow[];
  readonly w: number;
  readonly leaseId: number;
  readonly pop: PopEntry | undefined;
  readonly reportsUnseen: boolean;
  readonly isSloppy: boolean;
  readonly onBehalfOf: number | undefined;
  readonly #deps: QuorumCommitDeps;
  readonly #executed: CommittedRows;
  readonly #replication: Replication;
  readonly #number: number;
  readonly #inFlight: OperationCohort;
  readonly #decisions: OperationCohort;
  /** Cleared once it has been told the outcome. */
  #waiter: CommitWaiter | undefined;
  /** For a transaction on several keys, resolves when they may be read individually. */
  #settled: Deferred<void> | undefined;

  constructor(
    deps: QuorumCommitDeps,
    executed: CommittedRows,
    w: number,
    pop: PopEntry | undefined,
    waiter: CommitWaiter,
  ) {
    const { batch, request, rows } = executed;
    this.records = rows;
    this.w = w;
    this.leaseId = batch?.lease?.id ?? 0;
    this.pop = pop;
    this.reportsUnseen = request.access === 'overwrite';
    this.isSloppy = request.isSloppy;
    this.onBehalfOf = rows[0]?.isRemote ? undefined : (batch?.hintTarget ?? deps.ring.self);
    this.#deps = deps;
    this.#executed = executed;
    this.#waiter = waiter;
    this.#replication = new Replication(deps, this);
    this.#number = deps.pendingCommits.begin(rows);
    this.#inFlight = deps.inFlight.begin(batch?.inFlight);
    this.#decisions = deps.decisions.begin(batch?.decisions);
  }

  /** Sends the transaction, and then stores it (rule: send before logging). */
  start(): void {
    const { request, rows, store } = this.#executed;
    const isLocal = this.onBehalfOf !== undefined;
    request.waitsFor = this;
    this.#deps.unfenced.add(rows, this.#deps.ring.self);
    if (isLocal && rows.length > 1) this.#hideUntilSettled();
    const bytes = this.#replication.start();
    if (bytes > maxMessageBytes + request.valueBytes) request.extendDeadline(transferMs(bytes));
    if (isLocal) store.write(rows, this.#replication);
  }

  mayRecover(): boolean {
    return this.reportsUnseen || this.#allowsHints();
  }

  /** Hints are allowed during a layout change, because the new owners may not be up yet. */
  hintRules(isLayoutStable: boolean): HintRules {
    const { batch, request, rows } = this.#executed;
    const isFenced = request.mode === 'ordered' && batch !== undefined;
    const refusesHints = isLayoutStable && !isLoneRecord(this) && !this.#allowsHints();
    const isSloppy =
      this.isSloppy || (isLayoutStable && !refusesHints && !isStringWrite(rows, request));
    return {
      usesFallbacks:
        !refusesHints &&
        !rows.some(({ recordKey }) => isStrict(this.#deps, request.policy, recordKey.db)),
      isPartial: (recordKey) =>
        isFenced || (isSloppy && (recordKey.isElement || !request.ignoresValue(recordKey))),
    };
  }

  onReplicated(unseen: UnseenRecords | undefined): void {
    if (unseen === undefined) {
      this.#finish(undefined);
      return;
    }
    // The second round needs the key's lock, whose holder may be waiting to read the key.
    this.#settled?.resolve();
    awaitAll([...unseen], ([sent, held]) => this.#supersede(sent, held)).listen(
      () => this.#finish(undefined),
      // The records have been sent, so even a refused second round leaves the outcome open.
      (error) => this.#finish(isRefusal(error) ? this.#replication.abandon() : error),
    );
  }

  onFailed(error: RedisError): void {
    this.#finish(error);
  }

  expire(): RedisError {
    const error = this.#replication.abandon();
    this.#finish(error);
    return error;
  }

  #hideUntilSettled(): void {
    const { read, rows } = this.#executed;
    const keys =
      read.length !== 1 && new Set(rows.map(({ recordKey }) => topLevelKeyId(recordKey)));
    if (!keys || keys.size === 1) return;
    this.#settled = new Deferred();
    this.#deps.unreplicated.track(keys, this.#settled);
  }

  #allowsHints(): boolean {
    return allowsSloppyQuorum(this.#deps, this.records, this.#executed.request);
  }

  #supersede(sent: OutgoingRecord, held: readonly Record[]): MaybePromise<void> {
    const { request } = this.#executed;
    return andThen(
      this.#deps.secondRound(request, sent.recordKey, recordOf(sent), held),
      (result) => {
        if (request instanceof KeyRequest) this.#executed.value = result;
      },
    );
  }

  #finish(error: unknown): void {
    const waiter = this.#waiter;
    if (waiter === undefined) return;
    this.#waiter = undefined;
    // An election during the commit may not have seen the rows.
    this.#deps.unfenced.add(this.records, this.#deps.ring.self);
    this.#settled?.resolve();
    if (error === undefined) waiter.resolve();
    else waiter.reject(error);
    this.#deps.pendingCommits.end(this.#number, this.records, error);
    this.#decisions.end();
    this.#inFlight.end();
  }
}

function isRefusal(error: unknown): boolean {
  return error instanceof StoreError || (error instanceof RedisError && error.code !== 'uncertain');
}
