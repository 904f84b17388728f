/** Measures how far a wall clock steps back, by comparing it with the monotonic clock. */

import type { Clock } from '../../base/runtime/interfaces.ts';

/** A smaller difference is slewing, or a pause between reading the two clocks. */
export const minStepMs = 100;

export class StepDetector {
  readonly #clock: Clock;
  #offsetMs: number;

  constructor(clock: Clock) {
    this.#clock = clock;
    this.#offsetMs = clock.wallMs() - clock.monotonicMs();
  }

  /** Returns how far the clock has stepped back since the last call, or 0 if it has not. */
  takeStepMs(): number {
    const beforeMs = this.#offsetMs;
    this.#offsetMs = this.#clock.wallMs() - this.#clock.monotonicMs();
    const stepMs = beforeMs - this.#offsetMs;
    return stepMs < minStepMs ? 0 : Math.ceil(stepMs);
  }
}
