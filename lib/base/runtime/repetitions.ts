/**
 * Keeps a log readable whatever others do: of one text so many lines are written in a minute, and
 * the rest is counted. Wrong passwords, clients that are cut off, refused connections: what causes
 * them can come a thousand times a second.
 */
export const linesPerPeriod = 60;
export const periodMs = 60_000;

export interface HeldBack {
  readonly text: string;
  readonly lines: number;
}

export class Repetitions {
  #counts = new Map<string, number>();
  #periodBeganAtMs = Number.NEGATIVE_INFINITY;

  /** Whether one more line of this text may be written. */
  admit(text: string): boolean {
    const count = (this.#counts.get(text) ?? 0) + 1;
    this.#counts.set(text, count);
    return count <= linesPerPeriod;
  }

  /** Begins a new period if the last one is over, and says what was held back in that. */
  turn(nowMs: number): readonly HeldBack[] {
    if (nowMs - this.#periodBeganAtMs < periodMs) return [];
    const held = [...this.#counts]
      .filter(([, count]) => count > linesPerPeriod)
      .map(([text, count]) => ({ text, lines: count - linesPerPeriod }));
    this.#counts = new Map();
    this.#periodBeganAtMs = nowMs;
    return held;
  }
}
