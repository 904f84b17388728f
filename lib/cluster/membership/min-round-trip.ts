/**
 * Tracks the minimum round-trip time over a sliding window. The minimum reflects network latency
 * without the queueing delay of busy processes at either end.
 */
interface Sample {
  readonly atMs: number;
  readonly ms: number;
}

export class MinRoundTrip {
  /**
   * Samples in increasing order of duration. A new sample evicts all earlier ones that are at least
   * as long.
   */
  readonly #samples: Sample[] = [];

  add(atMs: number, ms: number): void {
    while ((this.#samples.at(-1)?.ms ?? -1) >= ms) this.#samples.pop();
    this.#samples.push({ atMs, ms });
  }

  discardBefore(atMs: number): void {
    while ((this.#samples[0]?.atMs ?? atMs) < atMs) this.#samples.shift();
  }

  /** Returns the minimum of the samples since `sinceMs`, or undefined if there are none. */
  minimum(sinceMs: number): number | undefined {
    return this.#samples.find(({ atMs }) => atMs >= sinceMs)?.ms;
  }
}
