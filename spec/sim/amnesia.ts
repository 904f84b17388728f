/**
 * Workload in which an owner loses data, through a power failure or lost rows, after hash fields
 * have reached the other owners. It restarts partitioned from them, and its client adds fields to
 * the hashes and then deletes the keys.
 *
 *   C6  a delete removes the fields that its client was shown, and all other fields survive
 */
import { type Errands, type Findings, runErrands } from './errands.ts';
import type { SeededRandom } from './seeded-random.ts';
import type { Outcome } from './simulate.ts';

/** Time allowed for a write to reach all owners. */
const spreadMs = 30;
/** Time allowed for a deleted key to reappear with the fields that the delete had not seen. */
const tidyMs = 15_000;
/** Duration of the network partition, which must outlast the client on the damaged owner. */
const cutMs = 20_000;

const keys = ['cart', 'basket', 'bag', 'box'];

export function simulateAmnesia(seed: number): Promise<Outcome> {
  return runErrands(seed, 'amnesia', play, { quorum: '3 1 1' });
}

async function play(errands: Errands, random: SeededRandom): Promise<Findings> {
  const { time } = errands.ring;
  const node = random.below(3);
  const expected = new Map(keys.map((key) => [key, new Set<string>()]));
  const add = async (key: string, field: string): Promise<void> => {
    const [reply] = await time.run(errands.ask(node, [['HSET', key, field, 'v']]));
    if (reply === 1) expected.get(key)?.add(field);
  };

  for (const field of ['old', 'recent']) {
    await time.advance(random.below(1500));
    for (const key of keys) await add(key, field);
  }
  await time.advance(spreadMs);
  errands.cutOff([node], cutMs);
  if (random.chance(0.5)) errands.crash(node, 10, 'power');
  else errands.damage(node, 10, random);
  await time.run(errands.untilUp(node));
  await time.advance(random.below(3000));

  let spared = 0;
  for (const [key, fields] of expected) {
    await add(key, 'new');
    const removal = [['MULTI'], ['HKEYS', key], ['DEL', key], ['EXEC']];
    const answer = (await time.run(errands.ask(node, removal))).at(-1);
    if (!Array.isArray(answer)) continue;
    for (const field of answer[0]) fields.delete(field);
    spared += fields.size;
  }
  return {
    failures: await judge(errands, expected),
    counts: new Map([['fields that a delete had not seen', spared]]),
  };
}

async function judge(
  errands: Errands,
  expected: ReadonlyMap<string, ReadonlySet<string>>,
): Promise<string[]> {
  const looks = keys.map((key) => ['HKEYS', key]);
  const ask = async (node: number): Promise<string> => {
    const replies = await errands.ask(node, looks);
    return JSON.stringify(replies.map((one) => (Array.isArray(one) ? one.toSorted() : one)));
  };
  await errands.settled(ask);
  await errands.ring.time.advance(tidyMs);
  const shown = await errands.settled(ask);
  const wanted = JSON.stringify([...expected.values()].map((fields) => [...fields].sort()));
  return shown === wanted ? [] : [`C6: the hashes contain ${shown}, expected ${wanted}`];
}
