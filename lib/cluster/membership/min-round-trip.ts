/**
 * Tracks the minimum round-trip time over a sliding window. The minimum reflects network latency
 * without the queueing delay of busy processes at either end.
 */
interface Sample {
  readonly atMs: number;
  readonly ms: number;
}

export class MinRoundTrip {
  readonly #windowMs: number;
  /**
   * Samples in increasing order of duration. A new sample evicts all earlier ones that are at least
   * as long.
   */
  readonly #samples: Sample[] = [];

  constructor(windowMs: number) {
    this.#windowMs = windowMs;
  }

  add(atMs: number, ms: number): void {
    while ((this.#samples.at(-1)?.ms ?? -1) >= ms) this.#samples.pop();
    this.#samples.push({ atMs, ms });
  }

  /** Returns the minimum within the window, or undefined if it has no samples. */
  minimum(nowMs: number): number | undefined {
    while ((this.#samples[0]?.atMs ?? nowMs) < nowMs - this.#windowMs) this.#samples.shift();
    return this.#samples[0]?.ms;
  }
}
