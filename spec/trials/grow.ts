/**
 * Grows a single node with data to five nodes, one at a time, then removes one, all under load.
 * Clients must see no errors, no write may be lost, every increment must count once, and each node
 * must end up with only the records it owns.
 */
import { type RingProcess, readInfoField, until } from '../support/ring-process.ts';
import { SteadyLoad, summarizeErrors, valueForKey } from '../support/steady-load.ts';
import { checkCounters, findLostWrites } from './data-checks.ts';
import { sleep } from './sleep.ts';
import { timeRingChange } from './time-ring-change.ts';
import { runConcurrently, type Trial, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const keysCount = 20_000;
const maxNodes = 5;
const replicas = 3;
const connections = 5;
const everyMs = 20;
const changeTimeoutMs = 300_000;
const droppedTimeoutMs = 60_000;
const settleMs = 3000;
/**
 * Tolerance for the difference between a node's share of the keys and its share of the partitions.
 */
const shareSlack = 0.1;

export const growTrial: Trial = {
  name: 'grow',
  summary: `four nodes join a node with ${keysCount} keys, then one leaves, under light load`,

  async run(report: TrialReport, lab: TrialHarness) {
    const ring = await lab.start({ nodes: 1 });
    const firstNode = ring.node(0);
    const keys = Array.from({ length: keysCount }, (_, index) => `old:${index}`);
    await runConcurrently(keysCount, 50, async (index) => {
      const key = keys[index] ?? '';
      await firstNode.client.set(key, valueForKey(key));
    });
    const commands = ['SET', 'GET', 'INCR'] as const;
    const load = new SteadyLoad(ring.nodes, { connections, everyMs, commands }).start();
    await sleep(settleMs);
    for (let count = 2; count <= maxNodes; count += 1) {
      await timeRingChange(report, load, `node ${count} joins`, async () => {
        await ring.add();
        return ring.waitUntilStable(changeTimeoutMs);
      });
      await sleep(settleMs);
    }
    const leaver = ring.node(2);
    await timeRingChange(report, load, `${leaver.name} leaves`, async () => {
      await ring.leave(leaver, changeTimeoutMs);
      return ring.waitUntilStable();
    });
    await sleep(settleMs);
    await load.stop();
    report.checkNone(
      `no error in ${load.samples.length} operations`,
      summarizeErrors(load.samples),
    );
    report.checkNone('all replies are correct', load.wrongReplies);
    await ring.waitForHintDelivery();
    await checkData(report, ring, [...keys, ...load.acknowledged], load);
  },
};

async function checkData(
  report: TrialReport,
  ring: RingProcess,
  keys: readonly string[],
  load: SteadyLoad,
): Promise<void> {
  report.checkNone(
    `none of ${keys.length} acknowledged writes is lost`,
    await findLostWrites(ring, keys),
  );
  await checkCounters(report, ring, load);
  const total = keys.length + load.counters.length;
  const counts = await Promise.all(ring.nodes.map((node) => node.client.dbsize()));
  report.check(
    counts.every((count) => count === total),
    `DBSIZE is ${total} at every node`,
    counts.join(', '),
  );
  const startMs = performance.now();
  const isDropped = async () =>
    (await readInfoField(ring.nodes, 'records')).reduce((a, b) => a + b) === replicas * total;
  await until('former owners have dropped their records', isDropped, droppedTimeoutMs).catch(
    () => {},
  );
  const records = await readInfoField(ring.nodes, 'records');
  const sum = records.reduce((a, b) => a + b);
  report.check(
    sum === replicas * total,
    `the ring holds ${replicas} replicas of each record`,
    `${records.join(' + ')} = ${sum} of ${replicas * total}, seen after ` +
      `${((performance.now() - startMs) / 1000).toFixed(1)} s`,
  );
  const { members } = await ring.waitUntilStable();
  const owned = members.reduce((all, { partitions }) => all + partitions, 0);
  const uneven = ring.nodes.flatMap(({ name }, at) => {
    const share = (members.find((one) => one.name === name)?.partitions ?? 0) / owned;
    const found = (records[at] ?? 0) / sum;
    return Math.abs(found / share - 1) <= shareSlack ? [] : [`${name} ${found}, not ${share}`];
  });
  report.checkNone('each node stores records in proportion to its partitions', uneven);
}
