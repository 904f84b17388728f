/** A FIFO semaphore that limits the total weight of the tasks in flight. */
import { Fifo } from '../fifo.ts';

export class WeightedSemaphore {
  readonly #maxWeight: number;
  readonly #waiting = new Fifo<{ readonly weight: number; begin(): void }>();
  #weight = 0;

  /**
   * A task starts whenever the weight in flight is below the limit, so even a task heavier than the
   * limit eventually runs.
   */
  constructor(maxWeight: number) {
    this.#maxWeight = maxWeight;
  }

  async run<T>(weight: number, work: () => Promise<T>): Promise<T> {
    if (this.#weight < this.#maxWeight) this.#weight += weight;
    else await new Promise<void>((begin) => this.#waiting.push({ weight, begin }));
    try {
      return await work();
    } finally {
      this.#weight -= weight;
      this.#admit();
    }
  }

  #admit(): void {
    while (this.#weight < this.#maxWeight) {
      const next = this.#waiting.shift();
      if (next === undefined) return;
      this.#weight += next.weight;
      next.begin();
    }
  }
}
