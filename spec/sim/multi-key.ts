/**
 * Multi-key workload on a healthy ring. Clients set all keys of one group to the same value, delete
 * them and read them through all nodes, while single GETs write back parts of those writes:
 *
 *   K1  MGET returns the same value for all keys, and DEL and EXISTS count all keys or none
 *   K2  no command fails, however contended the keys are
 */

import type { SeededRandom } from './seeded-random.ts';
import type { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload, type WorkloadHarness, type WorkloadResult } from './workload-harness.ts';

const rings = [
  { members: 3 },
  { members: 5 },
  { members: 5, quorum: '5 3 3' },
  { members: 1 },
] as const;

export function simulateMultiKey(seed: number): Promise<SimOutcome> {
  return runWorkload(seed, 'multi-key', race, rings[seed % rings.length]);
}

/** Returns keys with the same owners, but not necessarily the same coordinator. */
export async function keysOfOneGroup(ring: SimRing, count: number): Promise<string[]> {
  const keys: string[] = [];
  let group: string | undefined;
  for (let at = 0; keys.length < count; at += 1) {
    const owners = String(
      ((await ring.run(0, 'DYN.RING', 'OWNERS', `k${at}`)) as string[]).toSorted(),
    );
    group ??= owners;
    if (owners === group) keys.push(`k${at}`);
  }
  return keys;
}

async function race(harness: WorkloadHarness, random: SeededRandom): Promise<WorkloadResult> {
  const { ring } = harness;
  const isSingleNode = ring.present.length === 1;
  const keys = await keysOfOneGroup(ring, isSingleNode ? 1100 : random.between(2, 6));
  const maxThinkMs = random.pick([1, 10, 60]);
  const failures: string[] = [];
  let writes = 0;
  for (const { disk } of ring.machines) disk.slowness = random.between(1, 8);

  const nextRequest = (): readonly string[] => {
    const name = random.pick(['MSET', 'MSET', 'MGET', 'MGET', 'MGET', 'GET', 'DEL', 'EXISTS']);
    if (name === 'GET') return [name, random.pick(keys)];
    const order = random.shuffled(keys);
    if (name === 'EXISTS') return [name, ...order.slice(0, 1000)];
    if (name !== 'MSET') return [name, ...order];
    writes += 1;
    return [name, ...order.flatMap((key) => [key, `v${writes}`])];
  };
  const runClient = async (node: number): Promise<void> => {
    for (let left = isSingleNode ? 5 : 30; left > 0; left -= 1) {
      await harness.sleep(random.unit() * maxThinkMs);
      const words = nextRequest();
      const [reply] = await harness.send(node, [words]);
      const seen = Array.isArray(reply) ? [...new Set(reply)] : [reply];
      const isPartial = typeof reply === 'number' && reply !== 0 && reply !== words.length - 1;
      const text = `${words[0]} on node ${node} returned ${JSON.stringify(seen)}`;
      if (isPartial || seen.length > 1) failures.push(`K1: ${text}`);
      else if (reply === undefined || String(reply).startsWith('-')) failures.push(`K2: ${text}`);
    }
  };
  const clients = Array.from({ length: 8 }, (_, at) => runClient(at % ring.present.length));
  await ring.time.run(Promise.all(clients));
  return { failures, counts: new Map([['multi-key writes', writes]]) };
}
