/** fast-check generators for small ring configurations. */
import * as fc from 'fast-check';
import type { MemberCandidate } from '../../../lib/model/ring/claim.ts';

/** Returns a 40-digit hex node ID whose sort order is unrelated to `index`. */
export function memberId(index: number): string {
  const head = (Math.imul(index + 1, 0x9e3779b1) >>> 0).toString(16).padStart(8, '0');
  return head + index.toString(16).padStart(32, '0');
}

export interface RingConfig {
  readonly candidates: readonly MemberCandidate[];
  readonly partitions: number;
  readonly n: number;
}

export function anyRingConfig(weights: fc.Arbitrary<number>): fc.Arbitrary<RingConfig> {
  const candidate = fc.record({ weight: weights, zone: fc.constantFrom('', 'a', 'b', 'c', 'd') });
  return fc.record({
    candidates: fc
      .array(candidate, { minLength: 1, maxLength: 12 })
      .map((drawn) => drawn.map((attributes, index) => ({ id: memberId(index), ...attributes }))),
    partitions: fc.constantFrom(1, 2, 4, 8, 16, 32, 64),
    n: fc.integer({ min: 1, max: 5 }),
  });
}

/** Returns `count` candidates with the same weight and zone. */
export function identicalCandidates(count: number): readonly MemberCandidate[] {
  return Array.from({ length: count }, (_, index) => ({
    id: memberId(index),
    weight: 1,
    zone: '',
  }));
}
