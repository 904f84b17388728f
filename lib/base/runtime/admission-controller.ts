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
import { outcomeOf } from '../later.ts';
import type { System, Timer } from './ports.ts';

export interface Background {
  /** Resolves when the next slice of background work may start. */
  slice(): Promise<void>;
}

const tickMs = 50;
/** For this many ticks after a client request, the pause is at least `servingPauseMs`. */
const servingTicks = 20;
const servingPauseMs = 10;
const pauseMsMax = 100;
/** With pauses this long, background work has a negligible effect on clients. */
const pauseMsStill = 50;
/**
 * Consecutive slices run without a pause for this long, so that tiny slices do not each pay for
 * one.
 */
const turnMs = 2;
/** A shorter pause is not worth a timer. */
const pauseMsMin = 1;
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
const quietAfterMs = 2000;
/** Fraction by which one tick moves the baseline while background work is idle or busy. */
const quietStep = 0.01;
const busyStep = 0.0001;
/** Lower bound of the baseline. Shorter times cannot be measured. */
const usualMsMin = 0.1;
/** Latency is elevated if it exceeds baseline * `tolerance` + `toleratedMs`. */
const tolerance = 1.1;
const toleratedMs = 0.3;

/** Compares each tick's mean latency with a running median of ticks without background work. */
class Feeling {
  #sumMs = 0;
  #count = 0;
  #usualMs: number | undefined;

  add(ms: number): void {
    this.#sumMs += ms;
    this.#count += 1;
  }

  /**
   * Ends a tick and returns true if latency was elevated while background work was active.
   * `adaptQuickly` lets the baseline follow this tick at the idle rate; pass true when background
   * work cannot be the cause.
   */
  judge(isQuiet: boolean, isBlameless = isQuiet): boolean {
    if (this.#count === 0) return false;
    const meanMs = this.#sumMs / this.#count;
    this.#sumMs = 0;
    this.#count = 0;
    const usualMs = this.#usualMs ?? Math.max(usualMsMin, meanMs);
    const step = usualMs * (isBlameless ? quietStep : busyStep);
    this.#usualMs = Math.max(usualMsMin, usualMs + Math.sign(meanMs - usualMs) * step);
    return !isQuiet && meanMs > usualMs * tolerance + toleratedMs;
  }
}

export class AdmissionController implements Background {
  readonly #system: System;
  readonly #waiting = new Fifo<() => void>();
  readonly #operations = new Feeling();
  readonly #loop = new Feeling();
  #pauseMs = 0;
  #grantedAtMs = Number.NEGATIVE_INFINITY;
  /** When the last pause ended. */
  #turnAtMs = Number.NEGATIVE_INFINITY;
  #isGranting = false;
  #ticksWithoutClients = Number.POSITIVE_INFINITY;
  /** When the pause reached `throttledPauseMs`, or Infinity if it is currently shorter. */
  #stillSinceMs = Number.POSITIVE_INFINITY;
  /** Number of long-running tasks that clients are waiting for. */
  #urgent = 0;
  #isStopped = false;
  #tickedAtMs = 0;
  #timer: Timer | undefined;

  constructor(system: System) {
    this.#system = system;
  }

  /** The adaptive pause between bursts of slices, or 0 if client latency is normal. */
  get pauseMs(): number {
    return this.#pauseMs;
  }

  start(): void {
    this.#tickedAtMs = this.#system.clock.monotonicMs();
    this.#timer = this.#system.timers.every(tickMs, () => this.#tick());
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
    this.#operations.add(ms);
  }

  /**
   * Throttles background work to its minimum rate until `work`, which clients are waiting for,
   * completes.
   */
  giveWayTo(work: PromiseLike<unknown>): void {
    this.#urgent += 1;
    const end = (): void => {
      this.#urgent -= 1;
    };
    outcomeOf(() => work, end, end);
  }

  slice(): Promise<void> {
    return new Promise((begin) => {
      this.#waiting.push(begin);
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
    const isOver = nowMs >= this.#turnAtMs + turnMs;
    const pauseMs = this.#isStopped ? 0 : this.#dueMs();
    const leftMs = this.#grantedAtMs + pauseMs - nowMs;
    if (isOver) this.#turnAtMs = nowMs + Math.max(0, leftMs);
    if (isOver && leftMs > 0) timers.after(leftMs, grant);
    else timers.soon(grant);
  }

  #dueMs(): number {
    if (this.#urgent > 0) return pauseMsMax;
    const isServing = this.#ticksWithoutClients < servingTicks;
    return Math.max(this.#pauseMs, isServing ? servingPauseMs : 0);
  }

  #tick(): void {
    const nowMs = this.#system.clock.monotonicMs();
    this.#loop.add(Math.max(0, nowMs - this.#tickedAtMs - tickMs));
    this.#tickedAtMs = nowMs;
    this.#ticksWithoutClients += 1;
    const isQuiet = nowMs - this.#grantedAtMs > quietAfterMs;
    const isBlameless = isQuiet || nowMs - this.#stillSinceMs > quietAfterMs;
    const feelings = [this.#operations, this.#loop];
    const isFelt = feelings.map((one) => one.judge(isQuiet, isBlameless)).includes(true);
    if (isFelt) this.#pauseMs = Math.min(pauseMsMax, Math.max(pauseMsMin, this.#pauseMs * growth));
    else this.#pauseMs = this.#pauseMs < pauseMsMin ? 0 : this.#pauseMs * decay;
    if (this.#pauseMs < pauseMsStill) this.#stillSinceMs = Number.POSITIVE_INFINITY;
    else this.#stillSinceMs = Math.min(this.#stillSinceMs, nowMs);
  }
}
