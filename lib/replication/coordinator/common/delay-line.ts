/**
 * Shares one timer among many short timeouts that are almost always cancelled: the hedges and
 * deadlines of reads and writes. Entries are kept in a list sorted by due time and fire with the
 * precision of the shared timer. A cancelled entry is unlinked immediately, so that it is garbage
 * collected in the young generation.
 */
import type { System } from '../../../base/runtime/ports.ts';

/** Receives the callback when a `TimeoutQueue` entry expires. */
export interface Waiting {
  waited(wait: Wait): void;
}

/** A node of a circular doubly linked list, so that it can unlink itself. */
export class Wait {
  readonly dueAtMs: number;
  readonly whose: Waiting | undefined;
  #before: Wait = this;
  #next: Wait = this;

  constructor(dueAtMs: number, whose: Waiting | undefined) {
    this.dueAtMs = dueAtMs;
    this.whose = whose;
  }

  /** The previous entry, or this entry itself if it is unlinked. */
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

  /** Unlinks the entry. Idempotent and safe to call at any time. */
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
  /** The sentinel between the last entry and the first. */
  readonly #end = new Wait(Number.POSITIVE_INFINITY, undefined);
  #ticking = false;

  constructor(system: System, delayMs: () => number) {
    this.#system = system;
    this.#delayMs = delayMs;
  }

  /**
   * The delay counts from `fromMs`. Callers that have already read the clock can pass that reading.
   */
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
