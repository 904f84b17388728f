/**
 * Lifeguard's local health score, which keeps a slow node from blaming its peers. The score is
 * 0..7, and probe intervals and timeouts are multiplied by score + 1. After startup or a process
 * pause, the node suspects no peer until its links have had time to recover.
 *
 *   a probe was acknowledged              -1
 *   a relay sent neither ack nor nack     +1 each
 *   refuted a suspicion, or stalled       +1
 */
export const maxHealthScore = 7;
/** A timer that fires later than this indicates a process pause. */
export const timerStallMs = 250;
/**
 * How long after a process pause this node suspects no peer. A silently broken link is detected
 * within 5 s and is redialled every second.
 */
export const stallGraceMs = 5000;
/** The grace period after startup, which is shorter because there are no stale links. */
export const startGraceMs = 2000;

export class LocalHealth {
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

  adjust(delta: number): void {
    this.#score = Math.min(maxHealthScore, Math.max(0, this.#score + delta));
  }

  /**
   * Returns true, and starts a grace period, if a timer fired so late that the process must have
   * stalled.
   */
  detectStall(dueAtMs: number, nowMs: number): boolean {
    if (nowMs - dueAtMs <= timerStallMs) return false;
    if (this.isTrusted(nowMs)) this.adjust(1);
    this.#trustedAtMs = nowMs + stallGraceMs;
    return true;
  }
}
