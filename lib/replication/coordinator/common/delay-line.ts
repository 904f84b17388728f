/**
 * One timer for many short waits that are nearly always cancelled: the hedges and deadlines of
 * reads and writes. A wait is an entry in a list that is ordered by time; its precision is that of
 * the timer. A cancelled wait leaves the list at once, so that the garbage collector finds it among
 * the young objects.
 */
import type { System } from '../../../base/runtime/ports.ts';

/** Is called when a wait is over. */
export interface Waiting {
  /** The time is over. */
  waited(wait: Wait): void;
}

/** An entry of a doubly linked ring, so that it can remove itself. */
export class Wait {
  readonly dueAtMs: number;
  readonly whose: Waiting | undefined;
  #before: Wait = this;
  #next: Wait = this;

  constructor(dueAtMs: number, whose: Waiting | undefined) {
    this.dueAtMs = dueAtMs;
    this.whose = whose;
  }

  /** The entry before; itself if it is in no list. */
  get before(): Wait {
    return this.#before;
  }

  get next(): Wait {
    return this.#next;
  }

  join(behind: Wait): void {
    const next = behind.#next;
    this.#before = behind;
    this.#next = next;
    behind.#next = this;
    next.#before = this;
  }

  /** May be called at any time, also repeatedly. */
  cancel(): void {
    this.#before.#next = this.#next;
    this.#next.#before = this.#before;
    this.#before = this;
    this.#next = this;
  }
}

const tickMs = 10;

export class DelayLine {
  readonly #system: System;
  readonly #delayMs: () => number;
  /** The end of the ring, between the last entry and the first. */
  readonly #end = new Wait(Number.POSITIVE_INFINITY, undefined);
  #ticking = false;

  constructor(system: System, delayMs: () => number) {
    this.#system = system;
    this.#delayMs = delayMs;
  }

  /** `fromMs`: the current time, if the caller has read the clock already. */
  add(whose: Waiting, fromMs: number = this.#system.clock.monotonicMs()): Wait {
    const wait = new Wait(fromMs + this.#delayMs(), whose);
    let before = this.#end.before;
    while (before.dueAtMs > wait.dueAtMs && before !== this.#end) before = before.before;
    wait.join(before);
    if (!this.#ticking) this.#tick();
    return wait;
  }

  #tick(): void {
    this.#ticking = true;
    this.#system.timers.after(tickMs, () => this.#release());
  }

  #release(): void {
    const nowMs = this.#system.clock.monotonicMs();
    for (let due = this.#end.next; due.dueAtMs <= nowMs; due = this.#end.next) {
      due.cancel();
      due.whose?.waited(due);
    }
    if (this.#end.next === this.#end) this.#ticking = false;
    else this.#tick();
  }
}
