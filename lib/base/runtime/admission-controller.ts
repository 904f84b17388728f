/**
 * Paces background work, for which no client waits: scans, transfers, hand-off, anti-entropy,
 * sweeps (Dynamo 6.5). The work is cut into slices of a few milliseconds and asks here before each
 * one. It waits for a pause that grows while clients are slowed down and shrinks while they are
 * not. The pause has a limit, because a busy ring must heal too.
 *
 * While a ring serves clients there is always some pause, because several nodes may share a
 * machine, and a burst of work at one would slow down the clients of the others.
 *
 * Two values show whether clients are slowed down: the mean time of their operations and the delay
 * of the event loop. Each is compared with its usual value in moments without background work, so
 * that a slow disk or a heavy load alone does not stop the work. The usual value is a median,
 * because single seconds may be far off: a new node that starts on the same machine holds up all
 * others just before it asks for its data.
 *
 * Clients may also become slower for another reason: there are more of them, or each write goes to
 * the owners of two layouts. So where they stay slow in every moment while the work all but stands
 * still, it is not the cause, and what they feel becomes the usual value.
 */
import { Fifo } from '../fifo.ts';
import { outcomeOf } from '../later.ts';
import type { System, Timer } from './ports.ts';

export interface Background {
  /** Settles when the next slice may begin. */
  slice(): Promise<void>;
}

const tickMs = 50;
/**
 * For so many ticks after a client was served there is a pause in any case, of at least so long.
 */
const servingTicks = 20;
const servingPauseMs = 10;
const pauseMsMax = 100;
/** With pauses of this length the work takes so little that clients hardly feel it. */
const pauseMsStill = 50;
/** Slices that together take less time share a turn, so that small ones do not pause each. */
const turnMs = 2;
/** The shortest pause; a shorter one is not worth a timer. */
const pauseMsMin = 1;
/** So that the pause shrinks though half of all ticks are worse than usual, by chance. */
const growth = 1.5;
const decay = 0.5;
/** Clients may still be slowed down by a slice that ran so long ago, here or at another node. */
const quietAfterMs = 2000;
/** By what fraction a tick moves the usual value: in quiet moments, and while work goes on. */
const quietStep = 0.01;
const busyStep = 0.0001;
/** The lowest usual value; shorter times cannot be measured. */
const usualMsMin = 0.1;
/** How far a value may exceed the usual one: as a factor, and in milliseconds. */
const tolerance = 1.1;
const toleratedMs = 0.3;

/** Compares the mean of one tick with the median of quiet ticks. */
class Feeling {
  #sumMs = 0;
  #count = 0;
  #usualMs: number | undefined;

  add(ms: number): void {
    this.#sumMs += ms;
    this.#count += 1;
  }

  /**
   * Ends a tick; true if it was worse than usual. Quiet ticks set the usual value, and so do those
   * in which the work does not matter.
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
  /** Since when the work has all but stood still. */
  #stillSinceMs = Number.POSITIVE_INFINITY;
  /** Long work that clients wait for. */
  #urgent = 0;
  #isStopped = false;
  #tickedAtMs = 0;
  #timer: Timer | undefined;

  constructor(system: System) {
    this.#system = system;
  }

  /** The pause between two turns in ms; 0 if clients are not slowed down. */
  get pauseMs(): number {
    return this.#pauseMs;
  }

  start(): void {
    this.#tickedAtMs = this.#system.clock.monotonicMs();
    this.#timer = this.#system.timers.every(tickMs, () => this.#tick());
  }

  /** Work that still waits gets its turn, and sees then that the node is stopping. */
  stop(): void {
    this.#timer?.cancel();
    this.#pauseMs = 0;
    this.#isStopped = true;
  }

  /** Records how long an operation of a client took. */
  observe(ms: number): void {
    this.#ticksWithoutClients = 0;
    this.#operations.add(ms);
  }

  /** Clients wait for this: until it has ended, background work all but stands still. */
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

  /** Runs after everything else in this turn, even without a pause. */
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
