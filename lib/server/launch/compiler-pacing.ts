/**
 * Decides which functions V8 optimizes, and how soon.
 *
 * Optimizing a ring member's code takes about ten seconds of CPU time, on up to four threads. A busy
 * node soon recovers that. On a lightly loaded one, with few cores, it delays requests and failovers
 * by hundreds of milliseconds. Such a node optimizes its small functions, which is cheap and halves the
 * cost of a request, and spreads the rest over a period that is more than ten times as long.
 *
 * A busy node starts with large functions. They inline most small ones, which are then never compiled
 * on their own, and that saves a third of a new process's CPU time. Its threshold grows with the load.
 * Code that serves requests thus reaches it in the same short time at any rate, while a burst of
 * maintenance, which would never repay its compilation, does not. Nor does one large
 * transaction on an idle node, so only a load that lasts counts. The exception is a transaction that has
 * already blocked the node for a long time, because compiling beside it shortens the rest.
 */

export interface CompilerThresholds {
  /** V8 optimizes a function after this many profiler ticks, each a fixed amount of executed bytecode. */
  readonly ticks: number;
  /** A function with less bytecode than this is optimized after its first profiler tick. */
  readonly earlyBytes: number;
}

export const samplePeriodMs = 250;
const busyCommandsPerSecond = 1000;
const commandsPerSecondPerTick = 800;
/** The load is the median command rate of the recent samples, so frequent bursts count as load. */
const recentSamples = 8;
const lastingSamples = 4;
const minTicks = 3;
const maxTicks = 40;
/** By then, a function has run for about as long as it takes to compile. */
const idle: CompilerThresholds = { ticks: 200, earlyBytes: 0 };
const quiet: CompilerThresholds = { ticks: maxTicks, earlyBytes: 250 };
export const longTickMs = 200;
const blocked: CompilerThresholds = { ticks: 10, earlyBytes: 0 };

export class CompilerPacing {
  readonly #apply: (thresholds: CompilerThresholds) => void;
  readonly #rates: number[] = [];
  #commands = 0;
  #current = idle;

  constructor(apply: (thresholds: CompilerThresholds) => void) {
    this.#apply = apply;
    apply(this.#current);
  }

  /** Call every `samplePeriodMs` with the total number of commands, which may have been reset. */
  sample(commands: number): void {
    const rates = this.#rates;
    if (rates.length === recentSamples) rates.shift();
    rates.push((Math.max(0, commands - this.#commands) * 1000) / samplePeriodMs);
    this.#commands = commands;
    this.#change(thresholdsAt(rates.toSorted((a, b) => b - a)[lastingSamples - 1] ?? 0));
  }

  /** Call during a long tick. Its effect lasts until the next sample. */
  readonly onLongTick = (workedMs: number): void => {
    if (workedMs >= longTickMs && this.#current.ticks > blocked.ticks) this.#change(blocked);
  };

  #change(next: CompilerThresholds): void {
    if (next.ticks === this.#current.ticks && next.earlyBytes === this.#current.earlyBytes) return;
    this.#current = next;
    this.#apply(next);
  }
}

function thresholdsAt(commandsPerSecond: number): CompilerThresholds {
  if (commandsPerSecond === 0) return idle;
  if (commandsPerSecond < busyCommandsPerSecond) return quiet;
  const ticks = Math.round(commandsPerSecond / commandsPerSecondPerTick);
  return { ticks: Math.min(maxTicks, Math.max(minTicks, ticks)), earlyBytes: 0 };
}
