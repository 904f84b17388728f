/** Invariant R7 while the clocks of whole regions step back and forward, and their links are cut. */

import { randomStream } from './seeded-random.ts';
import { regionNames, SimRegions } from './sim-regions.ts';

const actions = 80;
const offsetsMs = [0, 0, -1500, -30_000, -3_600_000, 1500, 30_000, 3_600_000];
/** A reply takes a moment to reach its client. */
const errorMs = 5;

/** Returns the violations. */
export async function simulateClockSteps(seed: number): Promise<readonly string[]> {
  const random = randomStream(seed, 'clock steps');
  const sizes = Array.from({ length: 2 + (seed % 2) }, () => random.pick([2, 3]));
  const directives = { 'region-backlog-bytes': random.pick(['256mb', '4kb']) };
  const regions = await SimRegions.start(seed, { sizes, directives });
  const { time } = regions;
  const writes: { readonly region: number; readonly key: string; readonly atMs: number }[] = [];
  const heals: (() => void)[] = [];
  const failures: string[] = [];

  const check = async (region: number): Promise<void> => {
    const { nowMs } = time;
    const node = random.pick(regions.at(region).present);
    for (const { name, lagMs } of regions.report(region, node)?.others ?? []) {
      const due = writes.filter(
        (write) => regionNames[write.region] === name && write.atMs < nowMs - lagMs - errorMs,
      );
      for (const { key, atMs } of due.slice(-3))
        if ((await regions.run(region, 'EXISTS', key)) === 0)
          failures.push(
            `R7: ${key} is missing after ${nowMs - atMs} ms, with a lag of ${lagMs} ms`,
          );
    }
  };

  for (let at = 0; at < actions; at += 1) {
    const [region = 0, other = 0] = random.shuffled([...sizes.keys()]);
    const action = random.pick(['step', 'cut', 'heal', 'heal', 'write', 'write', 'write']);
    if (action === 'step') {
      const offsetMs = random.pick(offsetsMs);
      for (const machine of regions.at(region).machines) machine.offsetMs = offsetMs;
    } else if (action === 'cut') heals.push(regions.cut(region, other));
    else if (action === 'heal') heals.shift()?.();
    else if ((await regions.run(region, 'SET', `key${at}`, 'x'.repeat(5000))) === '+OK')
      writes.push({ region, key: `key${at}`, atMs: time.nowMs });
    await time.advance(random.between(10, 1200));
    for (const one of sizes.keys()) await check(one);
  }

  for (const heal of heals) heal();
  for (const ring of regions.rings) for (const machine of ring.machines) machine.offsetMs = 0;
  await time.advance(5000);
  await regions.sync();
  const keys = writes.map(({ key }) => key);
  for (const region of sizes.keys())
    if ((await regions.run(region, 'EXISTS', ...keys)) !== keys.length)
      failures.push(`R1: region ${regionNames[region]} lacks an acknowledged write`);
  return failures;
}
