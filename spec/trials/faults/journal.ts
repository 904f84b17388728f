/** Records the outcome and timing of each client operation. */
import { errorWord, refusals } from '../../support/steady-load.ts';
import type { Operation, Outcome } from './history.ts';

/** The fields of an operation that are known before it is sent. */
export type Question = Pick<Operation, 'node' | 'action' | 'key' | 'value' | 'seen'>;

export class Journal {
  readonly operations: Operation[] = [];
  readonly #beganMs: number;

  /** Pass an earlier journal as `before` to share its time origin. */
  constructor(before?: Journal) {
    this.#beganMs = before === undefined ? performance.now() : before.#beganMs;
  }

  get nowMs(): number {
    return performance.now() - this.#beganMs;
  }

  /**
   * Runs `send` and records the outcome. An array result is stored as `found`. `atMs` is the
   * scheduled send time and defaults to now.
   */
  async note(
    question: Question,
    ask: () => Promise<unknown>,
    atMs: number = this.nowMs,
  ): Promise<Operation> {
    const answer = await ask().then(
      (found) => ({
        outcome: 'ok' as const,
        ...(Array.isArray(found) && { found }),
      }),
      (error: unknown) => ({ outcome: outcomeOf(error), error: errorWord(error) }),
    );
    const operation: Operation = { ...question, ...answer, atMs, endMs: this.nowMs };
    this.operations.push(operation);
    return operation;
  }
}

function outcomeOf(error: unknown): Outcome {
  return refusals.has(errorWord(error)) ? 'refused' : 'uncertain';
}
