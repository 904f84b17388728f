/**
 * Decides how often a function must run before V8 optimizes it.
 *
 * Optimizing a ring member's code takes about ten seconds of CPU time, on up to four threads. A busy
 * node soon recovers that. On a lightly loaded one it gains little, and with few cores it delays
 * requests and failovers by hundreds of milliseconds. Such a node spreads the work over a
 * period that is more than ten times as long.
 */

export const samplePeriodMs = 250;
const busyCommandsPerSecond = 300;
/** A node counts as busy for this many samples after a burst, so that short pauses change nothing. */
const busySamples = 8;
const ticksWhenBusy = 3;
const ticksWhenQuiet = 40;

export class CompilerPacing {
  readonly #setTicks: (ticks: number) => void;
  #commands = 0;
  #busySamplesLeft = 0;

  /** `setTicks` sets the number of V8's profiler ticks after which a function is optimized. */
  constructor(setTicks: (ticks: number) => void) {
    this.#setTicks = setTicks;
    setTicks(ticksWhenQuiet);
  }

  /** Call every `samplePeriodMs` with the total number of commands, which may have been reset. */
  sample(commands: number): void {
    const perSecond = ((commands - this.#commands) * 1000) / samplePeriodMs;
    this.#commands = commands;
    if (perSecond >= busyCommandsPerSecond) {
      if (this.#busySamplesLeft === 0) this.#setTicks(ticksWhenBusy);
      this.#busySamplesLeft = busySamples;
    } else if (this.#busySamplesLeft > 0) {
      this.#busySamplesLeft -= 1;
      if (this.#busySamplesLeft === 0) this.#setTicks(ticksWhenQuiet);
    }
  }
}
