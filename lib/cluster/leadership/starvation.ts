/**
 * Whether this process gets too little processor time to coordinate: it stands still again and
 * again, each time too shortly for others to take it for down, and each write of its keys waits for
 * several such times. A single standstill is no starvation, and neither is a long turn of its own:
 * the next coordinator would have that one as well.
 */

/** Shorter delays come with every busy machine, to all nodes alike. */
const standstillMsMin = 200;
/** A single standstill counts as no more than this. */
const standstillMsMax = 500;
/** What was so long ago counts a third. */
const memoryMs = 1000;
/** The part of its time that a process stands still: it begins to starve, it has recovered. */
const starvedShare = 0.5;
const recoveredShare = 0.25;

export class Starvation {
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
