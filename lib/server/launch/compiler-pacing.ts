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

/** A load of up to this share of a core is light. An idle member uses up to 4% on a slow machine. */
const lightShare = 0.08;
/** A node is busy once its main thread has used this much more CPU time than a light load would. */
const busyExcessMs = 1500;
/** Bounds how long a node counts as busy after its load has ended: six to twelve seconds. */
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
