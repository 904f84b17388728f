/** fast-check generators for valid dots, version vectors and records. */
import * as fc from 'fast-check';
import { type Record, type Sibling, siblingKind } from '../../../lib/model/causal/record.ts';
import {
  compareDots,
  type Dot,
  makeVersionVector,
  type VersionVector,
} from '../../../lib/model/causal/version-vector.ts';

export const u48 = fc.oneof(
  fc.nat({ max: 3 }),
  fc.maxSafeNat().map((n) => n % 2 ** 48),
  fc.constant(2 ** 48 - 1),
);
export const anyTimestamp = fc.oneof(
  fc.integer({ min: 1, max: 9 }),
  fc.maxSafeNat().map((n) => Math.max(1, n)),
  fc.constant(Number.MAX_SAFE_INTEGER),
);
export const anyDot = fc.record({ actor: u48, timestamp: anyTimestamp });
export const anyVector = fc.array(anyDot, { maxLength: 8 }).map(makeVersionVector);

/** Draws from a small range of actors and timestamps, so that generated records often overlap. */
const smallDot = fc.record({
  actor: fc.nat({ max: 3 }),
  timestamp: fc.integer({ min: 1, max: 5 }),
});
export const smallVector = fc.array(smallDot, { maxLength: 6 }).map(makeVersionVector);

/** Derives a sibling deterministically from its dot. */
export function siblingForDot(dot: Dot, variant = 0): Sibling {
  const { actor, timestamp } = dot;
  return {
    dot,
    order: ((timestamp * 7 + actor) % 5) + 1,
    kind: timestamp % 4 === 0 ? siblingKind.tombstone : siblingKind.value,
    expireAtMs: timestamp % 3 === 0 ? 1000 * timestamp : 0,
    bytes: Buffer.from(timestamp % 4 === 0 ? '' : `${actor}/${timestamp}/${variant}`),
  };
}

function buildRecord(vv: VersionVector, siblings: readonly Sibling[]): Record {
  const byDot = new Map(siblings.map((s) => [`${s.dot.actor}/${s.dot.timestamp}`, s]));
  return { vv, siblings: [...byDot.values()].sort((a, b) => compareDots(a.dot, b.dot)) };
}

/**
 * Generates records from a small set of dots. If `variants` > 1, the same dot can carry different
 * values.
 */
export function smallRecord(variants = 1): fc.Arbitrary<Record> {
  const sibling = fc.tuple(smallDot, fc.nat({ max: variants - 1 }));
  return fc.tuple(smallVector, fc.array(sibling, { maxLength: 6 })).map(([seen, chosen]) =>
    buildRecord(
      makeVersionVector([...seen, ...chosen.map(([dot]) => dot)]),
      chosen.map(([dot, variant]) => siblingForDot(dot, variant)),
    ),
  );
}

/** Generates records that span the full range of every field. */
export const anyRecord: fc.Arbitrary<Record> = fc
  .tuple(
    anyVector,
    fc.array(
      fc.record({
        dot: anyDot,
        order: anyTimestamp,
        kind: fc.constantFrom(siblingKind.value, siblingKind.tombstone),
        expireAtMs: u48,
        bytes: fc.uint8Array({ maxLength: 300 }).map((bytes) => Buffer.from(bytes)),
      }),
      { maxLength: 5 },
    ),
  )
  .map(([seen, siblings]) =>
    buildRecord(makeVersionVector([...seen, ...siblings.map(({ dot }) => dot)]), siblings),
  );
