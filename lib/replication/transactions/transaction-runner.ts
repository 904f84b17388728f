/**
 * Drives a transaction: loads its keys, runs its body in a single tick and commits. If the body
 * needs data that is not loaded, it is rerun from the start. No locks are held between attempts.
 */
import { RedisError } from '../../base/errors.ts';
import { andThen, isPromise, type MaybePromise, mapResult } from '../../base/maybe-promise.ts';
import type { Timestamp } from '../../model/causal/hybrid-clock.ts';
import type { RecordKey } from '../../storage/records/record-key.ts';
import type { OpenStagedRecord, StagedRecord } from '../../storage/replica/staged-record.ts';
import type { PoppedElements } from './key-elements.ts';
import { StepCache } from './step-cache.ts';
import { NotLoadedError, notLoaded, type Transaction } from './transaction.ts';
import { TransactionAttempt } from './transaction-attempt.ts';
import type { TransactionBackend } from './transaction-backend.ts';
import type { TransactionView } from './transaction-view.ts';

/** A single-node or ring backend that can also load and commit records. */
export interface ExecutionBackend extends TransactionBackend {
  /**
   * Opens any key that is available synchronously. Undefined if transactions must wait for their
   * keys.
   */
  readonly openNow?: OpenStagedRecord | undefined;
  /** Whether summaries may stand in for evicted collections. Cleared once they are not enough. */
  usesSummaries?: boolean;
  /** Retains the changes of a speculative run, and reverts them before the end of the tick. */
  readonly keepSpeculative?: (view: TransactionView) => void;
  /** Calls `execute` once these keys are in memory. `open` may be called for any key. */
  withRecords<T>(
    recordKeys: readonly RecordKey[],
    execute: (open: OpenStagedRecord) => T,
  ): MaybePromise<T>;
  /**
   * False if the key cannot be loaded on this node. That is an error only if the transaction really
   * needs it.
   */
  readonly mayLoad?: (recordKey: RecordKey) => boolean;
  /**
   * Reports that the transaction will rerun with `keyCount` keys after `steps` settles, so that its
   * deadline can be extended.
   */
  readonly beforeRerun?: (steps: MaybePromise<void>, keyCount: number) => void;
  /** Commits the transaction. Called in the tick in which it executed. */
  commit(outcome: TransactionOutcome): MaybePromise<void>;
}

/** The write set and read set of an executed transaction. */
export interface TransactionOutcome {
  readonly changed: readonly StagedRecord[];
  readonly stagedRecords: readonly StagedRecord[];
  readonly flushes: ReadonlyMap<number, Timestamp>;
  /** The popped elements, if the transaction did nothing but pop. */
  readonly popped: readonly PoppedElements[];
  /** See `Transaction.failOnStall`. */
  readonly failsOnStall: boolean;
}

const readOnly = {
  changed: [],
  flushes: new Map<number, Timestamp>(),
  popped: [],
  failsOnStall: false,
} as const;

/** Maximum number of keys in one transaction. */
const maxKeys = 1_000_000;
/** With summaries each element lookup can cost a rerun. After this many, load the collections. */
const maxSummaryReruns = 8;

/** The result of one attempt: the reply, or the load to wait for before the next attempt. */
type AttemptResult<T> =
  | { readonly value: MaybePromise<T> }
  | { readonly lacks: MaybePromise<void> };

export class TransactionRunner<T> {
  readonly #backend: ExecutionBackend;
  readonly #body: (txn: Transaction) => T;
  #recordKeys: readonly RecordKey[];
  readonly #steps = new StepCache();
  #reruns = 0;

  constructor(
    backend: ExecutionBackend,
    recordKeys: readonly RecordKey[],
    body: (txn: Transaction) => T,
  ) {
    this.#backend = backend;
    this.#body = body;
    this.#recordKeys = unique(recordKeys);
  }

