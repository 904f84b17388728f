/**
 * The commit mode of a ring with one member, whose local replica is the quorum. Requests are neither
 * throttled nor routed, and have no timeout. They lock keys instead of slots, and only if they must
 * wait for the disk.
 */

import { hasCode, isUnavailable, StoreError } from '../../../base/errors.ts';
import type { MaybePromise } from '../../../base/maybe-promise.ts';
import { isRemoval } from '../../../model/causal/record.ts';
import type { StagedRow } from '../../../storage/replica/record-store.ts';
import type { TransactionAttempt } from '../../transactions/transaction-attempt.ts';
import type { TransactionBackend } from '../../transactions/transaction-backend.ts';
import type { LocalCommitDeps } from '../commit/local-commit.ts';
import { LocalCommit } from '../commit/local-commit.ts';
import type { Execution } from '../execute/execution.ts';
import type { ExecuteRules, ExecutorDeps } from '../execute/executor.ts';
import { Executor } from '../execute/executor.ts';
import type { LoadedRecords } from '../load/loaded-records.ts';
import type { SingleNodeLoadDeps } from '../load/single-node-load.ts';
import { SingleNodeLoad } from '../load/single-node-load.ts';
import { KeyLocker } from '../lock/locker.ts';
import type { Batch } from '../requests/batch.ts';
import type { WriteRequest } from '../requests/write-request.ts';
import type { CommitMode, Driver } from './commit-mode.ts';

export interface SingleNodeModeDeps extends SingleNodeLoadDeps, ExecutorDeps, LocalCommitDeps {
  readonly singleNodeBackend: TransactionBackend;
  /** True if no other node holds any data. */
  holdsOnlyCopy(): boolean;
}

export class SingleNodeMode implements CommitMode<SingleNodeLoad>, ExecuteRules {
  readonly backend: TransactionBackend;
  readonly executor: Executor;
  readonly #deps: SingleNodeModeDeps;
  readonly #driver: Driver;
  readonly #locker: KeyLocker;
  readonly #commit: LocalCommit;

  constructor(deps: SingleNodeModeDeps, driver: Driver) {
    this.backend = deps.singleNodeBackend;
    this.executor = new Executor(deps, this, driver);
    this.#deps = deps;
    this.#driver = driver;
    this.#locker = new KeyLocker(deps.locks, driver);
    this.#commit = new LocalCommit(deps);
  }

  begin(request: WriteRequest): void {
    request.mode = 'single-node';
  }

  admit(): boolean {
    return true;
  }

  route(): boolean {
    return true;
  }

  executeUnlocked(request: WriteRequest): Execution | undefined {
    if (!this.#locker.isUncontended(request)) return undefined;
    return (
      this.executor.tryOverwrite(request, undefined) ?? this.executor.tryUpdate(request, undefined)
    );
  }

  loadUnlocked(request: WriteRequest): SingleNodeLoad | undefined {
    if (!this.#locker.isUncontended(request)) return undefined;
    const load = this.createLoad(this.#locker.batchWithoutLocks(request));
    return load.openCached() ? load : undefined;
  }

  lock(request: WriteRequest): void {
    this.#locker.lock(request);
  }

  createLoad(batch: Batch): SingleNodeLoad {
    return new SingleNodeLoad(this.#deps, batch, this.#driver);
  }

  claim(): boolean {
    return true;
  }

  executeUnloaded(): undefined {
    return undefined;
  }

  /** A write that the store rejects at once has been refused. Any other is known before it is durable. */
  commit(execution: Execution): void {
    this.#commit.commit(execution);
    execution.throwIfRejected();
    if (execution.awaitOutcome() && execution.isFinal())
      execution.request.result.expect(execution.value);
  }

  extend(): boolean {
    return false;
  }

  finish(batch: Batch): void {
    batch.finish();
  }

  retry(): boolean {
    return false;
  }

  errorToReport(_request: WriteRequest, error: unknown): unknown {
    return error;
  }

  /** The keys of a refused request are written ahead of the requests that queued behind it. */
  fallbackFor(request: WriteRequest, failure: unknown): (() => MaybePromise<unknown>) | undefined {
    const { keyByKey, result } = request;
    if (keyByKey === undefined || result.isExpected || !maySucceedKeyByKey(failure))
      return undefined;
    return () => this.#deps.locks.ahead(keyByKey);
  }

  release(): void {}

  countFailure(): void {}

  mayExecuteLater(request: WriteRequest): boolean {
    return !request.hasExecuted;
  }

  // The rules of the execute stage

  nowMs(): number {
    return 0;
  }

  /** Speculation saves round trips, of which a single node has none. */
  mustWait({ batch, isSpeculative }: LoadedRecords): boolean {
    return isSpeculative || batch.resumeAfter !== undefined;
  }

  overtakesEarlier(): boolean {
    return false;
  }

  isStale(): boolean {
    return false;
  }

  spansGroups(): boolean {
    return false;
  }

  stageRows(
    { store }: LoadedRecords,
    _execution: Execution,
    { view }: TransactionAttempt,
  ): readonly StagedRow[] {
    const { changed } = view;
    const removesAny = changed.some(({ record }) => isRemoval(record));
    return store.stage(changed, removesAny && this.#deps.holdsOnlyCopy());
  }

  mayLoad(): boolean {
    return true;
  }

  onKeysAdded(): void {}

  keepsPlace(): boolean {
    return false;
  }
}

/** True if a transaction was refused for a corrupt row, its size or a joining node. */
function maySucceedKeyByKey(error: unknown): boolean {
  if (error instanceof StoreError) return error.code === 'corrupt';
  return hasCode(error, 'aborted') || isUnavailable(error);
}
