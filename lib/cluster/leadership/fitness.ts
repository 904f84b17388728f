/**
 * Whether this node should coordinate, or leave its keys to the others because they would decide
 * sooner: it lacks processor time (`starvation.ts`), is far from all of them (`remoteness.ts`), or
 * still reads what it needs after its start (`catch-up.ts`).
 *
 * One member at a time is relieved: where all of them are slow, the others would soon have the work
 * of all. Chance decides which one is the first to ask for it.
 */
import type { System } from '../../base/runtime/ports.ts';
import { Starvation } from './starvation.ts';

export interface FitnessPorts {
  readonly system: Pick<System, 'clock' | 'random'>;
  /** Whether another member would decide sooner, because this one is far away. */
  isRemote(): boolean;
  /** Whether decisions here would wait for what this node reads after its start. */
  isBehind(): boolean;
  /** Whether all others coordinate, and can do so in its stead. */
  isSpare(): boolean;
  countOthers(): number;
}

export class Fitness {
  readonly #ports: FitnessPorts;
  readonly #starvation: Starvation;
  /** It has not coordinated since its start, because it is behind. */
  #catchesUp = false;
  /** While it is slow: the looks until the others coordinate in its stead. 0: they do. */
  #looksLeft: number | undefined;

  constructor(ports: FitnessPorts) {
    this.#ports = ports;
    const { clock } = ports.system;
    this.#starvation = new Starvation(clock.monotonicMs(), clock.processorMs());
  }

  get isRelieved(): boolean {
    return this.#looksLeft === 0;
  }

  /** Call it at the start. True: the others go on coordinating until this node has caught up. */
  begin(): boolean {
    this.#catchesUp = this.#ports.isBehind() && this.#ports.isSpare();
    if (this.#catchesUp) this.#looksLeft = 0;
    return this.#catchesUp;
  }

  /** To be called all the time. */
  look(): void {
    const { clock, random } = this.#ports.system;
    const isRemote = this.#ports.isRemote();
    this.#catchesUp &&= this.#ports.isBehind();
    this.#starvation.look(clock.monotonicMs(), clock.processorMs());
    const isSlow = this.#starvation.lasts || isRemote || this.#catchesUp;
    if (!isSlow || !this.#ports.isSpare()) this.#looksLeft = undefined;
    else if (this.#looksLeft === undefined) {
      this.#looksLeft = random.below(this.#ports.countOthers());
    } else if (this.#looksLeft > 0) this.#looksLeft -= 1;
  }
}
