/**
 * A node's judgement of its own health, because a slow node finds all others slow (Lifeguard). The
 * score is 0..7; probes become that many times rarer and more patient. After a standstill and after
 * the start the node's verdicts do not count until links have had time to come back.
 *
 *   a probe was answered               -1
 *   a helper did not even say nay      +1 each
 *   had to refute, or stood still      +1
 */
export const scoreMax = 7;
/** A timer that runs so late shows that the process stood still. */
export const lateMs = 250;
/**
 * How long verdicts do not count after a standstill: a link that broke unnoticed is found after 5 s
 * at most, and dialled every second.
 */
export const graceMs = 5000;
/** The same after the start, when there are no old links. */
export const startGraceMs = 2000;

export class Awareness {
  #score = 0;
  #trustedAtMs: number;

  constructor(nowMs: number) {
    this.#trustedAtMs = nowMs + startGraceMs;
  }

  get score(): number {
    return this.#score;
  }

  /** The factor by which probes are rarer and more patient. */
  get factor(): number {
    return this.#score + 1;
  }

  /** Whether this node's verdicts about others count. */
  isTrusted(nowMs: number): boolean {
    return nowMs >= this.#trustedAtMs;
  }

  change(by: number): void {
    this.#score = Math.min(scoreMax, Math.max(0, this.#score + by));
  }

  /**
   * Compares when something was due with when it happens; true if the process stood still between.
   */
  noticeLate(dueAtMs: number, nowMs: number): boolean {
    if (nowMs - dueAtMs <= lateMs) return false;
    if (this.isTrusted(nowMs)) this.change(1);
    this.#trustedAtMs = nowMs + graceMs;
    return true;
  }
}
