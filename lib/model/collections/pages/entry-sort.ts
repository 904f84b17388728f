/** Sorts millions of entries without an object for each, and without blocking the event loop. */

const entriesPerStep = 20_000;

/** Parallel arrays: `offsets` identifies the entries. */
export interface SortEntries {
  readonly prefixes: Float64Array;
  readonly offsets: Uint32Array;
}

/**
 * A stable merge sort by prefix, and then by `compare`. It overwrites `entries`, and returns the
 * offsets in order.
 */
export function* sortEntries(
  entries: SortEntries,
  compare: (offset: number, other: number) => number,
): Generator<void, Uint32Array> {
  const { length } = entries.offsets;
  const merge = new Merge(compare);
  let from = entries;
  let to: SortEntries = { prefixes: new Float64Array(length), offsets: new Uint32Array(length) };
  for (merge.width = 1; merge.width < length; merge.width *= 2) {
    for (let at = 0; at < length; at += entriesPerStep) {
      merge.fill(from, to, at, Math.min(length, at + entriesPerStep));
      yield;
    }
    [from, to] = [to, from];
  }
  return from.offsets;
}

/** One resumable merge sort pass, which merges adjacent sorted runs of `width` entries. */
class Merge {
  width = 1;
  readonly #compare: (offset: number, other: number) => number;
  #left = 0;
  #right = 0;

  constructor(compare: (offset: number, other: number) => number) {
    this.#compare = compare;
  }

  /** Fills the positions from `first` to `end`, where the previous call of this pass stopped. */
  fill({ prefixes, offsets }: SortEntries, to: SortEntries, first: number, end: number): void {
    const { width } = this;
    for (let at = first; at < end;) {
      const start = at - (at % (2 * width));
      const middle = Math.min(start + width, offsets.length);
      const stop = Math.min(middle + width, offsets.length);
      let left = at === start ? start : this.#left;
      let right = at === start ? middle : this.#right;
      for (const pause = Math.min(stop, end); at < pause; at += 1) {
        let isLeft = right === stop;
        if (!isLeft && left < middle) {
          const order =
            (prefixes[left] as number) - (prefixes[right] as number) ||
            this.#compare(offsets[left] as number, offsets[right] as number);
          isLeft = order <= 0;
        }
        const taken = isLeft ? left++ : right++;
        to.prefixes[at] = prefixes[taken] as number;
        to.offsets[at] = offsets[taken] as number;
      }
      this.#left = left;
      this.#right = right;
    }
  }
}
