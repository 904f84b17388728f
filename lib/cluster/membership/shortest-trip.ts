/**
 * The shortest round trip of the last moments: what the network takes, without the waits that busy
 * processes add at either end.
 */
interface Trip {
  readonly atMs: number;
  readonly ms: number;
}

export class ShortestTrip {
  readonly #memoryMs: number;
  /** Each is longer than the one before: a later and shorter one makes an earlier one useless. */
  readonly #trips: Trip[] = [];

  constructor(memoryMs: number) {
    this.#memoryMs = memoryMs;
  }

  add(atMs: number, ms: number): void {
    while ((this.#trips.at(-1)?.ms ?? -1) >= ms) this.#trips.pop();
    this.#trips.push({ atMs, ms });
  }

  /** undefined: there was none lately. */
  lately(nowMs: number): number | undefined {
    while ((this.#trips[0]?.atMs ?? nowMs) < nowMs - this.#memoryMs) this.#trips.shift();
    return this.#trips[0]?.ms;
  }
}
