/**
 * Estimates a script's memory usage for the host's `checkLimits`. Only the whole process can be
 * measured, so all growth since monitoring began is attributed to the script, including garbage.
 */

/** Well below V8's heap limit, at which the process would crash. */
export const maxScriptMemoryBytes = 1024 ** 3;
/**
 * A measurement takes longer than the script runs between limit checks, so only some checks measure.
 */
const checksPerSample = 4;

export class ScriptMemoryMonitor {
  readonly #usedBytes: () => number;
  #checks = 0;
  #baselineBytes = Number.POSITIVE_INFINITY;

  constructor(usedBytes: () => number) {
    this.#usedBytes = usedBytes;
  }

  isOverLimit(): boolean {
    this.#checks += 1;
    return this.#checks % checksPerSample === 1 && this.isOverLimitNow();
  }

  isOverLimitNow(): boolean {
    const used = this.#usedBytes();
    this.#baselineBytes = Math.min(this.#baselineBytes, used);
    return used - this.#baselineBytes > maxScriptMemoryBytes;
  }
}
