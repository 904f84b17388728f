/**
 * The sums of the first counts in a row of them, changed and asked for in a few steps however long
 * the row is (a Fenwick tree): entry i, counted from 1, is the sum of the counts that end there, as
 * many of them as the lowest bit of i says.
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

  /** Adds to the count at this place. */
  change(place: number, by: number): void {
    const sums = this.#sums;
    for (let at = place + 1; at < sums.length; at += lowestBit(at)) {
      sums[at] = (sums[at] as number) + by;
    }
  }

  /** The sum of all counts before this place. */
  before(place: number): number {
    let total = 0;
    for (let at = place; at > 0; at -= lowestBit(at)) total += this.#sums[at] as number;
    return total;
  }

  /** The place whose count the unit of this number belongs to: `before` it are at most so many. */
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
