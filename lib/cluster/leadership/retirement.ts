/**
 * Delays announcing that a layout is retired until this node's writes under it have finished. A
 * coordinator in the next layout waits for this announcement from all other members
 * (`RingView.isDisputed`), so two nodes never coordinate a key at once.
 */
import type { InFlight } from './in-flight.ts';

export interface LayoutRetirementDeps {
  /** The oldest layout version that this node uses for coordination. */
  oldest(): number;
  /** Writes that this node is coordinating and that have not yet reached W nodes. */
  readonly writes: InFlight;
  /** Schedules an announcement to the other members. */
  announce(): void;
}

export class LayoutRetirement {
  readonly #deps: LayoutRetirementDeps;
  #announced: number;
  #target: number;

  constructor(deps: LayoutRetirementDeps) {
    this.#deps = deps;
    this.#announced = deps.oldest();
    this.#target = this.#announced;
  }

  /** The oldest layout version under which a write may still be in flight on this node. */
  get oldest(): number {
    this.check();
    return this.#announced;
  }

  /** True if no write started under a retired layout is still in flight on this node. */
  get isDrained(): boolean {
    this.check();
    return this.#announced === this.#target;
  }

  /**
   * Must be called in the tick in which a layout is retired, because later writes belong to the
   * next layout.
   */
  check(): void {
    const { oldest, writes, announce } = this.#deps;
    const next = oldest();
    if (next <= this.#target) return;
    this.#target = next;
    void writes.settled().then(() => {
      this.#announced = Math.max(this.#announced, next);
      announce();
    });
  }
}
