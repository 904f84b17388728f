/**
 * Chooses between synchronous and asynchronous reads. A synchronous read of cached data takes a third
 * of the time, but on a cold disk it blocks the whole node.
 */
import type { Clock } from '../../../base/runtime/interfaces.ts';

/** If synchronous reads take longer than this on average, asynchronous ones are cheaper. */
const coldReadMs = 0.1;
/**
 * Weight of each sample in the moving average of read latency. Samples are capped so that a single
 * stall does not switch the read mode.
 */
const readWeight = 1 / 16;
const maxReadMs = 0.5;
/**
 * While the disk is cold, one in this many reads is synchronous, to detect when it has warmed up.
 */
const readsPerProbe = 32;

export class ReadLatency {
  readonly #clock: Clock;
  #meanMs = 0;
  #readsSinceProbe = 0;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /** Call once for each read. */
  allowsSync(isUrgent: boolean): boolean {
    this.#readsSinceProbe += 1;
    return isUrgent || this.#meanMs <= coldReadMs || this.#readsSinceProbe >= readsPerProbe;
  }

  /** Runs a synchronous read. */
  measure<T>(read: () => T): T {
    this.#readsSinceProbe = 0;
    const startMs = this.#clock.monotonicMs();
    try {
      return read();
    } finally {
      const tookMs = this.#clock.monotonicMs() - startMs;
      this.#meanMs += (Math.min(tookMs, maxReadMs) - this.#meanMs) * readWeight;
    }
  }
}
