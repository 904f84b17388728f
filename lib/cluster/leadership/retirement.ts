/**
 * When this node says that it has retired a layout. A member that coordinates keys by the next one
 * waits until all others have said so (`RingView.isDisputed`): by then every write is over that was
 * coordinated by the one before, so no two nodes decide on a key at once.
 */
import type { UnderWay } from './under-way.ts';

export interface RetirementPorts {
  /** The oldest layout by which this node coordinates. */
  oldest(): number;
  /** What this node has begun to decide, until W nodes hold it. */
  readonly decisions: UnderWay;
  /** Tells the members soon. */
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

  /** The oldest layout by which a write may still be under way here. */
  get oldest(): number {
    this.look();
    return this.#said;
  }

  /** Whether no write is under way here that came by an older layout than those of now. */
  get isOver(): boolean {
    this.look();
    return this.#said === this.#coming;
  }

  /** Call it in the turn in which a layout is retired: later writes go by the next one. */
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
