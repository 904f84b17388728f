/** Finds long values that occur more than once in a reply, so that each crosses a link once. */

/** Shorter values are simply sent again. */
export const minRepeatedBytes = 256;
const sampleChars = 64;

export class RepeatedValues {
  readonly #seen = new Map<Buffer | string, { value: Buffer | string; index: number }>();
  #count = 0;

  /** Returns the index of an earlier occurrence. Otherwise the value gets the next index. */
  indexOrAdd(value: Buffer | string): number | undefined {
    const key = typeof value === 'string' ? sampleOf(value) : value;
    const earlier = this.#seen.get(key);
    if (earlier?.value === value) return earlier.index;
    this.#seen.set(key, { value, index: this.#count });
    this.#count += 1;
    return undefined;
  }
}

/** Avoids hashing the whole string. A collision only means that a value is sent again. */
function sampleOf(text: string): string {
  return `${text.length} ${text.slice(0, sampleChars)}${text.slice(-sampleChars)}`;
}
