/**
 * Directed scenarios in which a key must not get a second coordinator. Random schedules rarely show
 * the overlap, because the quorum read of the second node usually finds the first node's write.
 */

import type { SimRing } from './sim-ring.ts';
import type { SimOutcome } from './simulate.ts';
import { runWorkload } from './workload-harness.ts';

/** Long enough for a silent member to be suspected, but not to be marked down. */
const suspectMs = 400;

/** Even seeds pause the key's coordinator, and odd seeds restart it. */
export function simulateHandovers(seed: number): Promise<SimOutcome> {
  const scenario = seed % 2 === 0 ? pauseCoordinator : restartCoordinator;
  return runWorkload(
    seed,
    'handovers',
    async ({ ring }) => {
      await ring.time.advance(1000);
      return { failures: await scenario(ring, await findKey(ring)), counts: new Map() };
    },
    { members: 3, delayMs: 0.3 },
  );
}

async function pauseCoordinator(ring: SimRing, key: string): Promise<string[]> {
  // A fenced write would fail over at once.
  const session = ring.session(1);
  await ring.time.run(ring.begin(1, session, 'DYN.QUORUM', 'W', 1));
  ring.pause(0);
  await ring.time.advance(suspectMs);
  const write = ring.begin(1, session, 'INCR', key);
  await ring.time.advance(100);
  const hasWaited = write.pending;
  ring.resume(0);
  await ring.time.run(write);
  return hasWaited
    ? []
    : ['H1: another owner executed a write while its coordinator was only suspect'];
}

async function restartCoordinator(ring: SimRing, key: string): Promise<string[]> {
  await ring.time.run(ring.stop(0));
  await ring.time.advance(2000);
  // The interim coordinator cannot finish its write until this link returns.
  ring.cut(1, 2);
  ring.time.timers().after(suspectMs, () => ring.heal(1, 2));
  const write = ring.begin(1, ring.session(1), 'SET', key, 'value');
  await ring.time.run(ring.start(0));
  const overlaps = write.pending;
  await ring.time.run(write);
  return overlaps
    ? ['H2: a node began to coordinate while its predecessor had a write in flight']
    : [];
}

/** Returns a key whose owners are the three nodes in order. */
async function findKey(ring: SimRing): Promise<string> {
  for (let at = 0; at < 1000; at += 1) {
    if (`${await ring.run(0, 'DYN.RING', 'OWNERS', `k${at}`)}` === 'n1,n2,n3') return `k${at}`;
  }
  throw new Error('no key has such owners');
}
