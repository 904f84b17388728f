/**
 * Limits how often each log message is written per minute, and counts the suppressed lines. Events
 * such as failed logins, disconnected clients and refused connections can occur a thousand times a
 * second.
 */
export const linesPerPeriod = 60;
export const rateLimitPeriodMs = 60_000;

export interface SuppressedLines {
  readonly text: string;
  readonly lines: number;
}

export class LogRateLimiter {
  #counts = new Map<string, number>();
  #periodStartMs = Number.NEGATIVE_INFINITY;

  /** Counts one occurrence of the message and returns true if it may be logged. */
  admit(text: string): boolean {
    const count = (this.#counts.get(text) ?? 0) + 1;
    this.#counts.set(text, count);
    return count <= linesPerPeriod;
  }

  /**
   * If the current period has ended, starts a new one and returns the messages that were
   * suppressed.
   */
  rollPeriod(nowMs: number): readonly SuppressedLines[] {
    if (nowMs - this.#periodStartMs < rateLimitPeriodMs) return [];
    const suppressed = [...this.#counts]
      .filter(([, count]) => count > linesPerPeriod)
      .map(([text, count]) => ({ text, lines: count - linesPerPeriod }));
    this.#counts = new Map();
    this.#periodStartMs = nowMs;
    return suppressed;
  }
}
