/**
 * An adaptive limit on a connection's in-flight requests. A request's timeout runs from the moment
 * it starts, so a long pipeline must start only as many requests as the node or ring can complete
 * well within the timeout. The window is resized according to the latency of the request that
 * filled it, which queues behind all the others.
 */
import {
  initialPipelineWindow,
  maxPipelineWindow,
  windowGrowThresholdMs,
  windowShrinkThresholdMs,
} from './limits.ts';

export class PipelineWindow<Request> {
  #size = initialPipelineWindow;
  /** The request that filled the window and is being timed. */
  #timedRequest: Request | undefined;
  #sinceMs = 0;

  hasCapacity(inFlight: number): boolean {
    return inFlight < this.#size;
  }

  /** Records the start of a request. `inFlight` includes this request. */
  onStart(request: Request, inFlight: number, nowMs: number): void {
    if (this.#timedRequest !== undefined || this.hasCapacity(inFlight)) return;
    this.#timedRequest = request;
    this.#sinceMs = nowMs;
  }

  onReply(request: Request, clock: { monotonicMs(): number }): void {
    if (request !== this.#timedRequest) return;
    this.#timedRequest = undefined;
    const elapsedMs = clock.monotonicMs() - this.#sinceMs;
    if (elapsedMs < windowGrowThresholdMs) this.#size = Math.min(maxPipelineWindow, 2 * this.#size);
    else if (elapsedMs > windowShrinkThresholdMs) this.#size = Math.ceil(this.#size / 2);
  }
}
