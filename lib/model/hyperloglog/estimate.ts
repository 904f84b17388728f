/**
 * Estimates the cardinality of a HyperLogLog from its registers, with the same formula as Redis: O.
 * Ertl, "New cardinality estimation algorithms for HyperLogLog sketches" (arXiv 1702.01284).
 */
import { byteAt } from '../../base/bytes.ts';
import { registerCount } from './sparse.ts';

/**
 * Number of hash bits that remain after the register index. The highest rank is one more than this.
 */
const rankBits = 50;
/** Number of distinct values that a 6-bit register can hold. */
const registerValues = 64;
const alpha = 0.7213475204444817;

export function estimateCardinality(registers: Uint8Array): bigint {
  const counts = new Int32Array(registerValues);
  for (let at = 0; at < registerCount; at += 1) {
    const rank = byteAt(registers, at);
    counts[rank] = (counts[rank] ?? 0) + 1;
  }
  const share = (rank: number): number => (counts[rank] ?? 0) / registerCount;
  let sum = registerCount * tau(1 - share(rankBits + 1));
  for (let rank = rankBits; rank >= 1; rank -= 1) sum = (sum + (counts[rank] ?? 0)) * 0.5;
  sum += registerCount * sigma(share(0));
  const count = Math.round((alpha * registerCount * registerCount) / sum);
  // Only hand-crafted registers can overflow. Redis returns the minimum 64-bit integer in that
  // case.
  return count < 2 ** 63 ? BigInt(count) : -(2n ** 63n);
}

/** Ertl's sigma function, x + sum of x^(2^k) * 2^(k - 1), iterated until it converges. */
function sigma(input: number): number {
  if (input === 1) return Number.POSITIVE_INFINITY;
  let [x, weight, sum, previous] = [input, 1, input, Number.NaN];
  while (sum !== previous) {
    x *= x;
    previous = sum;
    sum += x * weight;
    weight += weight;
  }
  return sum;
}

/**
 * Ertl's tau function, (1 - x - sum of (1 - x^(2^-k))^2 * 2^-k) / 3, iterated until it converges.
 */
function tau(input: number): number {
  if (input === 0 || input === 1) return 0;
  let [x, weight, sum, previous] = [input, 1, 1 - input, Number.NaN];
  while (sum !== previous) {
    x = Math.sqrt(x);
    previous = sum;
    weight *= 0.5;
    sum -= (1 - x) ** 2 * weight;
  }
  return sum / 3;
}
