/** Picks pairs of simultaneous faults at random from a seed. */
import { SeededRandom } from '../../sim/seeded-random.ts';
import type { Fault } from './fault.ts';

/** Maximum number of nodes that may fail while the ring (N=3, W=2) is expected to serve clients. */
const victimsMax = 2;

export function drawPairs(
  faults: readonly Fault[],
  count: number,
  seed: number,
): readonly (readonly Fault[])[] {
  const random = new SeededRandom(seed);
  const pairs = faults.flatMap((one, at) =>
    faults.slice(at + 1).flatMap((other) => (fitTogether(one, other) ? [[one, other]] : [])),
  );
  return Array.from({ length: Math.min(count, pairs.length) }, () => {
    const [pair = []] = pairs.splice(random.below(pairs.length), 1);
    return pair;
  });
}

function fitTogether(one: Fault, other: Fault): boolean {
  const equipment = [...(one.equipment ?? []), ...(other.equipment ?? [])];
  // These fixtures conflict, because both set the nodes' peer addresses.
  if (equipment.includes('links') && equipment.includes('cables')) return false;
  return one.victims + other.victims <= victimsMax;
}
