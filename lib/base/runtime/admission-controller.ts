/**
 * Throttles background work: scans, transfers, handoff, anti-entropy and sweeps (Dynamo, section
 * 6.5). The work runs in slices of a few milliseconds and asks for admission before each one. The
 * pause between slices grows while client latency is elevated and shrinks otherwise. It is capped,
 * because a busy ring must still repair itself.
 *
 * A minimum pause applies whenever clients are being served. Several nodes may share a machine, and
 * a burst of work on one would slow down the clients of the others.
 *
 * Two signals are monitored: mean operation latency and event-loop delay. Each is compared with a
 * baseline measured while background work is idle, so a slow disk or heavy load alone does not
 * throttle the work. The baseline is a median, to ignore outliers: for example, a new node that
 * starts on the same machine delays all the others just before it requests its data.
 *
 * Latency may also rise for unrelated reasons, such as more clients or writes that go to the owners
 * in two layouts. If it stays high while background work is almost stopped, that work is not the
 * cause, and the baseline adapts to the new latency.
 */
import { Fifo } from '../fifo.ts';
import { runWithCallbacks } from '../maybe-promise.ts';
import type { System, Timer } from './interfaces.ts';

export interface BackgroundThrottle {
  /** Resolves when the next slice of background work may start. */
  slice(): Promise<void>;
}

const tickMs = 50;
/** For this many ticks after a client request, the pause is at least `servingPauseMs`. */
const servingTicks = 20;
const servingPauseMs = 10;
const maxPauseMs = 100;
/** With pauses this long, background work has a negligible effect on clients. */
const throttledPauseMs = 50;
/**
 * Consecutive slices run without a pause for this long, so that tiny slices do not each pay for
 * one.
 */
const burstMs = 2;
/** A shorter pause is not worth a timer. */
const minPauseMs = 1;
/**
 * Decay outweighs growth, so the pause shrinks even if noise puts half of all ticks above the
 * baseline.
 */
const growth = 1.5;
const decay = 0.5;
/**
 * Background work counts as idle this long after its last slice. Until then it may still affect
 * clients, on this node or another.
 */
const idleAfterMs = 2000;
/** Fraction by which one tick moves the baseline while background work is idle or busy. */
const idleStep = 0.01;
const busyStep = 0.0001;
/** Lower bound of the baseline. Shorter times cannot be measured. */
const minBaselineMs = 0.1;
/** Latency is elevated if it exceeds baseline * `tolerance` + `toleratedMs`. */
const tolerance = 1.1;
const toleratedMs = 0.3;

/** Compares each tick's mean latency with a running median of ticks without background work. */
class LatencyBaseline {
  #sumMs = 0;
  #count = 0;
  #baselineMs: number | undefined;

  add(ms: number): void {
    this.#sumMs += ms;
    this.#count += 1;
  }

  /**
   * Ends a tick and returns true if latency was elevated while background work was active.
   * `adaptQuickly` lets the baseline follow this tick at the idle rate; pass true when background
   * work cannot be the cause.
   */
  endTick(backgroundIdle: boolean, adaptQuickly = backgroundIdle): boolean {
    if (this.#count === 0) return false;
    const meanMs = this.#sumMs / this.#count;
    this.#sumMs = 0;
    this.#count = 0;
    const baselineMs = this.#baselineMs ?? Math.max(minBaselineMs, meanMs);
    const step = baselineMs * (adaptQuickly ? idleStep : busyStep);
    this.#baselineMs = Math.max(minBaselineMs, baselineMs + Math.sign(meanMs - baselineMs) * step);
    return !backgroundIdle && meanMs > baselineMs * tolerance + toleratedMs;
  }
}

export class AdmissionController implements BackgroundThrottle {
  readonly #system: System;
  readonly #waiting = new Fifo<() => void>();
  readonly #operationLatency = new LatencyBaseline();
  readonly #loopDelay = new LatencyBaseline();
  #pauseMs = 0;
  #grantedAtMs = Number.NEGATIVE_INFINITY;
  /** When the last pause ended. */
  #burstStartMs = Number.NEGATIVE_INFINITY;
  #isGranting = false;
  #ticksWithoutClients = Number.POSITIVE_INFINITY;
  /** When the pause reached `throttledPauseMs`, or Infinity if it is currently shorter. */
  #throttledSinceMs = Number.POSITIVE_INFINITY;
  /** Number of long-running tasks that clients are waiting for. */
  #urgentTasks = 0;
  #isStopped = false;
  #timer: Timer | undefined;

