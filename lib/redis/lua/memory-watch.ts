/**
 * How much memory a script takes, for a host's `checkpoint`. Only the whole process can be
 * measured: what it has more than when the watch began counts as the script's, garbage included.
 */

/** Far below what V8 gives a process, after which it would end. */
export const scriptBytesMax = 1024 ** 3;
/** To measure takes longer than the script needs from one question to the next. */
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
