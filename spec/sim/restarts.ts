/**
 * Restarts members one at a time, each as soon as the health verdict allows it. Keys are written
 * while the member is away, and their delivery to it is delayed.
 *
 *   RS  when a restart is declared safe, all members are up and every owner has every such key
 */

import { judgeHealth } from '../../lib/cluster/status/health-core.ts';
import type { RingReport } from '../../lib/cluster/status/ring-report.ts';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload, type WorkloadHarness, type WorkloadResult } from './workload-harness.ts';

const repairKinds = [peerKinds.replicate, peerKinds.roots];
const restarts = 2;
const keysPerRestart = 20;

export function simulateRestarts(seed: number): Promise<SimOutcome> {
  return runWorkload(seed, 'restarts', runScenario, { members: 3 + (seed % 3) });
}

export async function reportOf(ring: SimRing, node: number): Promise<RingReport> {
  return JSON.parse(String(await ring.run(node, 'DYN.RING', 'REPORT')));
}

async function runScenario(
  harness: WorkloadHarness,
  random: SeededRandom,
): Promise<WorkloadResult> {
  const { ring } = harness;
  const failures: string[] = [];
  for (let round = 0; round < restarts && failures.length === 0; round += 1) {
    const restarted = random.pick(ring.present);
    const observer = random.pick(ring.present.filter((node) => node !== restarted));
    await ring.time.run(ring.stop(restarted));
    const keys: string[] = [];
    for (let at = 0; at < keysPerRestart; at += 1) {
      const key = `key:${round}:${at}`;
      if ((await ring.run(observer, 'SET', key, 'v')) === '+OK') keys.push(key);
    }
    await ring.time.advance(100);
    for (const kind of repairKinds) ring.droppedKinds.add(kind);
    ring.time.timers().after(random.between(0, 6000), () => ring.droppedKinds.clear());
    ring.time.timers().after(random.between(0, 2000), () => void ring.start(restarted));
    const isSafe = async () =>
      judgeHealth(await reportOf(ring, observer)).restartBlockers.length === 0;
    await ring.until(isSafe, 60_000, 'a restart is safe');
    failures.push(...(await findViolations(ring, keys)));
  }
  return { failures, counts: new Map() };
}

async function findViolations(ring: SimRing, keys: readonly string[]): Promise<string[]> {
  if (!ring.allUp) return ['RS: a restart was declared safe while a member was down'];
  for (const node of ring.present) {
    for (const key of keys) {
      const replica = (await ring.run(node, 'DYN.GET', key, 'LOCAL')) as [string, string[]] | null;
      if (replica?.[1].length === 0)
        return [`RS: a restart was declared safe, but n${node + 1} lacks ${key}`];
    }
  }
  return [];
}
