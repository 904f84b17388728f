/**
 * Raises `databases` on one member while another one may be down or cut off, then writes to an
 * added database and runs FLUSHALL on a member that still has the old configuration.
 *
 *   DB  all members end up with the raised count, the writes after the flush, and none before it
 */
import { type Errands, type Findings, nodes, runErrands } from './errands.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { Word } from './sim-connection.ts';
import type { Outcome } from './simulate.ts';

export function simulateDatabases(seed: number): Promise<Outcome> {
  return runErrands(seed, 'databases', play);
}

async function play(errands: Errands, random: SeededRandom): Promise<Findings> {
  const { ring } = errands;
  const raiser = random.below(nodes);
  const [flusher, absent] = [(raiser + 1) % nodes, (raiser + 2) % nodes];
  const count = random.between(18, 255);
  const db = random.between(16, count - 1);
  const acknowledged = (node: number, ...requests: readonly Word[][]): Promise<void> => {
    const attempt = async (): Promise<boolean> =>
      (await ring.time.run(errands.ask(node, requests))).every((reply) => reply === '+OK');
    return ring.until(attempt, 30_000, `${requests.join(' ')} is acknowledged`);
  };
  const disturb = (): void => {
    if (random.chance(0.5)) errands.cutOff([absent], random.between(50, 4000));
    else errands.crash(absent, random.between(50, 4000));
  };

  const missesRaise = random.chance(0.5);
  await ring.time.advance(1000);
  await ring.time.run(ring.stop(raiser));
  if (missesRaise) disturb();
  ring.reconfigured.set(`n${raiser + 1}`, { databases: `${count}` });
  await ring.time.run(ring.start(raiser));
  await acknowledged(raiser, ['SELECT', db], ['SET', 'flushed', 'v']);
  if (!missesRaise) disturb();
  await acknowledged(flusher, ['FLUSHALL']);
  await acknowledged(raiser, ['SELECT', db], ['SET', 'kept', 'v']);

  const reads = [
    ['CONFIG', 'GET', 'databases'],
    ['SELECT', db],
    ['MGET', 'flushed', 'kept'],
  ];
  const actual = await errands.settled(async (node) =>
    JSON.stringify(await errands.ask(node, reads)),
  );
  const expected = JSON.stringify([{ databases: `${count}` }, '+OK', [null, 'v']]);
  return {
    failures: actual === expected ? [] : [`DB: members reply ${actual}, expected ${expected}`],
    counts: new Map(),
  };
}
