/**
 * How many operations of clients are under way at once. A ring that is given more than it can do
 * would otherwise start them all and see them all run into their deadlines; what waits here has not
 * begun, and its deadline neither. The line is bounded by what connections may have in flight.
 *
 * How many that may be depends on the ring: a node that has just started does a tenth of what it
 * does later, one with a cold disk less. So each operation that ends soon makes room for one more,
 * and each that takes long for some less, held against the fastest of late, since peers may be far
 * away (TCP Vegas: Brakmo and Peterson, 1995).
 *
 * What peers forward is never held up here: two full nodes would wait for each other.
 */
import { Fifo } from '../../../base/fifo.ts';
import { Deferred, isLater, type Later, type Listener, tell } from '../../../base/later.ts';
import type { LongWaits } from '../../../base/runtime/long-waits.ts';
import type { Clock } from '../../../base/runtime/ports.ts';
import type { Cohort, UnderWay } from '../../../cluster/leadership/under-way.ts';

export interface ThrottleOptions {
  /** Operations, whatever the ring can do. */
  readonly max: number;
  /** The deadline of one operation; they are kept well below it. */
  deadlineMs(): number;
  /** Counts every operation. */
  readonly underWay: UnderWay;
  readonly longWaits: LongWaits;
}

const roomMin = 32;
/** Parts of the deadline: how much an operation may take beyond the fastest, and the fastest. */
const patience = 0.1;
const fastestMax = 0.4;
/** The part of the room that is lost with each slow operation. */
const step = 1 / 256;
/** By what part the time of the fastest grows with each operation, so that it is forgotten. */
const forgotten = 0.001;

export class Throttle {
  readonly #clock: Clock;
  readonly #options: ThrottleOptions;
  readonly #waiting = new Fifo<() => void>();
  /** Those that have had their turn and could not use it; they come before the others. */
  readonly #returning: { readonly number: number; readonly begin: () => void }[] = [];
  #room: number;
  #open = 0;
  #isBeginning = false;
  #fastestMs = Number.POSITIVE_INFINITY;

  constructor(clock: Clock, options: ThrottleOptions) {
    this.#clock = clock;
    this.#options = options;
    this.#room = Math.min(roomMin, options.max);
  }

  /** Whether what is run now will begin later: borrowed bytes won't do. */
  get isFull(): boolean {
    return this.#open >= this.#room;
  }

  /** Counts an operation that has just begun without asking. */
  watch<T>(slot: number, answer: Later<T>): Later<T> {
    return this.#follow(slot, answer, this.#clock.monotonicMs());
  }

  /** Begins now, or in its turn. */
  run<T>(slot: number, start: () => Later<T>): Later<T> {
    if (!this.isFull) return this.runNow(slot, start);
    return this.room(slot).then(() => this.runNow(slot, start));
  }

  /** Begins now: the caller has seen that there is room. */
  runNow<T>(slot: number, start: () => Later<T>): Later<T> {
    const beganMs = this.#clock.monotonicMs();
    return this.#follow(slot, begun(start), beganMs);
  }

  /**
   * Settles when one more operation may begin, in that very turn. `number`: of one that has had its
   * turn before; the lowest goes first.
   */
  room(slot: number, number?: number): Deferred<void> {
    const room = new Deferred<void>();
    const { longWaits } = this.#options;
    const sinceMs = longWaits.nowMs;
    const begin = (): void => {
      longWaits.note('queue', slot, sinceMs);
      room.settle();
    };
    if (number === undefined) this.#waiting.push(begin);
    else {
      const before = this.#returning.findLastIndex((one) => one.number < number);
      this.#returning.splice(before + 1, 0, { number, begin });
    }
    return room;
  }

  #follow<T>(slot: number, answer: Later<T>, beganMs: number): Later<T> {
    this.#open += 1;
    const operation = new Operation(this, slot, beganMs, this.#options.underWay.begin());
    if (isLater(answer)) tell(answer, operation);
    else operation.onValue();
    return answer;
  }

  /** An operation is over. */
  end({ slot, beganMs, cohort }: Operation, next: 'now' | 'soon' = 'now'): void {
    cohort.end();
    const nowMs = this.#clock.monotonicMs();
    this.#options.longWaits.note('quorum', slot, beganMs, nowMs);
    this.#learn(nowMs - beganMs);
    this.#open -= 1;
    if (next === 'now') this.#beginWaiting();
    else void Promise.resolve().then(() => this.#beginWaiting());
  }

  /** Those that are over at once call it again: a loop within the loop would fill the stack. */
  #beginWaiting(): void {
    if (this.#isBeginning) return;
    this.#isBeginning = true;
    while (!this.isFull && this.#returning.length + this.#waiting.length > 0) {
      (this.#returning.shift()?.begin ?? this.#waiting.shift())?.();
    }
    this.#isBeginning = false;
  }

  #learn(tookMs: number): void {
    const { max, deadlineMs } = this.#options;
    const fastestMs = Math.min(
      this.#fastestMs * (1 + forgotten),
      tookMs,
      deadlineMs() * fastestMax,
    );
    this.#fastestMs = fastestMs;
    const isSlow = tookMs > fastestMs + deadlineMs() * patience;
    const less = this.#room - Math.ceil(this.#room * step);
    if (isSlow) this.#room = Math.max(Math.min(roomMin, max), less);
    else if (this.isFull) this.#room = Math.min(max, this.#room + 1);
  }
}

/** One that is under way. */
class Operation implements Listener<unknown> {
  readonly slot: number;
  readonly beganMs: number;
  readonly cohort: Cohort;
  readonly #throttle: Throttle;

  constructor(throttle: Throttle, slot: number, beganMs: number, cohort: Cohort) {
    this.#throttle = throttle;
    this.slot = slot;
    this.beganMs = beganMs;
    this.cohort = cohort;
  }

  onValue(): void {
    this.#throttle.end(this);
  }

  /** It may join the hold-back queue in this very turn, before those that wait. */
  onError(): void {
    this.#throttle.end(this, 'soon');
  }
}

/** What it throws is the failure of its answer. */
function begun<T>(start: () => Later<T>): Later<T> {
  try {
    return start();
  } catch (error) {
    const failed = new Deferred<T>();
    failed.fail(error);
    return failed;
  }
}
