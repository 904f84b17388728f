/** Checks that a workload's acknowledged writes can be read back and that their replicas agree. */
import { type RingProcess, until } from '../support/ring-process.ts';
import { type SteadyLoad, valueForKey } from '../support/steady-load.ts';
import { runConcurrently, type TrialReport } from './trial.ts';

const batchSize = 200;
const compareConcurrency = 50;

/**
 * Reads the keys through the nodes round-robin and describes each missing or wrong value. A failed
 * read is retried rather than counted as a loss.
 */
export async function findLostWrites(
  ring: RingProcess,
  keys: readonly string[],
): Promise<string[]> {
  const lost: string[] = [];
  for (let at = 0; at < keys.length; at += batchSize) {
    const batch = keys.slice(at, at + batchSize);
    const { client } = ring.node((at / batchSize) % ring.nodes.length);
    let found: (string | null)[] = [];
    await until('the reads succeed', async () => {
      found = await client.mget(batch);
      return true;
    });
    for (const [index, key] of batch.entries()) {
      if (found[index] !== valueForKey(key)) lost.push(`${key} is ${found[index]}`);
    }
  }
  return lost;
}

/** Returns the keys whose owners hold different versions. */
async function findDivergentKeys(ring: RingProcess, keys: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  await runConcurrently(keys.length, compareConcurrency, async (index) => {
    const key = keys[index] ?? '';
    const { client } = ring.node(index % ring.nodes.length);
    const text = JSON.stringify(await client.call('DYN.EXPLAIN', key));
    const versions = [...text.matchAll(/"version",("?[0-9a-f]*"?|null)/g)].map((one) => one[1]);
    if (new Set(versions).size !== 1) found.push(key);
  });
  return found;
}

/** Polls until all replicas agree or the timeout expires. Returns the keys that still differ. */
export async function waitForConvergence(
  ring: RingProcess,
  keys: readonly string[],
  timeoutMs: number,
): Promise<readonly string[]> {
  let unequal = keys;
  const isEqual = async (): Promise<boolean> => {
    unequal = await findDivergentKeys(ring, unequal);
    return unequal.length === 0;
  };
  await until('the replicas converge', isEqual, timeoutMs).catch(() => {});
  return unequal;
}

export async function checkCounters(
  report: TrialReport,
  ring: RingProcess,
  { counters }: SteadyLoad,
): Promise<void> {
  const violations: string[] = [];
  for (const { key, least, most } of counters) {
    const found = Number(await ring.node(0).client.get(key));
    if (found < least || found > most)
      violations.push(`${key} is ${found}, expected ${least}..${most}`);
  }
  report.checkNone('each counter includes every acknowledged increment', violations);
}