  start(): MaybePromise<T> {
    const { openNow } = this.#backend;
    const stagedRecords = openNow && this.#openAll(openNow);
    if (openNow !== undefined && stagedRecords?.length === this.#recordKeys.length) {
      return this.#outcomeOf(this.#run(openNow, stagedRecords));
    }
    const turn = this.#backend.withRecords(this.#recordKeys, (open) => {
      return this.#run(open, this.#openAll(open));
    });
    return andThen(turn, (outcome) => this.#outcomeOf(outcome));
  }

  #outcomeOf(turn: AttemptResult<T>): MaybePromise<T> {
    return 'value' in turn ? turn.value : andThen(turn.lacks, () => this.start());
  }

  /** Opens those of the transaction's known keys that are in memory. */
  #openAll(open: OpenStagedRecord): StagedRecord[] {
    const stagedRecords = new Array<StagedRecord>(this.#recordKeys.length);
    let count = 0;
    for (const recordKey of this.#recordKeys) {
      const staged = recordKey.isElement ? undefined : open(recordKey);
      if (staged !== undefined) stagedRecords[count++] = staged;
    }
    return count === stagedRecords.length ? stagedRecords : stagedRecords.slice(0, count);
  }

  #run(open: OpenStagedRecord, opened: StagedRecord[]): AttemptResult<T> {
    const txn = new TransactionAttempt(this.#backend, open, opened, this.#steps);
    const { view } = txn;
    try {
      const value = this.#body(txn);
      if (txn.isSpeculative) throw notLoaded;
      txn.emitReports();
      if (txn.failure !== undefined) throw txn.failure;
      view.written.check();
      const { changed, flushes } = view;
      const isReader = changed.length + flushes.size === 0;
      const stagedRecords = isReader ? view.allStaged : view.stagedRecords;
      const { failsOnStall } = txn;
      const done = this.#backend.commit({
        changed,
        stagedRecords,
        flushes,
        popped: view.popped,
        failsOnStall,
      });
      if (!isPromise(done)) {
        txn.committed();
        return { value };
      }
      if (!isReader && !txn.awaitsCommit) return { value: mapResult(done, () => value) };
      return { value: this.#answerBehind(done, isReader, txn, value) };
    } catch (error) {
      // Ignore errors from a speculative run, since they may result from guessed values.
      const isSpeculative = error instanceof NotLoadedError || txn.isSpeculative;
      if (isSpeculative && this.#backend.keepSpeculative !== undefined)
        this.#backend.keepSpeculative(view);
      else view.revert(0);
      if (isSpeculative) return { lacks: this.#load(txn) };
      txn.emitReports();
      return { value: this.#refused(view.allStaged, error) };
    }
  }

  /**
   * An error reveals the data that was read, so it waits for the same commits as a normal reply.
   */
  #refused(stagedRecords: TransactionOutcome['stagedRecords'], error: unknown): MaybePromise<T> {
    const done = this.#backend.commit({ ...readOnly, stagedRecords });
    const refuse = (): T => {
      throw error;
    };
    return isPromise(done) ? done.then(refuse, () => this.start()) : refuse();
  }

  #answerBehind(
    done: PromiseLike<void>,
    isReader: boolean,
    txn: TransactionAttempt,
    value: T,
  ): PromiseLike<T> {
    const answer = (): T => {
      txn.committed();
      return value;
    };
    // If the commit of a row that was read fails, run again: the row never existed.
    return isReader ? done.then(answer, () => this.start()) : done.then(answer);
  }

  #load({ view, lastValidStep, lastValidCommand }: TransactionAttempt): MaybePromise<void> {
    const { missing, stagedRecords, needsFullCollections } = view;
    if (missing.length > 0) this.#steps.recordMiss(lastValidStep, lastValidCommand);
    const recordKeys = new Map(this.#recordKeys.map((recordKey) => [recordKey.id, recordKey]));
    // Loading may evict keys that were cached, so from the second rerun on, load those as well.
    const wanted =
      this.#reruns > 0 ? [...missing, ...stagedRecords.map(({ recordKey }) => recordKey)] : missing;
    this.#reruns += 1;
    if (needsFullCollections || this.#reruns > maxSummaryReruns)
      this.#backend.usesSummaries = false;
    // Only the first missing key is certainly needed. The others were found speculatively.
    for (const recordKey of wanted) {
      const isSure = recordKey === missing[0];
      if (isSure || this.#backend.mayLoad?.(recordKey) !== false)
        recordKeys.set(recordKey.id, recordKey);
    }
    this.#recordKeys = [...recordKeys.values()];
    if (recordKeys.size > maxKeys) {
      throw new RedisError(`ERR a transaction or script may use at most ${maxKeys} keys`);
    }
    const steps = this.#steps.settled();
    this.#backend.beforeRerun?.(steps, recordKeys.size);
    return steps;
  }
}

/** Up to this many keys are checked for duplicates pairwise, which avoids building string ids. */
const pairwiseLimit = 8;

function hasOwnHash(
  { memoryHash }: RecordKey,
  at: number,
  recordKeys: readonly RecordKey[],
): boolean {
  return recordKeys.findIndex((other) => other.memoryHash === memoryHash) === at;
}

function unique(recordKeys: readonly RecordKey[]): readonly RecordKey[] {
  if (recordKeys.length <= pairwiseLimit && recordKeys.every(hasOwnHash)) return recordKeys;
  return [...new Map(recordKeys.map((recordKey) => [recordKey.id, recordKey])).values()];
}
