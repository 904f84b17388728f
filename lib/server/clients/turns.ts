/**
 * Shares event-loop time fairly among connections. In each iteration, the loop reads all readable
 * sockets before it accepts a single new connection (libuv in Node 20) and handles completed disk
 * writes. If fifty busy connections took 2 ms each, an iteration would last 100 ms, and a client
 * queued behind a few dozen other new clients would wait for seconds. All connections therefore
 * share one time budget.
 *
 * A connection runs immediately while the iteration has budget left. Otherwise it is queued and
 * runs in a later iteration, in FIFO order. `connection.ts` limits the length of each time slice.
 *
 *   time spent on connections per iteration <= `iterationBudgetMs` + one time slice
 *
 * After a process pause, no connection runs until the loop has polled all of them again, which
 * reveals disconnects. Requests received during the pause may be stale: their clients may have
 * moved to another node, and the newer writes made there must not be overwritten.
 */
import { Fifo } from '../../base/fifo.ts';
import type { System } from '../../base/runtime/ports.ts';
import { iterationMs, standstillMs } from './limits.ts';

export interface TurnTaker {
  /** Called once per requested time slice. Returns the time at which the last command finished. */
  takeTurn(nowMs: number): number;
}

export class Turns {
  readonly #system: System;
  readonly #waiting = new Fifo<TurnTaker>();
  /** Time used in the current iteration. Reset each time the queue is processed. */
  #spentMs = 0;
  #awaitsNext = false;
  #lookedAtMs = Number.POSITIVE_INFINITY;
  #wentOnAtMs = Number.NEGATIVE_INFINITY;

  constructor(system: System) {
    this.#system = system;
  }

  /** Records that the process is running, for stall detection. Called every `sweepPeriodMs`. */
  look(): void {
    this.#lookedAtMs = this.#noteStandstill();
  }

  /** True if the process has just resumed from a stall. */
  get areLate(): boolean {
    return this.#noteStandstill() - this.#wentOnAtMs < standstillMs;
  }

  #noteStandstill(): number {
    const nowMs = this.#system.clock.monotonicMs();
    if (nowMs - this.#lookedAtMs > standstillMs) this.#wentOnAtMs = nowMs;
    return nowMs;
  }

  /** Runs the connection immediately if possible, and otherwise queues it for a later iteration. */
  ask(taker: TurnTaker): void {
    if (this.areLate) {
      this.#system.timers.soon(() => this.askAgain(taker));
      return;
    }
    if (this.#waiting.length === 0 && this.#spentMs < iterationMs) this.#give(taker);
    else this.#waiting.push(taker);
    this.#awaitNext();
  }

  /** Queues a connection that has more work for a later iteration. */
  askAgain(taker: TurnTaker): void {
    this.#waiting.push(taker);
    this.#awaitNext();
  }

  #awaitNext(): void {
    if (this.#awaitsNext) return;
    this.#awaitsNext = true;
    this.#system.timers.soon(this.#next);
  }

  /**
   * Runs queued connections until the budget is spent. Connections queued during this call wait for
   * the next iteration.
   */
  readonly #next = (): void => {
    this.#awaitsNext = false;
    this.#spentMs = 0;
    for (let left = this.#waiting.length; left > 0 && this.#spentMs < iterationMs; left -= 1) {
      const taker = this.#waiting.shift();
      if (taker !== undefined) this.#give(taker);
    }
    if (this.#waiting.length > 0) this.#awaitNext();
  };

  #give(taker: TurnTaker): void {
    const beganAtMs = this.#system.clock.monotonicMs();
    this.#spentMs += taker.takeTurn(beganAtMs) - beganAtMs;
  }
}
