/**
 * Checks that decoding time is linear in the input size. The check depends on timing, so it is not
 * part of `npm test`.
 */
import type { Target } from './target.ts';

/** Small enough that `factor` times as many decoded items still fit in V8's young generation. */
const partsCount = 400;
const factor = 8;
const costMax = 2.5 * factor;
const runsCount = 25;
/** Measurements are retried, because other processes add noise. */
const triesMax = 5;

export interface Growth {
  /** The ratio of decoding times when the input is `factor` times as large. */
  readonly cost: number;
  readonly isLinear: boolean;
}

export function growthOf({ read, sized }: Target): Growth | undefined {
  if (sized === undefined) return undefined;
  const [small, large] = [sized(partsCount), sized(partsCount * factor)];
  let cost = Number.POSITIVE_INFINITY;
  for (let left = triesMax; left > 0 && cost > costMax; left -= 1) {
    cost = Math.min(cost, fastestMs(() => read(large)) / fastestMs(() => read(small)));
  }
  return { cost, isLinear: cost <= costMax };
}

function fastestMs(work: () => unknown): number {
  let fastest = Number.POSITIVE_INFINITY;
  for (let left = runsCount; left > 0; left -= 1) {
    const beganMs = performance.now();
    work();
    fastest = Math.min(fastest, performance.now() - beganMs);
  }
  return fastest;
}
