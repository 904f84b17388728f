/** Picks pairs of simultaneous faults at random from a seed. */

import { SeededRandom } from '../../sim/seeded-random.ts';
import type { Fault } from './fault.ts';

/** Maximum number of nodes that may fail while the ring (N=3, W=2) is expected to serve clients. */
const maxVictims = 2;

export function pickFaultPairs(
  faults: readonly Fault[],
  count: number,
  seed: number,
): readonly (readonly Fault[])[] {
  const random = new SeededRandom(seed);
  const pairs = faults.flatMap((one, at) =>
    faults.slice(at + 1).flatMap((other) => (areCompatible(one, other) ? [[one, other]] : [])),
  );
  return Array.from({ length: Math.min(count, pairs.length) }, () => {
    const [pair = []] = pairs.splice(random.below(pairs.length), 1);
    return pair;
  });
}

function areCompatible(one: Fault, other: Fault): boolean {
  const equipment = [...(one.fixtures ?? []), ...(other.fixtures ?? [])];
  // These fixtures conflict, because both set the nodes' peer addresses.
  if (equipment.includes('links') && equipment.includes('cables')) return false;
  // With W = 1, a second fault could destroy the only copy of a write.
  if ([one, other].some(({ directives }) => directives?.includes('--quorum'))) return false;
  return one.victims + other.victims <= maxVictims;
}
