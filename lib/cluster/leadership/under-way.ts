/**
 * Operations that have begun and are not over, so that something can begin after all of them. What
 * begins later is not waited for. Forwarded writes are also counted by where they wait, so that two
 * nodes need not wait for each other (`giving-way.ts`).
 */
import { Deferred, isLater, type Later, outcomeOf } from '../../base/later.ts';
import { atMost, type Timers } from '../../base/runtime/ports.ts';
import { slotCount } from '../../model/ring/slots.ts';

/** Tells writes apart by the member to which they were forwarded, and the slot of their key. */
type ForwardKind = (member: number, slot: number) => boolean;

/** How often to look at where the open operations wait. */
const lookMs = 20;

/** Operations that began between two calls of `settled`. */
export class Cohort {
  open = 0;
  readonly over = new Deferred<void>();
  /** None will be added. */
  isClosed = false;
  /** How many wait for the answer to a write that they have forwarded, by member and slot. */
  readonly #forwards = new Map<number, number>();

  /** An operation has forwarded a write (1), or has the answer (-1). */
  countForward(member: number, slot: number, change: 1 | -1): void {
    const at = member * slotCount + slot;
    const count = (this.#forwards.get(at) ?? 0) + change;
    if (count === 0) this.#forwards.delete(at);
    else this.#forwards.set(at, count);
  }

  /** Whether all of them wait for forwarded writes of this kind. */
  hasOnlyForwards(isOfKind: ForwardKind): boolean {
    let left = this.open;
    for (const [at, count] of this.#forwards) {
      if (isOfKind(Math.floor(at / slotCount), at % slotCount)) left -= count;
    }
    return left <= 0;
  }

  end(): void {
    this.open -= 1;
    if (this.isClosed && this.open === 0) this.over.settle();
  }
}

export class UnderWay {
  #cohort = new Cohort();
  readonly #earlier = new Set<Cohort>();

  /** That of an operation that begins in this turn. */
  get current(): Cohort {
    return this.#cohort;
  }

  /** The caller calls `end` of what this returns, once. */
  begin(): Cohort {
    this.#cohort.open += 1;
    return this.#cohort;
  }

  /** Counts an operation that has just begun. */
  watch<T>(answer: Later<T>): Later<T> {
    if (!isLater(answer)) return answer;
    const cohort = this.begin();
    const end = (): void => cohort.end();
    outcomeOf(() => answer, end, end);
    return answer;
  }

  /** As `watch`, for one that another member runs. It belongs to no slot. */
  watchSent<T>(answer: Deferred<T>): Later<T> {
    const cohort = this.#cohort;
    const end = (): void => cohort.countForward(0, 0, -1);
    cohort.countForward(0, 0, 1);
    answer.listen(end, end);
    return this.watch(answer);
  }

  /** As `settled`, without those that wait for a forwarded write of this kind. */
  async settledBut(isOfKind: ForwardKind, timers: Timers): Promise<void> {
    const settled = this.settled();
    const begun = [...this.#earlier];
    while (!begun.every((cohort) => cohort.hasOnlyForwards(isOfKind))) {
      await atMost(timers, lookMs, settled);
    }
  }

  /** Settles once all operations that are under way now are over. */
  async settled(): Promise<void> {
    const cohort = this.#cohort;
    this.#cohort = new Cohort();
    cohort.isClosed = true;
    this.#earlier.add(cohort);
    if (cohort.open === 0) cohort.over.settle();
    for (const one of [...this.#earlier]) {
      await one.over;
      this.#earlier.delete(one);
    }
  }
}
