/**
 * Decides how often a function must run before V8 optimizes it.
 *
 * Optimizing a ring member's code takes about ten seconds of CPU time, on up to four threads. A busy
 * node soon recovers that. On a lightly loaded one it gains little, and with few cores it delays
 * requests and failovers by hundreds of milliseconds. Such a node spreads the work over a
 * period that is more than ten times as long.
 *
 * On a busy node the threshold grows with the load. Code that serves requests then reaches it in
 * the same short time at any rate, while a burst of maintenance, which would never repay its
 * compilation, does not.
 */

export const samplePeriodMs = 250;
const busyCommandsPerSecond = 300;
const commandsPerSecondPerTick = 800;
/** The load is the highest rate among this many samples, so that short pauses change nothing. */
const recentSamples = 8;
const minTicks = 3;
const maxTicks = 40;

export class CompilerPacing {
  readonly #setTicks: (ticks: number) => void;
  readonly #rates: number[] = [];
  #commands = 0;
  #ticks = maxTicks;

  /** `setTicks` sets the number of V8's profiler ticks after which a function is optimized. */
  constructor(setTicks: (ticks: number) => void) {
    this.#setTicks = setTicks;
    setTicks(this.#ticks);
  }

  /** Call every `samplePeriodMs` with the total number of commands, which may have been reset. */
  sample(commands: number): void {
    const rates = this.#rates;
    if (rates.length === recentSamples) rates.shift();
    rates.push(((commands - this.#commands) * 1000) / samplePeriodMs);
    this.#commands = commands;
    const ticks = ticksAt(Math.max(...rates));
    if (ticks === this.#ticks) return;
    this.#ticks = ticks;
    this.#setTicks(ticks);
  }
}

function ticksAt(commandsPerSecond: number): number {
  if (commandsPerSecond < busyCommandsPerSecond) return maxTicks;
  const ticks = Math.round(commandsPerSecond / commandsPerSecondPerTick);
  return Math.min(maxTicks, Math.max(minTicks, ticks));
}
