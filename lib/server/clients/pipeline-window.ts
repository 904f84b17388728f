/**
 * An adaptive limit on a connection's in-flight requests. A request's timeout runs from the moment
 * it starts, so a long pipeline must start only as many requests as the node or ring can complete
 * well within the timeout. The window is resized according to the latency of the request that
 * filled it, which queues behind all the others.
 */
import { firstPlaces, leisurelyMs, placesMax, promptMs } from './limits.ts';

export class PipelineWindow<Request> {
  #size = firstPlaces;
  /** The request that filled the window and is being timed. */
  #last: Request | undefined;
  #sinceMs = 0;

  hasRoom(underWay: number): boolean {
    return underWay < this.#size;
  }

  /** Records the start of a request. `inFlight` includes this request. */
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
