/**
 * Estimates a script's memory usage for the host's `checkpoint`. Only the whole process can be
 * measured, so all growth since monitoring began is attributed to the script, including garbage.
 */

/** Well below V8's heap limit, at which the process would crash. */
export const scriptBytesMax = 1024 ** 3;
/**
 * A measurement takes longer than the script runs between checkpoints, so only some checks measure.
 */
const questionsPerLook = 4;

export class MemoryWatch {
  readonly #usedBytes: () => number;
  #questions = 0;
  #leastBytes = Number.POSITIVE_INFINITY;

  constructor(usedBytes: () => number) {
    this.#usedBytes = usedBytes;
  }

  isTooMuch(): boolean {
    this.#questions += 1;
    return this.#questions % questionsPerLook === 1 && this.isTooMuchNow();
  }

  isTooMuchNow(): boolean {
    const used = this.#usedBytes();
    this.#leastBytes = Math.min(this.#leastBytes, used);
    return used - this.#leastBytes > scriptBytesMax;
  }
}
