/** Records the outcome and timing of each client operation. */
import { errorPrefix, rejectionPrefixes } from '../../support/steady-load.ts';
import type { Operation, Outcome } from './history.ts';

/** The fields of an operation that are known before it is sent. */
export type Invocation = Pick<Operation, 'node' | 'action' | 'key' | 'value' | 'seen'>;

export class OperationJournal {
  readonly operations: Operation[] = [];
  readonly #startMs: number;

  /** Pass an earlier journal as `before` to share its time origin. */
  constructor(before?: OperationJournal) {
    this.#startMs = before === undefined ? performance.now() : before.#startMs;
  }

  get nowMs(): number {
    return performance.now() - this.#startMs;
  }

  /**
   * Runs `send` and records the outcome. An array result is stored as `found`. `atMs` is the
   * scheduled send time and defaults to now.
   */
  async record(
    invocation: Invocation,
    send: () => Promise<unknown>,
    atMs: number = this.nowMs,
  ): Promise<Operation> {
    const result = await send().then(
      (found) => ({
        outcome: 'ok' as const,
        ...(Array.isArray(found) && { found }),
      }),
      (error: unknown) => ({ outcome: outcomeOf(error), error: errorPrefix(error) }),
    );
    const operation: Operation = { ...invocation, ...result, atMs, endMs: this.nowMs };
    this.operations.push(operation);
    return operation;
  }
}

function outcomeOf(error: unknown): Outcome {
  return rejectionPrefixes.has(errorPrefix(error)) ? 'refused' : 'uncertain';
}
