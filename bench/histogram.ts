/**
 * A fixed-size log-linear histogram, like HdrHistogram. Buckets have width 1 up to 256. Above that,
 * a bucket's width is at most 1/128 of its values.
 */
const precisionBits = 7;
const maxValue = 2 ** 31 - 1;

export class Histogram {
  /** The count of each bucket. Histograms are merged by adding their counts. */
  readonly counts: Float64Array;

  constructor(counts: Float64Array = new Float64Array(bucketIndex(maxValue) + 1)) {
    this.counts = counts;
  }

  get count(): number {
    return this.counts.reduce((sum, count) => sum + count, 0);
  }

  /** Records a non-negative integer. Values are clamped to 2^31 - 1. */
  record(value: number): void {
    const index = bucketIndex(Math.min(value, maxValue));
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
    return index === -1 ? Number.NaN : bucketUpperBound(index);
  }
}

/**
 * Returns a value's bucket index. Each power of two has 2^`precisionBits` buckets, and values below
 * 256 are exact.
 */
function bucketIndex(value: number): number {
  const shift = Math.max(0, 31 - Math.clz32(value) - precisionBits);
  return (shift << precisionBits) + (value >>> shift);
}

function bucketUpperBound(index: number): number {
  const shift = Math.max(0, (index >> precisionBits) - 1);
  return (index - (shift << precisionBits) + 1) * 2 ** shift - 1;
}
