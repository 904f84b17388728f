const bucketCount = 32;
/** Each bucket is divided into equal steps, which makes percentiles accurate to about 3%. */
const stepBits = 5;
const stepCount = 2 ** stepBits;
/** The last bucket also counts everything that took longer than this. */
const lastBucketUs = 2 ** (bucketCount - 1);

function upperBoundUs(at: number): number {
  const [bucket, step] = [at >> stepBits, at % stepCount];
  return bucket <= stepBits ? step + 1 : (stepCount + step + 1) * 2 ** (bucket - 1 - stepBits);
}

/** A histogram of durations. The upper bounds of the buckets are powers of two, in microseconds. */
export class DurationHistogram {
  /** Allocated on the first sample, because most commands are never called. */
  #counts: Float64Array | undefined;
  sumMs = 0;

  add(ms: number): void {
    const us = Math.min(Math.ceil(ms * 1000), lastBucketUs);
    const below = Math.max(0, us - 1);
    const bucket = 32 - Math.clz32(below);
    const step = (below >>> Math.max(0, bucket - 1 - stepBits)) & (stepCount - 1);
    const at = bucket * stepCount + step;
    this.#counts ??= new Float64Array(bucketCount * stepCount);
    this.#counts[at] = (this.#counts[at] ?? 0) + 1;
    this.sumMs += ms;
  }

  /** Returns the upper bound and cumulative count of each non-empty bucket. */
  cumulative(): readonly (readonly [atMostUs: number, count: number])[] {
    let sum = 0;
    const buckets: (readonly [number, number])[] = [];
    for (let at = 0; at < bucketCount; at += 1) {
      const count = this.#countIn(at);
      sum += count;
      if (count > 0) buckets.push([2 ** at, sum]);
    }
    return buckets;
  }

  /** Cumulative counts of all buckets, including empty ones. The last bound is infinite. */
  allBuckets(): readonly (readonly [atMostUs: number, count: number])[] {
    let sum = 0;
    return Array.from({ length: bucketCount }, (_, at) => {
      sum += this.#countIn(at);
      return [at === bucketCount - 1 ? Number.POSITIVE_INFINITY : 2 ** at, sum];
    });
  }

  #countIn(bucket: number): number {
    const steps = this.#counts?.subarray(bucket * stepCount, (bucket + 1) * stepCount);
    return steps?.reduce((sum, count) => sum + count, 0) ?? 0;
  }

  /** Returns the upper bound of the step that contains the percentile, or 0 without samples. */
  percentileUs(percent: number): number {
    const total = this.count;
    let sum = 0;
    const at = this.#counts?.findIndex((count) => {
      sum += count;
      return sum > 0 && sum * 100 >= total * percent;
    });
    return at === undefined ? 0 : upperBoundUs(at);
  }

  /** Adds the count of each non-empty step to `totals`, under its upper bound in microseconds. */
  addStepsTo(totals: Map<number, number>): void {
    this.#counts?.forEach((count, at) => {
      if (count === 0) return;
      const us = upperBoundUs(at);
      totals.set(us, (totals.get(us) ?? 0) + count);
    });
  }

  get count(): number {
    return this.#counts?.reduce((sum, count) => sum + count, 0) ?? 0;
  }

  reset(): void {
    this.#counts = undefined;
    this.sumMs = 0;
  }
}
