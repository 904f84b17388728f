/**
 * Shares one timer among many short timeouts that are almost always cancelled: the hedges and
 * deadlines of reads and writes. Entries are kept in a list sorted by due time and fire with the
 * precision of the shared timer. A cancelled entry is unlinked immediately, so that it is garbage
 * collected in the young generation.
 */

import type { System, Timer } from '../../base/runtime/interfaces.ts';
import type { BusyPeriods } from '../../cluster/transport/busy-periods.ts';

/** Receives the callback when a `TimeoutQueue` entry expires. */
export interface TimeoutListener {
  onTimeout(entry: TimeoutEntry): void;
}

/** A node of a circular doubly linked list, so that it can unlink itself. */
export class TimeoutEntry {
  readonly dueAtMs: number;
  readonly listener: TimeoutListener | undefined;
  #previous: TimeoutEntry = this;
  #next: TimeoutEntry = this;

  constructor(dueAtMs: number, listener: TimeoutListener | undefined) {
    this.dueAtMs = dueAtMs;
    this.listener = listener;
  }

  /** The previous entry, or this entry itself if it is unlinked. */
  get previous(): TimeoutEntry {
    return this.#previous;
  }

  get next(): TimeoutEntry {
    return this.#next;
  }

  insertAfter(predecessor: TimeoutEntry): void {
    const next = predecessor.#next;
    this.#previous = predecessor;
    this.#next = next;
    predecessor.#next = this;
    next.#previous = this;
  }

  /** Unlinks the entry. Idempotent and safe to call at any time. */
  cancel(): void {
    this.#previous.#next = this.#next;
    this.#next.#previous = this.#previous;
    this.#previous = this;
    this.#next = this;
  }
}

/** The timer outlives cancelled entries, so a longer sleep would delay the exit of the process. */
const maxSleepMs = 100;
const minSleepMs = 10;

export class TimeoutQueue {
  readonly #system: System;
  readonly #delayMs: () => number;
  readonly #busy: Pick<BusyPeriods, 'cutoffMs'> | undefined;
  /** The sentinel between the last entry and the first. */
  readonly #sentinel = new TimeoutEntry(Number.POSITIVE_INFINITY, undefined);
  #timer: Timer | undefined;
  #wakeAtMs = Number.POSITIVE_INFINITY;

  /** With `busy`, timeouts are postponed while a member has announced long work. */
  constructor(system: System, delayMs: () => number, busy?: Pick<BusyPeriods, 'cutoffMs'>) {
    this.#busy = busy;
    this.#system = system;
    this.#delayMs = delayMs;
  }

  /**
   * The delay counts from `fromMs`. Callers that have already read the clock can pass that reading.
   */
  add(listener: TimeoutListener, fromMs: number = this.#system.clock.monotonicMs()): TimeoutEntry {
    const entry = new TimeoutEntry(fromMs + this.#delayMs(), listener);
    let previous = this.#sentinel.previous;
    while (previous.dueAtMs > entry.dueAtMs && previous !== this.#sentinel)
      previous = previous.previous;
    entry.insertAfter(previous);
    if (entry.dueAtMs + minSleepMs < this.#wakeAtMs) this.#startTimer();
    return entry;
  }

  #startTimer(): void {
    const { clock, timers } = this.#system;
    const nowMs = clock.monotonicMs();
    const sleepMs = Math.max(
      minSleepMs,
      Math.min(Math.ceil(this.#sentinel.next.dueAtMs - nowMs), maxSleepMs),
    );
    if (nowMs + sleepMs >= this.#wakeAtMs) return;
    this.#wakeAtMs = nowMs + sleepMs;
    this.#timer?.cancel();
    this.#timer = timers.after(sleepMs, () => this.#fireExpired());
  }

  #fireExpired(): void {
    const nowMs = this.#system.clock.monotonicMs();
    const cutoffMs = this.#busy?.cutoffMs(nowMs) ?? nowMs;
    for (let due = this.#sentinel.next; due.dueAtMs <= cutoffMs; due = this.#sentinel.next) {
      due.cancel();
      due.listener?.onTimeout(due);
    }
    this.#wakeAtMs = Number.POSITIVE_INFINITY;
    if (this.#sentinel.next !== this.#sentinel) this.#startTimer();
  }
}
