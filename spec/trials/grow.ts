/**
 * Grows a single node with data to five nodes, one at a time, then removes one, all under load.
 * Clients must see no errors, no write may be lost, every increment must count once, and each node
 * must end up with only the records it owns.
 */
import { infoOf, type RingProcess, until } from '../support/ring-process.ts';
import { contentOf, errorsOf, SteadyLoad } from '../support/steady-load.ts';
import type { Lab } from './lab.ts';
import { checkCounters, lostOf } from './lost.ts';
import { timed } from './timed.ts';
import { type Report, sleep, type Trial, times } from './trial.ts';

const keysCount = 20_000;
const nodesMost = 5;
const replicas = 3;
const connections = 5;
const everyMs = 20;
const changeTimeoutMs = 300_000;
const droppedTimeoutMs = 60_000;
const calmMs = 3000;
/**
 * Tolerance for the difference between a node's share of the keys and its share of the partitions.
 */
const shareSlack = 0.1;

export const grow: Trial = {
  name: 'grow',
  summary: `four nodes join a node with ${keysCount} keys, then one leaves, under light load`,

  async run(report: Report, lab: Lab) {
    const ring = await lab.start({ nodes: 1 });
    const founder = ring.node(0);
    const keys = Array.from({ length: keysCount }, (_, index) => `old:${index}`);
    await times(keysCount, 50, async (index) => {
      const key = keys[index] ?? '';
      await founder.client.set(key, contentOf(key));
    });
    const commands = ['SET', 'GET', 'INCR'] as const;
    const load = new SteadyLoad(ring.nodes, { connections, everyMs, commands }).start();
    await sleep(calmMs);
    for (let count = 2; count <= nodesMost; count += 1) {
      await timed(report, load, `node ${count} joins`, async () => {
        await ring.add();
        return ring.settled(changeTimeoutMs);
      });
      await sleep(calmMs);
    }
    const leaver = ring.node(2);
    await timed(report, load, `${leaver.name} leaves`, async () => {
      await ring.leave(leaver, changeTimeoutMs);
      return ring.settled();
    });
    await sleep(calmMs);
    await load.stop();
    report.none(`no error in ${load.samples.length} operations`, errorsOf(load.samples));
    report.none('all replies are correct', load.wrong);
    await ring.hintsDelivered();
    await checkData(report, ring, [...keys, ...load.acknowledged], load);
  },
};

async function checkData(
  report: Report,
  ring: RingProcess,
  keys: readonly string[],
  load: SteadyLoad,
): Promise<void> {
  report.none(`none of ${keys.length} acknowledged writes is lost`, await lostOf(ring, keys));
  await checkCounters(report, ring, load);
  const total = keys.length + load.counters.length;
  const counts = await Promise.all(ring.nodes.map((node) => node.client.dbsize()));
  report.check(
    counts.every((count) => count === total),
    `DBSIZE is ${total} at every node`,
    counts.join(', '),
  );
  const beganMs = performance.now();
  const isDropped = async () =>
    (await infoOf(ring.nodes, 'records')).reduce((a, b) => a + b) === replicas * total;
  await until('former owners have dropped their records', isDropped, droppedTimeoutMs).catch(
    () => {},
  );
  const records = await infoOf(ring.nodes, 'records');
  const sum = records.reduce((a, b) => a + b);
  report.check(
    sum === replicas * total,
    `the ring holds ${replicas} replicas of each record`,
    `${records.join(' + ')} = ${sum} of ${replicas * total}, seen after ` +
      `${((performance.now() - beganMs) / 1000).toFixed(1)} s`,
  );
  const { members } = await ring.settled();
  const owned = members.reduce((all, { partitions }) => all + partitions, 0);
  const uneven = ring.nodes.flatMap(({ name }, at) => {
    const share = (members.find((one) => one.name === name)?.partitions ?? 0) / owned;
    const found = (records[at] ?? 0) / sum;
    return Math.abs(found / share - 1) <= shareSlack ? [] : [`${name} ${found}, not ${share}`];
  });
  report.none('each node stores records in proportion to its partitions', uneven);
}
