/**
 * Delays announcing that a layout is retired until this node's writes under it have finished. A
 * coordinator in the next layout waits for this announcement from all other members
 * (`RingView.isDisputed`), so two nodes never coordinate a key at once.
 */
import type { UnderWay } from './under-way.ts';

export interface RetirementPorts {
  /** The oldest layout version that this node uses for coordination. */
  oldest(): number;
  /** Writes that this node is coordinating and that have not yet reached W nodes. */
  readonly decisions: UnderWay;
  /** Schedules an announcement to the other members. */
  tell(): void;
}

export class Retirement {
  readonly #ports: RetirementPorts;
  #said: number;
  #coming: number;

  constructor(ports: RetirementPorts) {
    this.#ports = ports;
    this.#said = ports.oldest();
    this.#coming = this.#said;
  }

  /** The oldest layout version under which a write may still be in flight on this node. */
  get oldest(): number {
    this.look();
    return this.#said;
  }

  /** True if no write started under a retired layout is still in flight on this node. */
  get isOver(): boolean {
    this.look();
    return this.#said === this.#coming;
  }

  /**
   * Must be called in the tick in which a layout is retired, because later writes belong to the
   * next layout.
   */
  look(): void {
    const { oldest, decisions, tell } = this.#ports;
    const next = oldest();
    if (next <= this.#coming) return;
    this.#coming = next;
    void decisions.settled().then(() => {
      this.#said = Math.max(this.#said, next);
      tell();
    });
  }
}
