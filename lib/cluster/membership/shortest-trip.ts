/**
 * Tracks the minimum round-trip time over a sliding window. The minimum reflects network latency
 * without the queueing delay of busy processes at either end.
 */
interface Trip {
  readonly atMs: number;
  readonly ms: number;
}

export class ShortestTrip {
  readonly #memoryMs: number;
  /**
   * Samples in increasing order of duration. A new sample evicts all earlier ones that are at least
   * as long.
   */
  readonly #trips: Trip[] = [];

  constructor(memoryMs: number) {
    this.#memoryMs = memoryMs;
  }

  add(atMs: number, ms: number): void {
    while ((this.#trips.at(-1)?.ms ?? -1) >= ms) this.#trips.pop();
    this.#trips.push({ atMs, ms });
  }

  /** Returns the minimum within the window, or undefined if it has no samples. */
  lately(nowMs: number): number | undefined {
    while ((this.#trips[0]?.atMs ?? nowMs) < nowMs - this.#memoryMs) this.#trips.shift();
    return this.#trips[0]?.ms;
  }
}
