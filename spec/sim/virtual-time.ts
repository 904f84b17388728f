/**
 * Deterministic time and randomness. Events run in time order, and the microtask queue is drained
 * between them. Node.js drains it between `setImmediate` callbacks, so each event runs in its own
 * callback. Scheduling the callbacks in batches gives 5 million ticks per second instead of 1
 * million.
 */
import type { Clock, Random, System, Timer, Timers } from '../../lib/base/runtime/interfaces.ts';
import { OutputPhases } from '../../lib/base/runtime/output-phases.ts';
import { createRealSystem } from '../../lib/base/runtime/system.ts';
import { silentLog } from '../support/logs.ts';
import { EventHeap, type ScheduledEvent } from './event-heap.ts';
import { randomStream, SeededRandom } from './seeded-random.ts';

export interface VirtualTimeOptions {
  /** If true, simultaneous events run in random order instead of scheduling order. */
  readonly shuffled?: boolean;
}

/** How the timers of one process deviate from global simulated time. */
export interface TimersOptions {
  /**
   * Runs a due callback: immediately, later if the process is paused, or never if it has exited.
   */
  readonly enter?: (run: () => void) => void;
  /** The rate of the process's monotonic clock relative to global time; 1 means no drift. */
  readonly speed?: number;
}

/** Number of `setImmediate` callbacks to schedule at a time. */
const ticksPerBatch = 32;

export class VirtualTime {
  readonly random: SeededRandom;
  /** Number of events run so far. */
  eventsRun = 0;
  readonly #seed: number;
  readonly #ties: SeededRandom | undefined;
  readonly #events = new EventHeap();
  #nowMs = 0;
  #wallOffsetMs = 1_700_000_000_000;
  #order = 0;

  constructor(seed: number, options: VirtualTimeOptions = {}) {
    this.#seed = seed;
    this.random = new SeededRandom(seed);
    this.#ties = options.shuffled === true ? this.stream('ties') : undefined;
  }

  get nowMs(): number {
    return this.#nowMs;
  }

  /** The true wall-clock time, from which the clocks of nodes may deviate. */
  get wallMs(): number {
    return this.#wallOffsetMs + this.#nowMs;
  }

  get eventsPending(): number {
    return this.#events.pending;
  }

  /** Returns a new random stream. The same name always yields the same sequence. */
  stream(name: string): SeededRandom {
    return randomStream(this.#seed, name);
  }

  /** Returns timers that fire only while `alive` returns true, or always if it is omitted. */
  timers(alive?: () => boolean): Timers {
    if (alive === undefined) return this.timersOf({});
    return this.timersOf({
      enter: (run) => {
        if (alive()) run();
      },
    });
  }

  timersOf({ enter = runNow, speed = 1 }: TimersOptions): Timers {
    const at = (atMs: number, run: () => void): Timer => {
      const timer = {
        cancelled: false,
        cancel(): void {
          timer.cancelled = true;
          event.cancelled = true;
        },
      };
      // The timer may have been cancelled while its callback was queued for a paused process.
      const event = this.#at(atMs, () =>
        enter(() => {
          if (!timer.cancelled) run();
        }),
      );
      return timer;
    };
    const immediates: (() => void)[] = [];
    const runNextImmediate = (): void => enter(() => immediates.shift()?.());
    // These callbacks run in FIFO order, as with `setImmediate`.
    const soon = (run: () => void): void => {
      immediates.push(run);
      this.#at(this.#nowMs, runNextImmediate);
    };
    const phases = new OutputPhases(soon);
    return {
      after: (delayMs, run) => at(this.#nowMs + Math.max(0, delayMs) / speed, run),
      soon,
      inPhase: (phase, run) => phases.add(phase, run),
      handleRead: (run) => phases.handleRead(run),
      every: (periodMs, run) => {
        let next: Timer;
        const reschedule = (): void => {
          const dueAtMs = this.#nowMs + periodMs / speed;
          next = at(dueAtMs, () => {
            reschedule();
            run((this.#nowMs - dueAtMs) * speed);
          });
        };
        reschedule();
        return { cancel: () => next.cancel() };
      },
    };
  }

  /** Returns the runtime services for one process. `alive` is checked before each timer fires. */
  system(alive?: () => boolean): System {
    const clock: Clock = {
      wallMs: () => this.#wallOffsetMs + Math.floor(this.#nowMs),
      monotonicMs: () => this.#nowMs,
      cpuMs: () => 0,
    };
    const random: Random = this.random;
    return { clock, timers: this.timers(alive), random, log: silentLog, hashes };
  }

  /** Steps the wall clock without affecting the monotonic clock. */
  stepWall(byMs: number): void {
    this.#wallOffsetMs += byMs;
  }

  /** Schedules the callbacks in order, ahead of all other events at the current time. */
  runFirst(runs: readonly (() => void)[]): void {
    for (const run of runs) this.#push(this.#nowMs, -1, run);
  }

  /** Runs events until `work` settles. Throws if the event queue empties first. */
  async run<T>(work: PromiseLike<T> | T): Promise<T> {
    let settled = false;
    const mark = (): void => {
      settled = true;
    };
    Promise.resolve(work).then(mark, mark);
    await this.#runTicks(() => {
      if (settled) return true;
      if (this.#step()) return false;
      throw new Error('nothing is left to happen, and the work has not ended');
    });
    return work;
  }

  /** Runs all events that are due within `durationMs`. */
  async advance(durationMs: number): Promise<void> {
    const untilMs = this.#nowMs + durationMs;
    await this.#runTicks(() => {
      const next = this.#next();
      if (next === undefined || next.atMs > untilMs) return true;
      this.#step();
      return false;
    });
    this.#nowMs = untilMs;
  }

  /** Calls `tick` until it returns true, draining the microtask queue before each call. */
  #runTicks(tick: () => boolean): Promise<void> {
    return new Promise((resolve, reject) => {
      let isDone = false;
      let left = 0;
      const onImmediate = (): void => {
        left -= 1;
        if (isDone) return;
        try {
          isDone = tick();
        } catch (error) {
          isDone = true;
          reject(error);
        }
        if (isDone) resolve();
        else if (left === 0) batch();
      };
      const batch = (): void => {
        left = ticksPerBatch;
        for (let count = 0; count < ticksPerBatch; count += 1) setImmediate(onImmediate);
      };
      batch();
    });
  }

  #at(atMs: number, run: () => void): ScheduledEvent {
    return this.#push(atMs, this.#ties?.u32() ?? 0, run);
  }

  #push(atMs: number, tie: number, run: () => void): ScheduledEvent {
    const event = { atMs, tie, order: this.#order, run, cancelled: false };
    this.#order += 1;
    this.#events.push(event);
    return event;
  }

  #step(): boolean {
    if (this.#next() === undefined) return false;
    const event = this.#events.shift() as ScheduledEvent;
    this.#nowMs = Math.max(this.#nowMs, event.atMs);
    this.eventsRun += 1;
    event.run();
    return true;
  }

  /** Returns the next event, discarding cancelled events without spending a tick on them. */
  #next(): ScheduledEvent | undefined {
    while (this.#events.first?.cancelled === true) this.#events.shift();
    return this.#events.first;
  }
}

function runNow(run: () => void): void {
  run();
}

const { hashes } = createRealSystem(silentLog);
