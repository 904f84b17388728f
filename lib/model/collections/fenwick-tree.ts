/**
 * A Fenwick tree: prefix sums over an array of counts, with O(log n) updates and queries. Entry i
 * (1-based) is the sum of the lowestBit(i) counts that end at i.
 */
export class FenwickTree {
  readonly #sums: number[];

  constructor(counts: readonly number[]) {
    const sums = [0, ...counts];
    for (let at = 1; at < sums.length; at += 1) {
      const parent = at + lowestBit(at);
      if (parent < sums.length) sums[parent] = (sums[parent] as number) + (sums[at] as number);
    }
    this.#sums = sums;
  }

  /** Adds `delta` to the count at `index`. */
  add(index: number, delta: number): void {
    const sums = this.#sums;
    for (let at = index + 1; at < sums.length; at += lowestBit(at)) {
      sums[at] = (sums[at] as number) + delta;
    }
  }

  /** Returns the sum of all counts before `index`. */
  sumBefore(index: number): number {
    let total = 0;
    for (let at = index; at > 0; at -= lowestBit(at)) total += this.#sums[at] as number;
    return total;
  }

  /** Returns the highest index for which `sumBefore` is at most `rank`. */
  indexOfRank(rank: number): number {
    const sums = this.#sums;
    let index = 0;
    let remaining = rank;
    for (let step = highestBit(sums.length - 1); step > 0; step >>>= 1) {
      const sum = sums[index + step];
      if (sum === undefined || sum > remaining) continue;
      index += step;
      remaining -= sum;
    }
    return index;
  }
}

function lowestBit(value: number): number {
  return value & -value;
}

function highestBit(value: number): number {
  return value === 0 ? 0 : 2 ** (31 - Math.clz32(value));
}
