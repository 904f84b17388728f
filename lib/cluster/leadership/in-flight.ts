/**
 * Tracks in-flight operations so that a caller can wait for all current ones, ignoring any that
 * start later. Forwarded writes are also counted by destination, so that they can be excluded to
 * avoid a deadlock between two nodes (see `leadership-yield.ts`).
 */

import {
  Deferred,
  isPromise,
  type MaybePromise,
  runWithCallbacks,
} from '../../base/maybe-promise.ts';
import { type Timers, waitAtMost } from '../../base/runtime/interfaces.ts';
import { slotCount } from '../../model/ring/slots.ts';

/** Selects forwarded writes by destination member and slot. */
type ForwardFilter = (member: number, slot: number) => boolean;

/** Interval at which `settledExcept` rechecks the pending operations. */
const pollMs = 20;

/** The operations that started between two calls to `settled`. */
export class OperationCohort {
  pending = 0;
  readonly drained = new Deferred<void>();
  /** True once no more operations can join this cohort. */
  isClosed = false;
  /** Number of operations awaiting the reply to a forwarded write, by member and slot. */
  readonly #forwards = new Map<number, number>();

  /** Pass 1 when an operation forwards a write, and -1 when the reply arrives. */
  countForward(member: number, slot: number, change: 1 | -1): void {
    const key = member * slotCount + slot;
    const count = (this.#forwards.get(key) ?? 0) + change;
    if (count === 0) this.#forwards.delete(key);
    else this.#forwards.set(key, count);
  }

  /** True if every pending operation is waiting for a forwarded write that matches the filter. */
  hasOnlyForwards(filter: ForwardFilter): boolean {
    let remaining = this.pending;
    for (const [key, count] of this.#forwards) {
      if (filter(Math.floor(key / slotCount), key % slotCount)) remaining -= count;
    }
    return remaining <= 0;
  }

  end(): void {
    this.pending -= 1;
    if (this.isClosed && this.pending === 0) this.drained.resolve();
  }
}

export class InFlight {
  #cohort = new OperationCohort();
  readonly #earlier = new Set<OperationCohort>();

  /** The cohort that an operation starting now would join. */
  get current(): OperationCohort {
    return this.#cohort;
  }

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

  /** Like `track`, for an operation that runs on another member and has no particular slot. */
  trackForwarded<T>(result: Deferred<T>): MaybePromise<T> {
    const cohort = this.#cohort;
    const end = (): void => cohort.countForward(0, 0, -1);
    cohort.countForward(0, 0, 1);
    result.listen(end, end);
    return this.track(result);
  }

  /**
   * Like `settled`, but ignores operations that are waiting for a forwarded write that matches the
   * filter.
   */
  async settledExcept(filter: ForwardFilter, timers: Timers): Promise<void> {
    const settled = this.settled();
    const cohorts = [...this.#earlier];
    while (!cohorts.every((cohort) => cohort.hasOnlyForwards(filter))) {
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
