/**
 * Chooses between synchronous and asynchronous log appends. They are normally synchronous, as in Redis:
 * on a fast disk, the thread pool quadruples their latency. A slow disk would block the whole node,
 * though, so appends use the thread pool for a while after a slow one.
 *
 * An append also seems slow if the process was preempted, so a single one counts for little.
 */

const slowMs = 50;
/** Appends are asynchronous for this multiple of the time spent in slow ones. */
const asyncFactor = 20;
const maxAsyncMs = 10_000;

export class AppendLatency {
  #asyncUntilMs: number;

  constructor(mayBlock: boolean) {
    this.#asyncUntilMs = mayBlock ? Number.NEGATIVE_INFINITY : Number.POSITIVE_INFINITY;
  }

  mayBlock(nowMs: number): boolean {
    return nowMs >= this.#asyncUntilMs;
  }

  /** `waitedMs` must exclude the time in which the event loop was busy with other work. */
  record(waitedMs: number, nowMs: number): void {
    if (waitedMs <= slowMs) return;
    const extendedMs = Math.max(nowMs, this.#asyncUntilMs) + asyncFactor * waitedMs;
    this.#asyncUntilMs = Math.max(this.#asyncUntilMs, Math.min(extendedMs, nowMs + maxAsyncMs));
  }
}
