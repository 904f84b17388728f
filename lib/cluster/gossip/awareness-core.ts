/**
 * Lifeguard's local health score, which keeps a slow node from blaming its peers. The score is
 * 0..7, and probe intervals and timeouts are multiplied by score + 1. After startup or a process
 * pause, the node suspects no peer until its links have had time to recover.
 *
 *   a probe was acknowledged              -1
 *   a relay sent neither ack nor nack     +1 each
 *   refuted a suspicion, or stalled       +1
 */
export const scoreMax = 7;
/** A timer that fires later than this indicates a process pause. */
export const lateMs = 250;
/**
 * How long after a process pause this node suspects no peer. A silently broken link is detected
 * within 5 s and is redialled every second.
 */
export const graceMs = 5000;
/** The grace period after startup, which is shorter because there are no stale links. */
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

  /** Multiplier for probe intervals and timeouts. */
  get factor(): number {
    return this.#score + 1;
  }

  /** True if the grace period has ended, so this node may suspect its peers. */
  isTrusted(nowMs: number): boolean {
    return nowMs >= this.#trustedAtMs;
  }

  change(by: number): void {
    this.#score = Math.min(scoreMax, Math.max(0, this.#score + by));
  }

  /**
   * Returns true, and starts a grace period, if a timer fired so late that the process must have
   * stalled.
   */
  noticeLate(dueAtMs: number, nowMs: number): boolean {
    if (nowMs - dueAtMs <= lateMs) return false;
    if (this.isTrusted(nowMs)) this.change(1);
    this.#trustedAtMs = nowMs + graceMs;
    return true;
  }
}
