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
  type MaybePromise,
} from '../../../base/maybe-promise.ts';
import type { System, Timer } from '../../../base/runtime/interfaces.ts';
import type { WaitTracker } from '../../../base/runtime/wait-tracker.ts';
import type { InFlight } from '../../../cluster/leadership/in-flight.ts';

export interface ThrottleOptions {
  /** Upper bound for the adaptive concurrency limit. */
  readonly max: number;
  /** The timeout of one operation. The throttle keeps latency well below it. */
  deadlineMs(): number;
  /** Tracks the reads in flight. */
  readonly inFlight: InFlight;
  readonly longWaits: WaitTracker;
}

const minLimit = 64;
/**
 * Fractions of the timeout: the latency tolerated above the baseline, and the cap on the baseline.
 */
const latencyTolerance = 0.1;
const maxBaselineFraction = 0.4;
/** The fraction by which each slow operation lowers the limit. */
const decreaseFraction = 1 / 256;
/** The baseline latency grows by this fraction per operation, so that an old minimum ages out. */
const baselineDrift = 0.001;

/** If no operation completes for this long, those in flight are waiting rather than working. */
const stallMs = 50;

export class Throttle {
  readonly #system: Pick<System, 'clock' | 'timers'>;
  readonly #options: ThrottleOptions;
  readonly #waiting = new Fifo<() => void>();
  #limit: number;
  #active = 0;
  #isAdmitting = false;
  #hasProgressed = false;
  #stallTimer: Timer | undefined;
  #baselineMs = Number.POSITIVE_INFINITY;

  constructor(system: Pick<System, 'clock' | 'timers'>, options: ThrottleOptions) {
    this.#system = system;
    this.#options = options;
    this.#limit = Math.min(minLimit, options.max);
  }

  get isFull(): boolean {
    return this.#active >= this.#limit;
  }

  /** Admits an operation if it need not wait. The caller must then call `release` exactly once. */
  tryAcquire(): boolean {
    if (this.isFull || this.#waiting.length > 0) return false;
    this.#active += 1;
    return true;
  }

  /** Calls `start` once the operation is admitted, after all that were queued before it. */
  enqueue(slot: number, start: () => void): void {
    const { longWaits } = this.#options;
    const sinceMs = longWaits.nowMs;
    this.#waiting.push(() => {
      longWaits.record('queue', slot, sinceMs);
      start();
    });
    this.#watchForStall();
  }

  /** Records a completed operation and admits queued ones. */
  release(latencyMs: number): void {
    this.#adjustLimit(latencyMs);
    this.#active -= 1;
    this.#hasProgressed = true;
    this.#admitWaiting();
  }

  /** Runs a read once it is admitted. */
  run<T>(slot: number, start: () => MaybePromise<T>): MaybePromise<T> {
    if (this.tryAcquire()) return this.#start(slot, start);
    const admitted = new Deferred<void>();
    this.enqueue(slot, () => admitted.resolve());
    return admitted.then(() => this.#start(slot, start));
  }

  #start<T>(slot: number, start: () => MaybePromise<T>): MaybePromise<T> {
    const { inFlight, longWaits } = this.#options;
    const { clock } = this.#system;
    const startedAtMs = clock.monotonicMs();
    const cohort = inFlight.begin();
    const end = (): void => {
      const nowMs = clock.monotonicMs();
      cohort.end();
      longWaits.record('quorum', slot, startedAtMs, nowMs);
      this.release(nowMs - startedAtMs);
    };
    const result = tryStart(start);
    if (isPromise(result)) addListener(result, { onValue: end, onError: end });
    else end();
    return result;
  }

  /** Guards against re-entry: operations that complete synchronously would overflow the stack. */
  #admitWaiting(): void {
    if (this.#isAdmitting) return;
    this.#isAdmitting = true;
    while (!this.isFull && this.#waiting.length > 0) {
      this.#active += 1;
      this.#waiting.shift()?.();
    }
    this.#isAdmitting = false;
  }

  /** Raises the limit, so that operations stuck on one key or one member do not block all others. */
  #watchForStall(): void {
    if (this.#stallTimer !== undefined) return;
    this.#hasProgressed = false;
    this.#stallTimer = this.#system.timers.after(stallMs, () => {
      this.#stallTimer = undefined;
      if (this.#waiting.length === 0) return;
      if (!this.#hasProgressed) this.#limit = Math.min(this.#options.max, this.#active + minLimit);
      this.#watchForStall();
      this.#admitWaiting();
    });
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
