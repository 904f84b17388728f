/** Checks that a workload's acknowledged writes can be read back and that their replicas agree. */
import { type RingProcess, until } from '../support/ring-process.ts';
import { contentOf, type SteadyLoad } from '../support/steady-load.ts';
import { type Report, times } from './trial.ts';

const keysAtOnce = 200;
const comparedAtOnce = 50;

/**
 * Reads the keys through the nodes round-robin and describes each missing or wrong value. A failed
 * read is retried rather than counted as a loss.
 */
export async function lostOf(ring: RingProcess, keys: readonly string[]): Promise<string[]> {
  const lost: string[] = [];
  for (let at = 0; at < keys.length; at += keysAtOnce) {
    const some = keys.slice(at, at + keysAtOnce);
    const { client } = ring.node((at / keysAtOnce) % ring.nodes.length);
    let found: (string | null)[] = [];
    await until('the reads succeed', async () => {
      found = await client.mget(some);
      return true;
    });
    for (const [index, key] of some.entries()) {
      if (found[index] !== contentOf(key)) lost.push(`${key} is ${found[index]}`);
    }
  }
  return lost;
}

/** Returns the keys whose owners hold different versions. */
async function unequalOf(ring: RingProcess, keys: readonly string[]): Promise<string[]> {
  const found: string[] = [];
  await times(keys.length, comparedAtOnce, async (index) => {
    const key = keys[index] ?? '';
    const { client } = ring.node(index % ring.nodes.length);
    const text = JSON.stringify(await client.call('DYN.EXPLAIN', key));
    const versions = [...text.matchAll(/"version",("?[0-9a-f]*"?|null)/g)].map((one) => one[1]);
    if (new Set(versions).size !== 1) found.push(key);
  });
  return found;
}

/** Polls until all replicas agree or the timeout expires. Returns the keys that still differ. */
export async function lastingUnequalOf(
  ring: RingProcess,
  keys: readonly string[],
  timeoutMs: number,
): Promise<readonly string[]> {
  let unequal = keys;
  const isEqual = async (): Promise<boolean> => {
    unequal = await unequalOf(ring, unequal);
    return unequal.length === 0;
  };
  await until('the replicas converge', isEqual, timeoutMs).catch(() => {});
  return unequal;
}

export async function checkCounters(
  report: Report,
  ring: RingProcess,
  { counters }: SteadyLoad,
): Promise<void> {
  const odd: string[] = [];
  for (const { key, least, most } of counters) {
    const found = Number(await ring.node(0).client.get(key));
    if (found < least || found > most) odd.push(`${key} is ${found}, expected ${least}..${most}`);
  }
  report.none('each counter includes every acknowledged increment', odd);
}
