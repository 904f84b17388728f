/**
 * Runs a background task in rounds, on a timer or on demand. Rounds never overlap, and stopping waits
 * for the current one. `redynamo status --json` shows the state of every worker.
 */

import type { System, Timer, WorkerStatus } from './interfaces.ts';

/** Performs one round. Returns undefined if it has finished already, or had nothing to do. */
export type WorkerRound = (() => PromiseLike<unknown> | undefined) | (() => void);

export type WorkerSystem = Pick<System, 'clock' | 'timers' | 'workers'>;

export class Worker {
  readonly #system: WorkerSystem;
  readonly #name: string;
  readonly #round: WorkerRound;
  #timer: Timer | undefined;
  #running: Promise<void> | undefined;
  #isWoken = false;
  #isStopped = false;
  #rounds = 0;
  #startedAtMs: number | undefined;
  #lastError = '';
  #hasFailed = false;

  constructor(system: WorkerSystem, name: string, round: WorkerRound) {
    this.#system = system;
    this.#name = name;
    this.#round = round;
    system.workers?.add(this);
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  get isScheduled(): boolean {
    return this.#timer !== undefined;
  }

  /** A long round must check this between its steps. */
  get isStopped(): boolean {
    return this.#isStopped;
  }

  /** Starts a round at this interval, unless one is running. Has no effect if a timer is set. */
  runEvery(periodMs: number): void {
    if (!this.#isStopped) this.#timer ??= this.#system.timers.every(periodMs, () => this.#run());
  }

  /** Replaces the timer with one that wakes the worker once. */
  runAfter(delayMs: number): void {
    this.suspend();
    if (this.#isStopped) return;
    this.#timer = this.#system.timers.after(delayMs, () => {
      this.#timer = undefined;
      this.wake();
    });
  }

  /** Starts a round now, or as soon as the current one has ended. */
  wake(): void {
    if (this.#running === undefined) this.#run();
    else this.#isWoken = true;
  }

  /** Cancels the timer. The worker can still be woken or scheduled again. */
  suspend(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** Ends the worker permanently. Resolves when the current round has ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    this.suspend();
    await this.#running;
    this.#system.workers?.delete(this);
  }

  /** Records why the current round has left work undone. A round without a failure clears it. */
  reportFailure(reason: string): void {
    this.#lastError = reason;
    this.#hasFailed = true;
  }

  status(): WorkerStatus {
    const startedAtMs = this.#startedAtMs;
    const nowMs = this.#system.clock.monotonicMs();
    return {
      name: this.#name,
      state: this.isRunning ? 'running' : this.isScheduled ? 'scheduled' : 'idle',
      rounds: this.#rounds,
      lastRoundAgeMs: startedAtMs === undefined ? null : Math.floor(nowMs - startedAtMs),
      lastError: this.#lastError,
    };
  }

  #run(): void {
    if (this.#isStopped || this.#running !== undefined) return;
    this.#isWoken = false;
    this.#rounds += 1;
    this.#startedAtMs = this.#system.clock.monotonicMs();
    // The round may wake the worker before it returns.
    this.#running = started;
    const round = this.#round();
    if (round === undefined) this.#endRound();
    else {
      this.#hasFailed = false;
      this.#running = Promise.resolve(round).then(() => {
        if (!this.#hasFailed) this.#lastError = '';
        this.#endRound();
      });
    }
  }

  #endRound(): void {
    this.#running = undefined;
    if (this.#isWoken) this.#run();
  }
}

const started = Promise.resolve();
