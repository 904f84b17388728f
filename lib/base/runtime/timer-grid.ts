/**
 * Runs all periodic callbacks from one timer, at common instants. Waking an idle process costs more
 * than most callbacks do, and independent intervals would drift apart until each woke it separately.
 */

import type { Clock, Timer, Timers } from './interfaces.ts';

/** A callback runs on multiples of the largest of these steps that divides its period. */
const stepsMs = [100, 50, 25, 5];
/** The event loop's clock counts whole milliseconds, so a timer may fire this much too early. */
const earlyMs = 2;

interface Task {
  readonly periodMs: number;
  readonly stepMs: number;
  readonly run: (lateMs: number) => void;
  dueAtMs: number;
}

export class TimerGrid {
  readonly #clock: Pick<Clock, 'monotonicMs'>;
  readonly #timers: Pick<Timers, 'after'>;
  readonly #tasks = new Set<Task>();
  #timer: Timer | undefined;
  #wakeAtMs = Number.POSITIVE_INFINITY;

  constructor(clock: Pick<Clock, 'monotonicMs'>, timers: Pick<Timers, 'after'>) {
    this.#clock = clock;
    this.#timers = timers;
  }

  /** See `Timers.every`. */
  every(periodMs: number, run: (lateMs: number) => void): Timer {
    const stepMs = stepsMs.find((step) => periodMs % step === 0) ?? 1;
    const nowMs = this.#clock.monotonicMs();
    const dueAtMs = Math.round((nowMs + periodMs) / stepMs) * stepMs;
    const task = { periodMs, stepMs, run, dueAtMs };
    this.#tasks.add(task);
    if (dueAtMs < this.#wakeAtMs) this.#wakeAt(dueAtMs);
    return {
      cancel: () => {
        this.#tasks.delete(task);
        if (this.#tasks.size === 0) this.#wakeAt(Number.POSITIVE_INFINITY);
      },
    };
  }

  #wakeAt(atMs: number): void {
    this.#timer?.cancel();
    this.#wakeAtMs = atMs;
    if (atMs === Number.POSITIVE_INFINITY) return;
    const delayMs = Math.max(1, Math.ceil(atMs - this.#clock.monotonicMs()));
    this.#timer = this.#timers.after(delayMs, this.#runDue);
  }

  readonly #runDue = (): void => {
    this.#timer = undefined;
    const nowMs = this.#clock.monotonicMs();
    const due: (readonly [Task, number])[] = [];
    let nextAtMs = Number.POSITIVE_INFINITY;
    for (const task of this.#tasks) {
      const { dueAtMs, periodMs, stepMs } = task;
      if (dueAtMs <= nowMs + earlyMs) {
        due.push([task, Math.max(0, nowMs - dueAtMs)]);
        task.dueAtMs = Math.floor((Math.max(nowMs, dueAtMs) + periodMs) / stepMs) * stepMs;
      }
      nextAtMs = Math.min(nextAtMs, task.dueAtMs);
    }
    this.#wakeAt(nextAtMs);
    for (const [task, lateMs] of due) if (this.#tasks.has(task)) task.run(lateMs);
  };
}
