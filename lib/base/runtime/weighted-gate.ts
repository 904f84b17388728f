/** Lets work begin in the order in which it comes, as long as not too much of it is under way. */
import { Fifo } from '../fifo.ts';

export class WeightedGate {
  readonly #weightMax: number;
  readonly #waiting = new Fifo<{ readonly weight: number; begin(): void }>();
  #weight = 0;

  /** Nothing begins while so much is under way; so work of any weight has its turn. */
  constructor(weightMax: number) {
    this.#weightMax = weightMax;
  }

  async run<T>(weight: number, work: () => Promise<T>): Promise<T> {
    if (this.#weight < this.#weightMax) this.#weight += weight;
    else await new Promise<void>((begin) => this.#waiting.push({ weight, begin }));
    try {
      return await work();
    } finally {
      this.#weight -= weight;
      this.#admit();
    }
  }

  #admit(): void {
    while (this.#weight < this.#weightMax) {
      const next = this.#waiting.shift();
      if (next === undefined) return;
      this.#weight += next.weight;
      next.begin();
    }
  }
}
