/**
 * Raises `databases` on one member while another one may be down or cut off, then writes to an
 * added database and runs FLUSHALL on a member that still has the old configuration.
 *
 *   DB  all members end up with the raised count, the writes after the flush, and none before it
 */

import type { SeededRandom } from './seeded-random.ts';
import type { CommandArg } from './sim-connection.ts';
import type { SimOutcome } from './simulate.ts';
import {
  nodes,
  runWorkload,
  type WorkloadHarness,
  type WorkloadResult,
} from './workload-harness.ts';

export function simulateDatabases(seed: number): Promise<SimOutcome> {
  return runWorkload(seed, 'databases', runScenario);
}

async function runScenario(
  harness: WorkloadHarness,
  random: SeededRandom,
): Promise<WorkloadResult> {
  const { ring } = harness;
  const raiser = random.below(nodes);
  const [flusher, absent] = [(raiser + 1) % nodes, (raiser + 2) % nodes];
  const count = random.between(18, 255);
  const db = random.between(16, count - 1);
  const acknowledged = (node: number, ...requests: readonly CommandArg[][]): Promise<void> => {
    const attempt = async (): Promise<boolean> =>
      (await ring.time.run(harness.send(node, requests))).every((reply) => reply === '+OK');
    return ring.until(attempt, 30_000, `${requests.join(' ')} is acknowledged`);
  };
  const injectFault = (): void => {
    if (random.chance(0.5)) harness.isolate([absent], random.between(50, 4000));
    else harness.crash(absent, random.between(50, 4000));
  };

  const missesRaise = random.chance(0.5);
  await ring.time.advance(1000);
  await ring.time.run(ring.stop(raiser));
  if (missesRaise) injectFault();
  ring.reconfigured.set(`n${raiser + 1}`, { databases: `${count}` });
  await ring.time.run(ring.start(raiser));
  await acknowledged(raiser, ['SELECT', db], ['SET', 'flushed', 'v']);
  if (!missesRaise) injectFault();
  await acknowledged(flusher, ['FLUSHALL']);
  await acknowledged(raiser, ['SELECT', db], ['SET', 'kept', 'v']);

  const reads = [
    ['CONFIG', 'GET', 'databases'],
    ['SELECT', db],
    ['MGET', 'flushed', 'kept'],
  ];
  const actual = await harness.healAndConverge(async (node) =>
    JSON.stringify(await harness.send(node, reads)),
  );
  const expected = JSON.stringify([{ databases: `${count}` }, '+OK', [null, 'v']]);
  return {
    failures: actual === expected ? [] : [`DB: members reply ${actual}, expected ${expected}`],
    counts: new Map(),
  };
}
