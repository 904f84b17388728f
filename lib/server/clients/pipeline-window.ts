/**
 * How many requests of one connection are under way at once. Each must be answered in time from its
 * start on, so a long pipeline begins no more of them than the node, or its ring, gets through well
 * before that. The request that fills the window has all others before it: its time tells.
 */
import { firstPlaces, leisurelyMs, placesMax, promptMs } from './limits.ts';

export class PipelineWindow<Request> {
  #size = firstPlaces;
  /** The request that filled the window, until it is answered. */
  #last: Request | undefined;
  #sinceMs = 0;

  hasRoom(underWay: number): boolean {
    return underWay < this.#size;
  }

  /** `underWay`: with this one. */
  began(request: Request, underWay: number, nowMs: number): void {
    if (this.#last !== undefined || this.hasRoom(underWay)) return;
    this.#last = request;
    this.#sinceMs = nowMs;
  }

  answered(request: Request, clock: { monotonicMs(): number }): void {
    if (request !== this.#last) return;
    this.#last = undefined;
    const tookMs = clock.monotonicMs() - this.#sinceMs;
    if (tookMs < promptMs) this.#size = Math.min(placesMax, 2 * this.#size);
    else if (tookMs > leisurelyMs) this.#size = Math.ceil(this.#size / 2);
  }
}
