/**
 * A clock that advances only when a test tells it to, for code that otherwise uses real sockets or
 * promises. Simulations of whole rings use `sim/virtual-time.ts` instead.
 */
import type { Clock, Log, System, Timer, Timers } from '../../lib/base/runtime/interfaces.ts';
import { type OutputPhase, OutputPhases } from '../../lib/base/runtime/output-phases.ts';
import { createRealSystem } from '../../lib/base/runtime/system.ts';
import { silentLog } from './logs.ts';

interface Entry {
  readonly atMs: number;
  readonly run: () => void;
}

/** A manually advanced clock whose wall time and monotonic time are always equal. */
export class ManualTime implements Clock, Timers {
  /** Number of calls to `soon`. */
  ticks = 0;
  #nowMs = 1_767_225_600_000;
  readonly #entries = new Set<Entry>();
  readonly #phases = new OutputPhases((run) => this.soon(run));

  wallMs(): number {
    return this.#nowMs;
  }

  monotonicMs(): number {
    return this.#nowMs;
  }

  cpuMs(): number {
    return 0;
  }

  after(delayMs: number, run: () => void): Timer {
    const entry = { atMs: this.#nowMs + delayMs, run };
    this.#entries.add(entry);
    return { cancel: () => void this.#entries.delete(entry) };
  }

  every(periodMs: number, run: (lateMs: number) => void): Timer {
    let next: Timer;
    const scheduleNext = (): void => {
      const dueAtMs = this.#nowMs + periodMs;
      next = this.after(periodMs, () => {
        scheduleNext();
        run(this.#nowMs - dueAtMs);
      });
    };
    scheduleNext();
    return { cancel: () => next.cancel() };
  }

  /** Schedules `run` on the real event loop. */
  soon(run: () => void): void {
    this.ticks += 1;
    setImmediate(run);
  }

  inPhase(phase: OutputPhase, run: () => void): void {
    this.#phases.add(phase, run);
  }

  handleRead(run: () => void): void {
    this.#phases.handleRead(run);
  }

  get pendingTimers(): number {
    return this.#entries.size;
  }

  /** Advances the clock, firing due timers in order and letting promises settle between them. */
  async advance(byMs: number): Promise<void> {
    const endMs = this.#nowMs + byMs;
    for (;;) {
      const [next] = [...this.#entries]
        .filter(({ atMs }) => atMs <= endMs)
        .sort((a, b) => a.atMs - b.atMs);
      if (next === undefined) break;
      this.#nowMs = next.atMs;
      this.#entries.delete(next);
      next.run();
      await new Promise(setImmediate);
    }
    this.#nowMs = endMs;
  }

  /** Simulates a process pause by advancing the clock without firing any timers. */
  stall(forMs: number): void {
    this.#nowMs += forMs;
  }

  /** Returns a `System` with this clock and the real random and hash functions. */
  system(log: Log = silentLog): System {
    return { ...createRealSystem(log), clock: this, timers: this };
  }
}
