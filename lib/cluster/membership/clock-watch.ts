/**
 * Compares the wall clock of this node with those of the others. A write that is named by a clock
 * far ahead would win over later ones, and outlive a FLUSHALL, long after the clock was right again
 * (rule: bounded clocks). So a node whose clock is more than a second from the median takes no
 * writes. Of two clocks no node can say which one is right: both nodes warn, and go on.
 */
import type { Log } from '../../base/runtime/ports.ts';
import type { Refusal } from './standing.ts';

export const clockErrorMaxMs = 1000;

/**
 * How far this node's clock is ahead of the median of all, its own included. `offsetsMs`: how far
 * it is ahead of each other one. Between two medians the nearer one counts.
 */
export function clockErrorMs(offsetsMs: readonly number[]): number {
  const [low, high] = medians([0, ...offsetsMs]);
  return low > 0 ? low : Math.min(high, 0);
}

/** The same number twice, unless there is an even number of values. */
export function medians(values: readonly number[]): readonly [low: number, high: number] {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = (sorted.length - 1) / 2;
  return [sorted[Math.floor(middle)] ?? 0, sorted[Math.ceil(middle)] ?? 0];
}

export class ClockWatch {
  readonly #log: Log;
  #refusal: Refusal | undefined;
  #areTwoApart = false;

  constructor(log: Log) {
    this.#log = log;
  }

  /** Why this node takes no writes, if its clock is wrong. */
  get refusal(): Refusal | undefined {
    return this.#refusal;
  }

  /** `offsetsMs`: how far this node's clock is ahead of each other one that answers. */
  look(offsetsMs: readonly number[]): void {
    const [offsetMs = 0] = offsetsMs;
    const areTwo = offsetsMs.length === 1;
    const isApart = areTwo && Math.abs(offsetMs) > clockErrorMaxMs;
    if (isApart && !this.#areTwoApart) {
      this.#log.warning('the clocks of this node and the other one differ: one is wrong', {
        aheadMs: offsetMs,
      });
    }
    this.#areTwoApart = isApart;
    // A clock that was found wrong stays so until it agrees with the one that is left.
    if (isApart) return;
    const errorMs = clockErrorMs(offsetsMs);
    if (Math.abs(errorMs) > clockErrorMaxMs) this.#refuse(errorMs);
    else if (this.#refusal !== undefined) {
      this.#refusal = undefined;
      this.#log.notice('the clock of this node is right again: it takes writes', {});
    }
  }

  #refuse(errorMs: number): void {
    if (this.#refusal === undefined) {
      this.#log.warning('the clock of this node is wrong: writes are refused', {
        aheadMs: errorMs,
      });
    }
    const where = errorMs > 0 ? 'ahead of' : 'behind';
    const seconds = Math.round(Math.abs(errorMs) / 1000);
    this.#refusal = {
      of: 'writes',
      text:
        `CLUSTERDOWN the clock of this node is ${seconds} s ${where} ` +
        'those of the others: it takes no writes until that is right',
    };
  }
}
