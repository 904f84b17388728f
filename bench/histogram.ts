/**
 * A fixed-size log-linear histogram, like HdrHistogram. Buckets have width 1 up to 256. Above that,
 * a bucket's width is at most 1/128 of its values.
 */
const fineBits = 7;
const valueMax = 2 ** 31 - 1;

export class Histogram {
  /** The count of each bucket. Histograms are merged by adding their counts. */
  readonly counts: Float64Array;

  constructor(counts: Float64Array = new Float64Array(indexOf(valueMax) + 1)) {
    this.counts = counts;
  }

  get count(): number {
    return this.counts.reduce((sum, count) => sum + count, 0);
  }

  /** Records a non-negative integer. Values are clamped to 2^31 - 1. */
  record(value: number): void {
    const index = indexOf(Math.min(value, valueMax));
    this.counts[index] = (this.counts[index] ?? 0) + 1;
  }

  /**
   * Returns the given percentile, overestimated by at most 1/128. Returns NaN if the histogram is
   * empty.
   */
  percentile(percent: number): number {
    const rank = Math.max(1, Math.ceil((percent / 100) * this.count));
    let seen = 0;
    const index = this.counts.findIndex((count) => {
      seen += count;
      return seen >= rank;
    });
    return index === -1 ? Number.NaN : highestOf(index);
  }
}

/**
 * Returns a value's bucket index. Each power of two has 2^`precisionBits` buckets, and values below
 * 256 are exact.
 */
function indexOf(value: number): number {
  const shift = Math.max(0, 31 - Math.clz32(value) - fineBits);
  return (shift << fineBits) + (value >>> shift);
}

function highestOf(index: number): number {
  const shift = Math.max(0, (index >> fineBits) - 1);
  return (index - (shift << fineBits) + 1) * 2 ** shift - 1;
}
