/**
 * Shares event-loop time fairly among connections. In each iteration, the loop reads all readable
 * sockets before it accepts a single new connection and handles completed disk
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
import type { System } from '../../base/runtime/interfaces.ts';
import { iterationBudgetMs, stallThresholdMs } from './limits.ts';

export interface SchedulableConnection {
  /** Called once per requested time slice. Returns the time at which the last command finished. */
  runTimeSlice(nowMs: number): number;
}

export class ConnectionScheduler {
  readonly #system: System;
  readonly #waiting = new Fifo<SchedulableConnection>();
  /** Time used since the queue was last processed. */
  #spentMs = 0;
  #isScheduled = false;
  #lastHeartbeatMs = Number.POSITIVE_INFINITY;
  #resumedAtMs = Number.NEGATIVE_INFINITY;

  constructor(system: System) {
    this.#system = system;
  }

  /** Records that the process is running, for stall detection. Called every `sweepPeriodMs`. */
  heartbeat(): void {
    this.#lastHeartbeatMs = this.#detectStall();
  }

  /** True if the process has just resumed from a stall. */
  get recentlyStalled(): boolean {
    return this.#detectStall() - this.#resumedAtMs < stallThresholdMs;
  }

  #detectStall(): number {
    const nowMs = this.#system.clock.monotonicMs();
    if (nowMs - this.#lastHeartbeatMs > stallThresholdMs) this.#resumedAtMs = nowMs;
    return nowMs;
  }

  /** Runs the connection immediately if possible, and otherwise queues it for a later iteration. */
  schedule(connection: SchedulableConnection): void {
    if (this.recentlyStalled) {
      this.#system.timers.soon(() => this.requeue(connection));
      return;
    }
    if (this.#waiting.length === 0 && this.#spentMs < iterationBudgetMs) this.#run(connection);
    else this.#waiting.push(connection);
    // Small amounts are carried over, so that a short request needs no callback to reset the budget.
    if (this.#waiting.length > 0 || this.#spentMs >= iterationBudgetMs / 2)
      this.#scheduleNextIteration();
  }

  /** Queues a connection that has more work for a later iteration. */
  requeue(connection: SchedulableConnection): void {
    this.#waiting.push(connection);
    this.#scheduleNextIteration();
  }

  #scheduleNextIteration(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#system.timers.soon(this.#runQueue);
  }

  /**
   * Runs queued connections until the budget is spent. Connections queued during this call wait for
   * the next iteration.
   */
  readonly #runQueue = (): void => {
    this.#isScheduled = false;
    this.#spentMs = 0;
    for (
      let left = this.#waiting.length;
      left > 0 && this.#spentMs < iterationBudgetMs;
      left -= 1
    ) {
      const connection = this.#waiting.shift();
      if (connection !== undefined) this.#run(connection);
    }
    if (this.#waiting.length > 0) this.#scheduleNextIteration();
  };

  #run(connection: SchedulableConnection): void {
    const startedAtMs = this.#system.clock.monotonicMs();
    this.#spentMs += connection.runTimeSlice(startedAtMs) - startedAtMs;
  }
}
