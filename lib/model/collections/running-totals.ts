/**
 * A Fenwick tree: prefix sums over an array of counts, with O(log n) updates and queries. Entry i
 * (1-based) is the sum of the lowestBit(i) counts that end at i.
 */
export class RunningTotals {
  readonly #sums: number[];

  constructor(counts: readonly number[]) {
    const sums = [0, ...counts];
    for (let at = 1; at < sums.length; at += 1) {
      const above = at + lowestBit(at);
      if (above < sums.length) sums[above] = (sums[above] as number) + (sums[at] as number);
    }
    this.#sums = sums;
  }

  /** Adds `delta` to the count at `index`. */
  change(place: number, by: number): void {
    const sums = this.#sums;
    for (let at = place + 1; at < sums.length; at += lowestBit(at)) {
      sums[at] = (sums[at] as number) + by;
    }
  }

  /** Returns the sum of all counts before `index`. */
  before(place: number): number {
    let total = 0;
    for (let at = place; at > 0; at -= lowestBit(at)) total += this.#sums[at] as number;
    return total;
  }

  /** Returns the highest index for which `sumBefore` is at most `rank`. */
  placeOf(number: number): number {
    const sums = this.#sums;
    let place = 0;
    let left = number;
    for (let step = highestBit(sums.length - 1); step > 0; step >>>= 1) {
      const sum = sums[place + step];
      if (sum === undefined || sum > left) continue;
      place += step;
      left -= sum;
    }
    return place;
  }
}

function lowestBit(value: number): number {
  return value & -value;
}

function highestBit(value: number): number {
  return value === 0 ? 0 : 2 ** (31 - Math.clz32(value));
}
