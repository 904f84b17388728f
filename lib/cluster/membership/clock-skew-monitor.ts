/**
 * Detects clock skew between this node and its peers. A write timestamped by a clock that is far
 * ahead would win over later writes and survive a FLUSHALL long after the clock was corrected
 * (rule: bounded clock skew). A node whose clock is more than a second from the median therefore
 * rejects writes. With only two nodes there is no majority, so both log a warning and continue.
 */
import type { Log } from '../../base/runtime/interfaces.ts';
import type { Refusal } from './serving-state.ts';

export const maxClockSkewMs = 1000;

/**
 * Returns how far this node's clock is ahead of the median of all clocks, including its own.
 * `offsetsMs` holds its lead over each peer. With two medians, the nearer one is used.
 */
export function clockSkewMs(offsetsMs: readonly number[]): number {
  const [low, high] = medians([0, ...offsetsMs]);
  return low > 0 ? low : Math.min(high, 0);
}

/** Returns the lower and upper median, which are equal for an odd number of values. */
export function medians(values: readonly number[]): readonly [low: number, high: number] {
  const sorted = values.toSorted((a, b) => a - b);
  const middle = (sorted.length - 1) / 2;
  return [sorted[Math.floor(middle)] ?? 0, sorted[Math.ceil(middle)] ?? 0];
}

export class ClockSkewMonitor {
  readonly #log: Log;
  #refusal: Refusal | undefined;
  #isPairSkewed = false;

  constructor(log: Log) {
    this.#log = log;
  }

  /** The error returned for writes while this node's clock is wrong. */
  get refusal(): Refusal | undefined {
    return this.#refusal;
  }

  /**
   * Re-evaluates the skew. `offsetsMs` holds this node's lead over the clock of each reachable
   * peer.
   */
  check(offsetsMs: readonly number[]): void {
    const [offsetMs = 0] = offsetsMs;
    const isPair = offsetsMs.length === 1;
    const isSkewed = isPair && Math.abs(offsetMs) > maxClockSkewMs;
    if (isSkewed && !this.#isPairSkewed) {
      this.#log.warning('the clocks of this node and its only reachable peer differ; check both', {
        aheadMs: offsetMs,
      });
    }
    this.#isPairSkewed = isSkewed;
    // With one peer left, a clock already judged wrong stays so until it agrees with that peer's.
    if (isSkewed) return;
    const errorMs = clockSkewMs(offsetsMs);
    if (Math.abs(errorMs) > maxClockSkewMs) this.#refuse(errorMs);
    else if (this.#refusal !== undefined) {
      this.#refusal = undefined;
      this.#log.notice('the clock of this node is correct again; accepting writes', {});
    }
  }

  #refuse(errorMs: number): void {
    if (this.#refusal === undefined) {
      this.#log.warning('the clock of this node is wrong: writes are refused', {
        aheadMs: errorMs,
      });
    }
    const direction = errorMs > 0 ? 'ahead of' : 'behind';
    const seconds = Math.round(Math.abs(errorMs) / 1000);
    this.#refusal = {
      scope: 'writes',
      text:
        `CLUSTERDOWN the clock of this node is ${seconds} s ${direction} the other members; ` +
        'writes are refused until it is corrected',
    };
  }
}
