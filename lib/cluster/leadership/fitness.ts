/**
 * Whether this node should coordinate, or leave its keys to the others because they would decide
 * sooner: it lacks processor time (`starvation.ts`), is far from all of them (`remoteness.ts`), or
 * still reads what it needs after its start (`catch-up.ts`).
 *
 * One member at a time is relieved: where all of them are slow, the others would soon have the work
 * of all. Chance decides which one is the first to ask for it.
 */
import type { System } from '../../base/runtime/ports.ts';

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

/** Shorter delays come with every busy machine, to all nodes alike. */
const standstillMsMin = 200;
/** A single standstill counts as no more than this. */
const standstillMsMax = 500;
/** What was so long ago counts a third. */
const memoryMs = 1000;
/** The part of its time that a process stands still: it begins to starve, it has recovered. */
const starvedShare = 0.5;
const recoveredShare = 0.25;

/**
 * Whether this process gets too little processor time to coordinate: it stands still again and
 * again, each time too shortly for others to take it for down, and each write of its keys waits for
 * several such times. A single standstill is no starvation, and neither is a long turn of its own:
 * the next coordinator would have that one as well.
 */
class Starvation {
  #lookedAtMs: number;
  #usedMs: number;
  #share = 0;
  #lasts = false;

  /** By the monotonic clock; `usedMs`: the processor time of the process until then. */
  constructor(nowMs: number, usedMs: number) {
    this.#lookedAtMs = nowMs;
    this.#usedMs = usedMs;
  }

  get lasts(): boolean {
    return this.#lasts;
  }

  /** To be called all the time, much more often than a standstill takes. */
  look(nowMs: number, usedMs: number): void {
    const passedMs = nowMs - this.#lookedAtMs;
    const stoodMs = passedMs - (usedMs - this.#usedMs);
    this.#lookedAtMs = nowMs;
    this.#usedMs = usedMs;
    if (passedMs <= 0) return;
    const share = stoodMs < standstillMsMin ? 0 : stoodMs / passedMs;
    const weight = 1 - Math.exp(-Math.min(passedMs, standstillMsMax) / memoryMs);
    this.#share += (share - this.#share) * weight;
    this.#lasts = this.#share > (this.#lasts ? recoveredShare : starvedShare);
  }
}
