/** The deadline of a ring transaction, which is extended as the transaction makes progress. */
import { RedisError } from '../../base/errors.ts';
import { type MaybePromise, runWithCallbacks } from '../../base/maybe-promise.ts';
import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { OperationSettings } from '../coordinator/common/deps.ts';
import type { TimeoutListener, TimeoutQueue } from '../coordinator/common/timeout-queue.ts';

/** Extra time per record for transactions that load or store many records. */
const recordMs = 1;
/** Below this count, the extension is not worth a dedicated timer. */
const manyRecords = 100;

/**
 * A queued transaction's deadline is extended for up to this multiple of `request-timeout-ms`. A
 * forwarding node waits for four times the timeout.
 */
const queueRounds = 2;
/**
 * The same limit while a collection is loaded from disk, which takes seconds for millions of
 * elements.
 */
const loadRounds = 2.5;

/** The part of a transaction that its deadline uses. */
export interface TimedTransaction {
  /** Arrival time on the monotonic clock. */
  readonly sinceMs: number;
  /** True if the transaction is waiting for a collection to load. */
  isLoading(): boolean;
  timeOut(): void;
}

export class TransactionDeadline implements Timer, TimeoutListener {
  readonly #deps: {
    readonly deadline: TimeoutQueue;
    readonly settings: () => OperationSettings;
    readonly system: System;
  };
  readonly #txn: TimedTransaction;
  #timer: Timer;

  constructor(
    deps: {
      readonly deadline: TimeoutQueue;
      readonly settings: () => OperationSettings;
      readonly system: System;
    },
    txn: TimedTransaction,
  ) {
    this.#deps = deps;
    this.#txn = txn;
    this.#timer = deps.deadline.add(this, txn.sinceMs);
  }

  cancel(): void {
    this.#timer.cancel();
  }

  /** Restarts the timeout, since executing against thousands of records may have used it up. */
  renew(recordCount: number): void {
    const { deadline, settings, system } = this.#deps;
    this.cancel();
    this.#timer =
      recordCount < manyRecords
        ? deadline.add(this)
        : system.timers.after(settings().timeoutMs + recordCount * recordMs, () =>
            this.onTimeout(),
          );
  }

  /**
   * Restarts the timeout when the queue advances, unless the transaction has already waited too
   * long.
   */
  advance(): void {
    if (this.#isWithin(queueRounds)) this.renew(0);
  }

  /**
   * Suspends the timeout until `steps` settles, then restarts it with extra time for `keyCount`
   * keys.
   */
  suspendUntil(steps: MaybePromise<void>, keyCount: number): void {
    this.cancel();
    const resume = (): void => this.renew(keyCount);
    runWithCallbacks(() => steps, resume, resume);
  }

  onTimeout(): void {
    if (this.#isWithin(loadRounds) && this.#txn.isLoading()) this.renew(0);
    else this.#txn.timeOut();
  }

  #isWithin(rounds: number): boolean {
    const { settings, system } = this.#deps;
    return system.clock.monotonicMs() - this.#txn.sinceMs < rounds * settings().timeoutMs;
  }
}

/** Returns the error for a transaction that timed out before it wrote anything. */
export function transactionTimeoutError(): RedisError {
  return new RedisError('CLUSTERDOWN timed out locking or reading the keys; nothing was written');
}
