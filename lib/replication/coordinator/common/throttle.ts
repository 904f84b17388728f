/**
 * Limits the number of client operations in flight. Otherwise an overloaded ring would start every
 * operation and all of them would time out. The deadline of a queued operation has not started yet.
 * The queue is bounded by the per-connection limits on requests in flight.
 *
 * The limit is adaptive, because capacity varies: a freshly started node has a tenth of its later
 * throughput, and less with a cold disk. Each fast operation raises the limit by one, and each slow
 * operation lowers it. Latency is compared with the fastest recent operation, since peers may be
 * far away (TCP Vegas: Brakmo and Peterson, 1995).
 *
 * Requests forwarded by peers are never throttled, because two saturated nodes would deadlock.
 */
import { Fifo } from '../../../base/fifo.ts';
import {
  addListener,
  Deferred,
  isPromise,
  type Listener,
  type MaybePromise,
} from '../../../base/later.ts';
import type { WaitTracker } from '../../../base/runtime/long-waits.ts';
import type { Clock } from '../../../base/runtime/ports.ts';
import type { InFlight, OperationCohort } from '../../../cluster/leadership/under-way.ts';

export interface ThrottleOptions {
  /** Upper bound for the adaptive concurrency limit. */
  readonly max: number;
  /** The timeout of one operation. The throttle keeps latency well below it. */
  deadlineMs(): number;
  /** Tracks every operation in flight. */
  readonly underWay: InFlight;
  readonly longWaits: WaitTracker;
}

const roomMin = 32;
/**
 * Fractions of the timeout: the latency tolerated above the baseline, and the cap on the baseline.
 */
const patience = 0.1;
const fastestMax = 0.4;
/** The fraction by which each slow operation lowers the limit. */
const step = 1 / 256;
/** The baseline latency grows by this fraction per operation, so that an old minimum ages out. */
const forgotten = 0.001;

export class Throttle {
  readonly #clock: Clock;
  readonly #options: ThrottleOptions;
  readonly #waiting = new Fifo<() => void>();
  /**
   * Operations that were admitted before and had to queue again. They take priority over
   * `#waiting`.
   */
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

  /**
   * True if a new operation would be queued, in which case the caller must copy any borrowed
   * buffers.
   */
  get isFull(): boolean {
    return this.#open >= this.#room;
  }

  /** Counts an operation that was started without waiting for admission. */
  watch<T>(slot: number, answer: MaybePromise<T>): MaybePromise<T> {
    return this.#follow(slot, answer, this.#clock.monotonicMs());
  }

  /** Starts the operation now, or queues it if the limit is reached. */
  run<T>(slot: number, start: () => MaybePromise<T>): MaybePromise<T> {
    if (!this.isFull) return this.runNow(slot, start);
    return this.room(slot).then(() => this.runNow(slot, start));
  }

  /** Starts the operation immediately. The caller must have checked `isFull`. */
  runNow<T>(slot: number, start: () => MaybePromise<T>): MaybePromise<T> {
    const beganMs = this.#clock.monotonicMs();
    return this.#follow(slot, begun(start), beganMs);
  }

  /**
   * Resolves when one more operation may start, which it must do in the same tick. Requeued
   * operations pass their `sequence` number and are admitted first, in ascending order.
   */
  room(slot: number, number?: number): Deferred<void> {
    const room = new Deferred<void>();
    const { longWaits } = this.#options;
    const sinceMs = longWaits.nowMs;
    const begin = (): void => {
      longWaits.record('queue', slot, sinceMs);
      room.resolve();
    };
    if (number === undefined) this.#waiting.push(begin);
    else {
      const before = this.#returning.findLastIndex((one) => one.number < number);
      this.#returning.splice(before + 1, 0, { number, begin });
    }
    return room;
  }

  #follow<T>(slot: number, answer: MaybePromise<T>, beganMs: number): MaybePromise<T> {
    this.#open += 1;
    const operation = new Operation(this, slot, beganMs, this.#options.underWay.begin());
    if (isPromise(answer)) addListener(answer, operation);
    else operation.onValue();
    return answer;
  }

  /** Records a completed operation and admits queued ones. */
  end({ slot, beganMs, cohort }: Operation, next: 'now' | 'soon' = 'now'): void {
    cohort.end();
    const nowMs = this.#clock.monotonicMs();
    this.#options.longWaits.record('quorum', slot, beganMs, nowMs);
    this.#learn(nowMs - beganMs);
    this.#open -= 1;
    if (next === 'now') this.#beginWaiting();
    else void Promise.resolve().then(() => this.#beginWaiting());
  }

  /**
   * Guards against re-entry: operations that complete synchronously would otherwise overflow the
   * stack.
   */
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

/** An operation in flight, which notifies the throttle when it completes. */
class Operation implements Listener<unknown> {
  readonly slot: number;
  readonly beganMs: number;
  readonly cohort: OperationCohort;
  readonly #throttle: Throttle;

  constructor(throttle: Throttle, slot: number, beganMs: number, cohort: OperationCohort) {
    this.#throttle = throttle;
    this.slot = slot;
    this.beganMs = beganMs;
    this.cohort = cohort;
  }

  onValue(): void {
    this.#throttle.end(this);
  }

  /**
   * Defers admission, so that the failed operation can enter the reroute queue ahead of queued
   * operations.
   */
  onError(): void {
    this.#throttle.end(this, 'soon');
  }
}

/** Calls `start` and converts a synchronous exception into a rejection. */
function begun<T>(start: () => MaybePromise<T>): MaybePromise<T> {
  try {
    return start();
  } catch (error) {
    const failed = new Deferred<T>();
    failed.reject(error);
    return failed;
  }
}
