/**
 * Tracks in-flight operations so that a caller can wait for all current ones, ignoring any that
 * start later. Forwarded operations are counted separately, so that a caller can exclude them.
 */

import {
  Deferred,
  isPromise,
  type MaybePromise,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import { type Timers, waitAtMost } from '../../base/runtime/interfaces.ts';

/** Interval at which `settledLocally` rechecks the pending operations. */
const pollMs = 20;

/** The operations that started between two calls to `settled`. */
export class OperationCohort {
  pending = 0;
  readonly drained = new Deferred<void>();
  /** True once no more operations can join this cohort. */
  isClosed = false;
  /** How many of the pending operations run on other members. */
  forwarded = 0;

  end(): void {
    this.pending -= 1;
    if (this.isClosed && this.pending === 0) this.drained.resolve();
  }
}

export class InFlight {
  #cohort = new OperationCohort();
  readonly #earlier = new Set<OperationCohort>();

  /**
   * Registers an operation. The caller must call `end` on the result exactly once. An operation that
   * continues another passes that one's cohort, so that whoever awaits the first awaits both.
   */
  begin(cohort: OperationCohort = this.#cohort): OperationCohort {
    cohort.pending += 1;
    return cohort;
  }

  /** Counts an operation as in flight until its result settles. */
  track<T>(result: MaybePromise<T>): MaybePromise<T> {
    if (!isPromise(result)) return result;
    const cohort = this.begin();
    const end = (): void => cohort.end();
    runWithCallbacks(() => result, end, end);
    return result;
  }

  /** Like `track`, for an operation that runs on another member. */
  trackForwarded<T>(result: Deferred<T>): MaybePromise<T> {
    const cohort = this.#cohort;
    const end = (): void => {
      cohort.forwarded -= 1;
    };
    cohort.forwarded += 1;
    result.listen(end, end);
    return this.track(result);
  }

  /** Like `settled`, but ignores forwarded operations. */
  async settledLocally(timers: Timers): Promise<void> {
    const settled = this.settled();
    const cohorts = [...this.#earlier];
    while (cohorts.some(({ pending, forwarded }) => pending > forwarded)) {
      await waitAtMost(timers, pollMs, settled);
    }
  }

  /** Resolves once all operations that are currently in flight have finished. */
  async settled(): Promise<void> {
    const cohort = this.#cohort;
    this.#cohort = new OperationCohort();
    cohort.isClosed = true;
    this.#earlier.add(cohort);
    if (cohort.pending === 0) cohort.drained.resolve();
    for (const earlier of [...this.#earlier]) {
      await earlier.drained;
      this.#earlier.delete(earlier);
    }
  }
}
