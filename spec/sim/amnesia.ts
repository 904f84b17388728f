/**
 * Workload in which an owner loses data, through a power failure or lost rows, after hash fields
 * have reached the other owners. It restarts partitioned from them, and its client adds fields to
 * the hashes and then deletes the keys.
 *
 *   C6  a delete removes the fields that its client was shown, and all other fields survive
 */

import type { SeededRandom } from './seeded-random.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload, type WorkloadHarness, type WorkloadResult } from './workload-harness.ts';

/** Time allowed for a write to reach all owners. */
const replicationMs = 30;
/** Time allowed for a deleted key to reappear with the fields that the delete had not seen. */
const reconcileMs = 15_000;
/** Duration of the network partition, which must outlast the client on the damaged owner. */
const partitionMs = 20_000;

const keys = ['cart', 'basket', 'bag', 'box'];

export function simulateAmnesia(seed: number): Promise<SimOutcome> {
  return runWorkload(seed, 'amnesia', runScenario, { quorum: '3 1 1' });
}

async function runScenario(
  harness: WorkloadHarness,
  random: SeededRandom,
): Promise<WorkloadResult> {
  const { time } = harness.ring;
  const node = random.below(3);
  const expected = new Map(keys.map((key) => [key, new Set<string>()]));
  const add = async (key: string, field: string): Promise<void> => {
    const [reply] = await time.run(harness.send(node, [['HSET', key, field, 'v']]));
    if (reply === 1) expected.get(key)?.add(field);
  };

  for (const field of ['old', 'recent']) {
    await time.advance(random.below(1500));
    for (const key of keys) await add(key, field);
  }
  await time.advance(replicationMs);
  harness.isolate([node], partitionMs);
  if (random.chance(0.5)) harness.crash(node, 10, 'power');
  else harness.damage(node, 10, random);
  await time.run(harness.untilUp(node));
  await time.advance(random.below(3000));

  let survivors = 0;
  for (const [key, fields] of expected) {
    await add(key, 'new');
    const removal = [['MULTI'], ['HKEYS', key], ['DEL', key], ['EXEC']];
    const execReply = (await time.run(harness.send(node, removal))).at(-1);
    if (!Array.isArray(execReply)) continue;
    for (const field of execReply[0]) fields.delete(field);
    survivors += fields.size;
  }
  return {
    failures: await check(harness, expected),
    counts: new Map([['fields that a delete had not seen', survivors]]),
  };
}

async function check(
  harness: WorkloadHarness,
  expected: ReadonlyMap<string, ReadonlySet<string>>,
): Promise<string[]> {
  const reads = keys.map((key) => ['HKEYS', key]);
  const ask = async (node: number): Promise<string> => {
    const replies = await harness.send(node, reads);
    return JSON.stringify(replies.map((one) => (Array.isArray(one) ? one.toSorted() : one)));
  };
  await harness.healAndConverge(ask);
  await harness.ring.time.advance(reconcileMs);
  const actual = await harness.healAndConverge(ask);
  const wanted = JSON.stringify([...expected.values()].map((fields) => [...fields].sort()));
  return actual === wanted ? [] : [`C6: the hashes contain ${actual}, expected ${wanted}`];
}
