/**
 * Shares the event loop among connections. In one iteration the loop reads all readable sockets,
 * and only then accepts one new connection (libuv of Node 20) and learns that writes have reached
 * the disk. If each of fifty busy connections took 2 ms, an iteration would take 100 ms, and a
 * client behind a few dozen new ones would wait for seconds. So all connections share one budget.
 *
 * While an iteration has time left, a connection with work runs at once. Otherwise it is queued and
 * runs in a later iteration, in the order of the queue. `connection.ts` limits the turn of a single
 * connection.
 *
 *   time that connections take in one iteration <= iterationMs + one turn
 *
 * After a standstill of the process, connections wait until the loop has looked at all of them once
 * more. What their clients sent meanwhile may be old, and many have gone: other nodes have served
 * them since, and must not be overruled.
 */
import { Fifo } from '../../base/fifo.ts';
import type { System } from '../../base/runtime/ports.ts';
import { iterationMs, standstillMs } from './limits.ts';

export interface TurnTaker {
  /** Called once for each time that it asked. Returns when its last command ended. */
  takeTurn(nowMs: number): number;
}

export class Turns {
  readonly #system: System;
  readonly #waiting = new Fifo<TurnTaker>();
  /** The time used in this iteration, which ends when the queue is run. */
  #spentMs = 0;
  #awaitsNext = false;
  #lookedAtMs = Number.POSITIVE_INFINITY;
  #wentOnAtMs = Number.NEGATIVE_INFINITY;

  constructor(system: System) {
    this.#system = system;
  }

  /** Called every `sweepPeriodMs`. */
  look(): void {
    this.#lookedAtMs = this.#noteStandstill();
  }

  /** Whether the process has stood still, and gone on a moment ago. */
  get areLate(): boolean {
    return this.#noteStandstill() - this.#wentOnAtMs < standstillMs;
  }

  #noteStandstill(): number {
    const nowMs = this.#system.clock.monotonicMs();
    if (nowMs - this.#lookedAtMs > standstillMs) this.#wentOnAtMs = nowMs;
    return nowMs;
  }

  /** Gives a turn now, or in a later iteration after those that wait. */
  ask(taker: TurnTaker): void {
    if (this.areLate) {
      this.#system.timers.soon(() => this.askAgain(taker));
      return;
    }
    if (this.#waiting.length === 0 && this.#spentMs < iterationMs) this.#give(taker);
    else this.#waiting.push(taker);
    this.#awaitNext();
  }

  /** Gives another turn in a later iteration, for a connection with more work. */
  askAgain(taker: TurnTaker): void {
    this.#waiting.push(taker);
    this.#awaitNext();
  }

  #awaitNext(): void {
    if (this.#awaitsNext) return;
    this.#awaitsNext = true;
    this.#system.timers.soon(this.#next);
  }

  /** Connections that ask while this runs get their turn in the next iteration. */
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