  constructor(system: System) {
    this.#system = system;
  }

  /** The adaptive pause between bursts of slices, or 0 if client latency is normal. */
  get pauseMs(): number {
    return this.#pauseMs;
  }

  start(): void {
    this.#timer = this.#system.timers.every(tickMs, (lateMs) => this.#tick(lateMs));
  }

  /** Removes the pause, so that waiting tasks resume and notice that the node is stopping. */
  stop(): void {
    this.#timer?.cancel();
    this.#pauseMs = 0;
    this.#isStopped = true;
  }

  /** Records the latency of a client operation. */
  observe(ms: number): void {
    this.#ticksWithoutClients = 0;
    this.#operationLatency.add(ms);
  }

  /**
   * Throttles background work to its minimum rate until `work`, which clients are waiting for,
   * completes.
   */
  yieldTo(work: PromiseLike<unknown>): void {
    this.#urgentTasks += 1;
    const end = (): void => {
      this.#urgentTasks -= 1;
    };
    runWithCallbacks(() => work, end, end);
  }

  slice(): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting.push(resolve);
      this.#grantNext();
    });
  }

  /**
   * Admits the next waiting slice. Always yields to the event loop first, even if no pause is due.
   */
  #grantNext(): void {
    if (this.#isGranting || this.#waiting.length === 0) return;
    this.#isGranting = true;
    const { clock, timers } = this.#system;
    const grant = (): void => {
      this.#isGranting = false;
      this.#grantedAtMs = clock.monotonicMs();
      this.#waiting.shift()?.();
      this.#grantNext();
    };
    const nowMs = clock.monotonicMs();
    const isBurstOver = nowMs >= this.#burstStartMs + burstMs;
    const pauseMs = this.#isStopped ? 0 : this.#requiredPauseMs();
    const remainingMs = this.#grantedAtMs + pauseMs - nowMs;
    if (isBurstOver) this.#burstStartMs = nowMs + Math.max(0, remainingMs);
    if (isBurstOver && remainingMs > 0) timers.after(remainingMs, grant);
    else timers.soon(grant);
  }

  #requiredPauseMs(): number {
    if (this.#urgentTasks > 0) return maxPauseMs;
    const isServing = this.#ticksWithoutClients < servingTicks;
    return Math.max(this.#pauseMs, isServing ? servingPauseMs : 0);
  }

  #tick(lateMs: number): void {
    const nowMs = this.#system.clock.monotonicMs();
    this.#loopDelay.add(lateMs);
    this.#ticksWithoutClients += 1;
    const backgroundIdle = nowMs - this.#grantedAtMs > idleAfterMs;
    const adaptQuickly = backgroundIdle || nowMs - this.#throttledSinceMs > idleAfterMs;
    const baselines = [this.#operationLatency, this.#loopDelay];
    const isElevated = baselines
      .map((baseline) => baseline.endTick(backgroundIdle, adaptQuickly))
      .includes(true);
    if (isElevated)
      this.#pauseMs = Math.min(maxPauseMs, Math.max(minPauseMs, this.#pauseMs * growth));
    else this.#pauseMs = this.#pauseMs < minPauseMs ? 0 : this.#pauseMs * decay;
    if (this.#pauseMs < throttledPauseMs) this.#throttledSinceMs = Number.POSITIVE_INFINITY;
    else this.#throttledSinceMs = Math.min(this.#throttledSinceMs, nowMs);
  }
}
