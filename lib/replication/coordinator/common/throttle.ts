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
} from '../../../base/maybe-promise.ts';
import type { Clock } from '../../../base/runtime/interfaces.ts';
import type { WaitTracker } from '../../../base/runtime/wait-tracker.ts';
import type { InFlight, OperationCohort } from '../../../cluster/leadership/in-flight.ts';

export interface ThrottleOptions {
  /** Upper bound for the adaptive concurrency limit. */
  readonly max: number;
  /** The timeout of one operation. The throttle keeps latency well below it. */
  deadlineMs(): number;
  /** Tracks every operation in flight. */
  readonly inFlight: InFlight;
  readonly longWaits: WaitTracker;
}

const minLimit = 32;
/**
 * Fractions of the timeout: the latency tolerated above the baseline, and the cap on the baseline.
 */
const latencyTolerance = 0.1;
const maxBaselineFraction = 0.4;
/** The fraction by which each slow operation lowers the limit. */
const decreaseFraction = 1 / 256;
/** The baseline latency grows by this fraction per operation, so that an old minimum ages out. */
const baselineDrift = 0.001;

export class Throttle {
  readonly #clock: Clock;
  readonly #options: ThrottleOptions;
  readonly #waiting = new Fifo<() => void>();
  /**
   * Operations that were admitted before and had to queue again. They take priority over
   * `#waiting`.
   */
  readonly #requeued: { readonly sequence: number; readonly begin: () => void }[] = [];
  #limit: number;
  #active = 0;
  #isAdmitting = false;
  #baselineMs = Number.POSITIVE_INFINITY;

  constructor(clock: Clock, options: ThrottleOptions) {
    this.#clock = clock;
    this.#options = options;
    this.#limit = Math.min(minLimit, options.max);
  }

  /**
   * True if a new operation would be queued, in which case the caller must copy any borrowed
   * buffers.
   */
  get isFull(): boolean {
    return this.#active >= this.#limit;
  }

  /** Counts an operation that was started without waiting for admission. */
  track<T>(slot: number, result: MaybePromise<T>): MaybePromise<T> {
    return this.#register(slot, result, this.#clock.monotonicMs());
  }

  /** Starts the operation now, or queues it if the limit is reached. */
  run<T>(slot: number, start: () => MaybePromise<T>): MaybePromise<T> {
    if (!this.isFull) return this.runNow(slot, start);
    return this.admission(slot).then(() => this.runNow(slot, start));
  }

  /** Starts the operation immediately. The caller must have checked `isFull`. */
  runNow<T>(slot: number, start: () => MaybePromise<T>): MaybePromise<T> {
    const startedAtMs = this.#clock.monotonicMs();
    return this.#register(slot, tryStart(start), startedAtMs);
  }

  /**
   * Resolves when one more operation may start, which it must do in the same tick. Requeued
   * operations pass their `sequence` number and are admitted first, in ascending order.
   */
  admission(slot: number, sequence?: number): Deferred<void> {
    const admission = new Deferred<void>();
    const { longWaits } = this.#options;
    const sinceMs = longWaits.nowMs;
    const begin = (): void => {
      longWaits.record('queue', slot, sinceMs);
      admission.resolve();
    };
    if (sequence === undefined) this.#waiting.push(begin);
    else {
      const before = this.#requeued.findLastIndex((entry) => entry.sequence < sequence);
      this.#requeued.splice(before + 1, 0, { sequence, begin });
    }
    return admission;
  }

  #register<T>(slot: number, result: MaybePromise<T>, startedAtMs: number): MaybePromise<T> {
    this.#active += 1;
    const operation = new Operation(this, slot, startedAtMs, this.#options.inFlight.begin());
    if (isPromise(result)) addListener(result, operation);
    else operation.onValue();
    return result;
  }

  /** Records a completed operation and admits queued ones. */
  end({ slot, startedAtMs, cohort }: Operation, next: 'now' | 'soon' = 'now'): void {
    cohort.end();
    const nowMs = this.#clock.monotonicMs();
    this.#options.longWaits.record('quorum', slot, startedAtMs, nowMs);
    this.#adjustLimit(nowMs - startedAtMs);
    this.#active -= 1;
    if (next === 'now') this.#admitWaiting();
    else void Promise.resolve().then(() => this.#admitWaiting());
  }

  /**
   * Guards against re-entry: operations that complete synchronously would otherwise overflow the
   * stack.
   */
  #admitWaiting(): void {
    if (this.#isAdmitting) return;
    this.#isAdmitting = true;
    while (!this.isFull && this.#requeued.length + this.#waiting.length > 0) {
      (this.#requeued.shift()?.begin ?? this.#waiting.shift())?.();
    }
    this.#isAdmitting = false;
  }

  #adjustLimit(latencyMs: number): void {
    const { max, deadlineMs } = this.#options;
    const baselineMs = Math.min(
      this.#baselineMs * (1 + baselineDrift),
      latencyMs,
      deadlineMs() * maxBaselineFraction,
    );
    this.#baselineMs = baselineMs;
    const isSlow = latencyMs > baselineMs + deadlineMs() * latencyTolerance;
    const reduced = this.#limit - Math.ceil(this.#limit * decreaseFraction);
    if (isSlow) this.#limit = Math.max(Math.min(minLimit, max), reduced);
    else if (this.isFull) this.#limit = Math.min(max, this.#limit + 1);
  }
}

/** An operation in flight, which notifies the throttle when it completes. */
class Operation implements Listener<unknown> {
  readonly slot: number;
  readonly startedAtMs: number;
  readonly cohort: OperationCohort;
  readonly #throttle: Throttle;

  constructor(throttle: Throttle, slot: number, startedAtMs: number, cohort: OperationCohort) {
    this.#throttle = throttle;
    this.slot = slot;
    this.startedAtMs = startedAtMs;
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
function tryStart<T>(start: () => MaybePromise<T>): MaybePromise<T> {
  try {
    return start();
  } catch (error) {
    const failed = new Deferred<T>();
    failed.reject(error);
    return failed;
  }
}
