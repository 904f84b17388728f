/**
 * Decides when V8 may use TurboFan, its second and slower optimizing compiler.
 *
 * TurboFan needs several seconds of CPU time for a ring member's code. A busy node soon recovers that. A
 * lightly loaded one would not, and on a machine with few cores the compiler threads delay its requests.
 * The same holds for a short burst of work. Such a node only uses Maglev, which is ten times as fast.
 */

export interface CpuSample {
  readonly atMs: number;
  /** The CPU time of the main thread since the process started. */
  readonly cpuMs: number;
}

/** CPU usage up to this fraction of a core is ignored. An idle node uses up to 4% on a slow machine. */
const lightShare = 0.08;
/** The node is busy once the main thread has accumulated this much CPU time above `lightShare`. */
const busyExcessMs = 1500;
/** Caps the accumulated time, so that TurboFan is disabled 6 to 12 seconds after the load ends. */
const maxExcessMs = 2000;

export class CompilerPacing {
  #previous: CpuSample | undefined;
  #excessMs = 0;

  /** Records a sample, and returns whether the node is busy enough for TurboFan. */
  isBusy(sample: CpuSample): boolean {
    const { atMs, cpuMs } = this.#previous ?? sample;
    this.#previous = sample;
    const addedMs = sample.cpuMs - cpuMs - lightShare * (sample.atMs - atMs);
    this.#excessMs = Math.min(Math.max(this.#excessMs + addedMs, 0), maxExcessMs);
    return this.#excessMs >= busyExcessMs;
  }
}
