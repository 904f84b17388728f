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

const windowMs = 10_000;
/** A node is busy if its main thread has used this much CPU time within the window. */
const busyCpuMs = 1000;

export class CompilerPacing {
  /** The samples within the window, preceded by the last one before it. */
  readonly #samples: CpuSample[] = [];

  /** Records a sample, and returns whether the node is busy enough for TurboFan. */
  isBusy(sample: CpuSample): boolean {
    const samples = this.#samples;
    samples.push(sample);
    while ((samples[1]?.atMs ?? sample.atMs) <= sample.atMs - windowMs) samples.shift();
    const [oldest = sample] = samples;
    return sample.cpuMs - oldest.cpuMs >= busyCpuMs;
  }
}
