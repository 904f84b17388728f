/**
 * Tracks in-flight operations so that a caller can wait for all current ones, ignoring any that
 * start later. Forwarded writes are also counted by destination, so that they can be excluded to
 * avoid a deadlock between two nodes (see `giving-way.ts`).
 */
import { Deferred, isPromise, type MaybePromise, runWithCallbacks } from '../../base/later.ts';
import { type Timers, waitAtMost } from '../../base/runtime/ports.ts';
import { slotCount } from '../../model/ring/slots.ts';

/** Selects forwarded writes by destination member and slot. */
type ForwardKind = (member: number, slot: number) => boolean;

/** Interval at which `settledExcept` rechecks the pending operations. */
const lookMs = 20;

/** The operations that started between two calls to `settled`. */
export class Cohort {
  open = 0;
  readonly over = new Deferred<void>();
  /** True once no more operations can join this cohort. */
  isClosed = false;
  /** Number of operations awaiting the reply to a forwarded write, by member and slot. */
  readonly #forwards = new Map<number, number>();

  /** Pass 1 when an operation forwards a write, and -1 when the reply arrives. */
  countForward(member: number, slot: number, change: 1 | -1): void {
    const at = member * slotCount + slot;
    const count = (this.#forwards.get(at) ?? 0) + change;
    if (count === 0) this.#forwards.delete(at);
    else this.#forwards.set(at, count);
  }

  /** True if every pending operation is waiting for a forwarded write that matches the filter. */
  hasOnlyForwards(isOfKind: ForwardKind): boolean {
    let left = this.open;
    for (const [at, count] of this.#forwards) {
      if (isOfKind(Math.floor(at / slotCount), at % slotCount)) left -= count;
    }
    return left <= 0;
  }

  end(): void {
    this.open -= 1;
    if (this.isClosed && this.open === 0) this.over.resolve();
  }
}

export class UnderWay {
  #cohort = new Cohort();
  readonly #earlier = new Set<Cohort>();

  /** The cohort that an operation starting now would join. */
  get current(): Cohort {
    return this.#cohort;
  }

  /** Registers an operation. The caller must call `end` on the result exactly once. */
  begin(): Cohort {
    this.#cohort.open += 1;
    return this.#cohort;
  }

  /** Counts an operation as in flight until its result settles. */
  watch<T>(answer: MaybePromise<T>): MaybePromise<T> {
    if (!isPromise(answer)) return answer;
    const cohort = this.begin();
    const end = (): void => cohort.end();
    runWithCallbacks(() => answer, end, end);
    return answer;
  }

  /** Like `track`, for an operation that runs on another member and has no particular slot. */
  watchSent<T>(answer: Deferred<T>): MaybePromise<T> {
    const cohort = this.#cohort;
    const end = (): void => cohort.countForward(0, 0, -1);
    cohort.countForward(0, 0, 1);
    answer.listen(end, end);
    return this.watch(answer);
  }

  /**
   * Like `settled`, but ignores operations that are waiting for a forwarded write that matches the
   * filter.
   */
  async settledBut(isOfKind: ForwardKind, timers: Timers): Promise<void> {
    const settled = this.settled();
    const begun = [...this.#earlier];
    while (!begun.every((cohort) => cohort.hasOnlyForwards(isOfKind))) {
      await waitAtMost(timers, lookMs, settled);
    }
  }

  /** Resolves once all operations that are currently in flight have finished. */
  async settled(): Promise<void> {
    const cohort = this.#cohort;
    this.#cohort = new Cohort();
    cohort.isClosed = true;
    this.#earlier.add(cohort);
    if (cohort.open === 0) cohort.over.resolve();
    for (const one of [...this.#earlier]) {
      await one.over;
      this.#earlier.delete(one);
    }
  }
}
