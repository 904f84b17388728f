/**
 * Follows a source that keeps writing while links break and members fail, and then cuts over,
 * sometimes without the importing node.
 *
 *   I1  no member accepts a client's write during the import
 *   I2  afterwards the ring holds exactly the source's data, and the writes made since the cutover
 */

import type { SeededRandom } from './seeded-random.ts';
import { SimRedis, sourceKeys } from './sim-redis.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload, type WorkloadHarness, type WorkloadResult } from './workload-harness.ts';

export function simulateImports(seed: number): Promise<SimOutcome> {
  const source = new SimRedis();
  return runWorkload(seed, 'imports', (harness, random) => runScenario(harness, random, source), {
    members: seed % 3 === 0 ? 6 : 3,
    source,
  });
}

async function runScenario(
  harness: WorkloadHarness,
  random: SeededRandom,
  source: SimRedis,
): Promise<WorkloadResult> {
  const { ring } = harness;
  const failures: string[] = [];
  const send = async (node: number, ...words: string[]): Promise<string> =>
    JSON.stringify(await ring.time.run(harness.send(node, [words])));
  const untilOk = (node: number, ...words: string[]): Promise<void> =>
    ring.until(async () => (await send(node, ...words)).includes('+OK'), 60_000, words.join(' '));
  const startWriter = () =>
    ring.time.timers().every(40, () => source.write(random, ring.time.wallMs));

  let writer = startWriter();
  await ring.time.advance(1000);
  await untilOk(0, 'REPLICAOF', 'source', '6379');
  for (let faults = random.between(1, 4); faults > 0; faults -= 1) {
    await ring.time.advance(random.chance(0.3) ? random.below(60) : random.below(2500));
    await injectFault(harness, random, source);
    if ((await send(random.pick(ring.present), 'SET', 'early', 'v')).includes('+OK'))
      failures.push('I1: a write was accepted during the import');
  }
  writer.cancel();
  for (const key of sourceKeys) source.persist(key);
  await harness.endFaults();
  const hasCaughtUp = async (): Promise<boolean> =>
    (await send(0, 'ROLE')).includes(`"connected",${source.offset}]`);
  await ring.until(hasCaughtUp, 200_000, 'the import has caught up');

  const expected = JSON.stringify([
    ...sourceKeys.map((key) => source.lists.get(key)?.items ?? []),
    'v',
  ]);
  const cutover = random.pick(['crash', 'pause', 'isolate', 'healthy'] as const);
  if (cutover === 'isolate') harness.isolate([0], 8000);
  else if (cutover !== 'healthy') harness[cutover](0, 8000);
  await untilOk(1, 'DYN.REPLICAOF', 'NO', 'ONE', ...(cutover === 'healthy' ? [] : ['FORCE']));
  await untilOk(2, 'SET', 'late', 'v');
  writer = startWriter();
  await ring.time.advance(10_000);
  writer.cancel();
  const reads = [...sourceKeys.map((key) => ['LRANGE', key, 0, -1]), ['GET', 'late']];
  const actual = await harness.healAndConverge(async (node) =>
    JSON.stringify(await harness.send(node, reads)),
  );
  if (actual !== expected) failures.push(`I2: the ring holds ${actual}, expected ${expected}`);
  const counts = new Map([
    ['full syncs', source.fullSyncs],
    ['partial syncs', source.partialSyncs],
  ]);
  return { failures, counts };
}

async function injectFault(
  harness: WorkloadHarness,
  random: SeededRandom,
  source: SimRedis,
): Promise<void> {
  const { ring } = harness;
  const node = random.chance(0.5) ? 0 : random.pick(ring.present);
  const forMs = random.between(50, 3000);
  const kind = random.pick([
    'link',
    'link',
    'restart',
    'crash',
    'pause',
    'isolate',
    'join',
  ] as const);
  if (kind === 'link') source.isReachable = false;
  else if (kind === 'isolate') harness.isolate([node], forMs);
  else if (kind === 'join') harness.join(forMs);
  else if (ring.at(node).isUp) harness[kind](node, forMs);
  await ring.time.advance(forMs + 1);
  if (random.chance(0.3)) source.dropBacklog();
  source.isReachable = true;
  await ring.time.run(Promise.all(ring.present.map((member) => harness.untilUp(member))));
  if (kind !== 'restart' || random.chance(0.5)) return;
  // The resume point of the restart is outdated by the time of this crash.
  await ring.time.advance(2000);
  harness.crash(node, forMs);
  await ring.time.advance(forMs + 1);
  await ring.time.run(harness.untilUp(node));
}
