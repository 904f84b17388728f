/**
 * A clock that stands still until a spec moves it, for code that otherwise runs for real: over
 * sockets, or with promises that the spec settles. Whole rings run in `sim/virtual-time.ts`.
 */
import type { Clock, Log, System, Timer, Timers } from '../../lib/base/runtime/ports.ts';
import { realSystem } from '../../lib/base/runtime/system.ts';
import { silentLog } from './logs.ts';

interface Entry {
  readonly atMs: number;
  readonly run: () => void;
}

/** Both clocks show the same. */
export class ManualTime implements Clock, Timers {
  /** Calls of `soon`. */
  turns = 0;
  #nowMs = 1_767_225_600_000;
  readonly #entries = new Set<Entry>();

  wallMs(): number {
    return this.#nowMs;
  }

  monotonicMs(): number {
    return this.#nowMs;
  }

  processorMs(): number {
    return 0;
  }

  after(delayMs: number, run: () => void): Timer {
    const entry = { atMs: this.#nowMs + delayMs, run };
    this.#entries.add(entry);
    return { cancel: () => void this.#entries.delete(entry) };
  }

  every(periodMs: number, run: () => void): Timer {
    let next: Timer;
    const again = (): void => {
      next = this.after(periodMs, () => {
        again();
        run();
      });
    };
    again();
    return { cancel: () => next.cancel() };
  }

  /** The real one. */
  soon(run: () => void): void {
    this.turns += 1;
    setImmediate(run);
  }

  get pendingTimers(): number {
    return this.#entries.size;
  }

  /** Runs what becomes due, in its order, and lets promises settle in between. */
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

  /** The process stands still meanwhile: nothing runs that becomes due. */
  standStill(forMs: number): void {
    this.#nowMs += forMs;
  }

  /** A system with this time; chance and hashes are real. */
  system(log: Log = silentLog): System {
    return { ...realSystem(log), clock: this, timers: this };
  }
}
