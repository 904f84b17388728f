/**
 * Checks that decoding time is linear in the input size. The check depends on timing, so it is not
 * part of `npm test`.
 */
import type { FuzzTarget } from './target.ts';

/** Small enough that `factor` times as many decoded items still fit in V8's young generation. */
const itemCount = 400;
const factor = 8;
const maxCost = 2.5 * factor;
const runsCount = 25;
/** Measurements are retried, because other processes add noise. */
const maxTries = 5;

export interface DecodeScaling {
  /** The ratio of decoding times when the input is `factor` times as large. */
  readonly cost: number;
  readonly isLinear: boolean;
}

export function measureDecodeScaling({ read, sized }: FuzzTarget): DecodeScaling | undefined {
  if (sized === undefined) return undefined;
  const [small, large] = [sized(itemCount), sized(itemCount * factor)];
  let cost = Number.POSITIVE_INFINITY;
  for (let left = maxTries; left > 0 && cost > maxCost; left -= 1) {
    cost = Math.min(cost, fastestMs(() => read(large)) / fastestMs(() => read(small)));
  }
  return { cost, isLinear: cost <= maxCost };
}

function fastestMs(work: () => unknown): number {
  let fastest = Number.POSITIVE_INFINITY;
  for (let left = runsCount; left > 0; left -= 1) {
    const startedAtMs = performance.now();
    work();
    fastest = Math.min(fastest, performance.now() - startedAtMs);
  }
  return fastest;
}
