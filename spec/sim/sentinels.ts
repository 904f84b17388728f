/**
 * Subjects one member at a time to a fault, and watches the master that each member names
 * (rule: sentinel master).
 *
 *   SM1  the members that reach a quorum agree on a master among themselves
 *   SM2  a master that can serve is never replaced, not even when another member returns
 *   SM3  once a member has withdrawn for a shutdown, all members name another
 *   SM4  a member that is cut off names no master
 */

import type { SeededRandom } from './seeded-random.ts';
import type { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload, type WorkloadHarness, type WorkloadResult } from './workload-harness.ts';

const faults = ['crash', 'stop', 'pause', 'isolate', 'cut one link'] as const;
type Fault = (typeof faults)[number];
const rounds = 6;
const settleMs = 4000;

export function simulateSentinels(seed: number): Promise<SimOutcome> {
  const options = { members: 3 + (seed % 2), directives: { 'sentinel-port': '26379' } };
  return runWorkload(seed, 'sentinels', runScenario, options);
}

/** Returns the master as `host@epoch`, or `none`. */
function masterAt(ring: SimRing, node: number): string {
  const view = ring.at(node).running.election?.view;
  return view?.master?.isAvailable ? `${view.master.host}@${view.epoch}` : 'none';
}

async function runScenario(
  { ring }: WorkloadHarness,
  random: SeededRandom,
): Promise<WorkloadResult> {
  const failures: string[] = [];
  const isAt = (master: string, node: number): boolean =>
    master.startsWith(`${ring.at(node).host}@`);
  const agreed = (nodes: readonly number[], rule = 'SM1'): string => {
    const [master = '', ...rest] = new Set(nodes.map((node) => masterAt(ring, node)));
    if (rest.length > 0 || !nodes.some((node) => isAt(master, node))) {
      failures.push(`${rule}: members ${nodes} name ${[master, ...rest]}`);
    }
    return master;
  };
  await ring.time.advance(settleMs);
  for (let round = 0; round < rounds; round += 1) {
    const before = agreed(ring.present);
    const victim = random.below(ring.present.length);
    const others = ring.present.filter((node) => node !== victim);
    const fault = faults[random.below(faults.length)] ?? 'crash';
    if (fault === 'stop') {
      await ring.time.run(Promise.resolve(ring.at(victim).running.election?.stop()));
      agreed(others, 'SM3');
    }
    const recover = await inject(ring, fault, victim, others);
    await ring.time.advance(settleMs);
    const survivors = fault === 'cut one link' ? ring.present : others;
    const during = agreed(survivors);
    if (fault === 'isolate' && masterAt(ring, victim) !== 'none') {
      failures.push(`SM4: an isolated member names ${masterAt(ring, victim)}`);
    }
    await recover();
    await ring.startAll();
    await ring.time.advance(settleMs);
    const after = agreed(ring.present);
    if (after !== (survivors.some((node) => isAt(before, node)) ? before : during)) {
      failures.push(
        `SM2: ${fault} at member ${victim} led from ${before} to ${during} and ${after}`,
      );
    }
  }
  return { failures, counts: new Map() };
}

/** Returns a function that ends the fault. */
async function inject(
  ring: SimRing,
  fault: Fault,
  victim: number,
  others: readonly number[],
): Promise<() => unknown> {
  if (fault === 'pause') {
    ring.pause(victim);
    return () => ring.resume(victim);
  }
  if (fault === 'crash' || fault === 'stop') {
    if (fault === 'crash') ring.crash(victim, 'process');
    else await ring.time.run(ring.stop(victim));
    return () => ring.time.run(ring.start(victim));
  }
  const setLinks = (action: 'cut' | 'heal'): void => {
    for (const other of fault === 'isolate' ? others : others.slice(0, 1)) {
      ring[action](victim, other);
      ring[action](other, victim);
    }
  };
  setLinks('cut');
  return () => setLinks('heal');
}
