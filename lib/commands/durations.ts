const bucketCount = 32;
/** The last bucket also counts everything that took longer than this. */
const lastBucketUs = 2 ** (bucketCount - 1);

/** How often something took how long. The upper ends of the buckets are powers of two, in us. */
export class Durations {
  /** Made with the first: most commands are never called. */
  #counts: Float64Array | undefined;
  sumMs = 0;

  add(ms: number): void {
    const us = Math.min(Math.ceil(ms * 1000), lastBucketUs);
    const at = 32 - Math.clz32(Math.max(0, us - 1));
    this.#counts ??= new Float64Array(bucketCount);
    this.#counts[at] = (this.#counts[at] ?? 0) + 1;
    this.sumMs += ms;
  }

  /** For each bucket that holds some: how many took at most as long as its upper end. */
  cumulative(): readonly (readonly [atMostUs: number, count: number])[] {
    let sum = 0;
    const buckets: (readonly [number, number])[] = [];
    for (const [at, count] of this.#counts?.entries() ?? []) {
      sum += count;
      if (count > 0) buckets.push([2 ** at, sum]);
    }
    return buckets;
  }

  /** Cumulative counts of all buckets, including empty ones. The last bound is infinite. */
  allBuckets(): readonly (readonly [atMostUs: number, count: number])[] {
    let sum = 0;
    return Array.from({ length: bucketCount }, (_, at) => {
      sum += this.#counts?.[at] ?? 0;
      return [at === bucketCount - 1 ? Number.POSITIVE_INFINITY : 2 ** at, sum];
    });
  }

  /** What so many percent took at most: the upper end of a bucket. */
  percentileUs(percent: number): number {
    const buckets = this.cumulative();
    const [, total] = buckets.at(-1) ?? [0, 0];
    return buckets.find(([, count]) => count * 100 >= total * percent)?.[0] ?? 0;
  }

  get count(): number {
    return this.#counts?.reduce((sum, count) => sum + count, 0) ?? 0;
  }

  reset(): void {
    this.#counts = undefined;
    this.sumMs = 0;
  }
}
