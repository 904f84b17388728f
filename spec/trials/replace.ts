/**
 * Tests permanent node failures under load. One dead node is replaced, another is removed, and a
 * joining node is killed three times during its bootstrap. No write may be lost, and reads and
 * writes must continue.
 */
import { type RingNode, type RingProcess, until } from '../support/ring-process.ts';
import { SteadyLoad, summarizeErrors, valueForKey } from '../support/steady-load.ts';
import { checkCounters, findLostWrites } from './data-checks.ts';
import { sleep } from './sleep.ts';
import { timeRingChange } from './time-ring-change.ts';
import { runConcurrently, type Trial, type TrialReport } from './trial.ts';
import type { TrialHarness } from './trial-harness.ts';

const keysCount = 20_000;
const nodesCount = 4;
const connections = 5;
const everyMs = 20;
const kills = 3;
/** The only permitted error: the coordinator died while an increment was in flight. */
const uncertain = 'INCR UNCERTAIN';
const changeTimeoutMs = 300_000;
const settleMs = 3000;

export const replaceTrial: Trial = {
  name: 'replace',
  summary: 'replaces one of four nodes, removes another, and kills a joining node three times',

  async run(report: TrialReport, lab: TrialHarness) {
    const dead = `n${nodesCount}`;
    const nodeDirectives = (index: number) =>
      index === nodesCount ? ['--replace-node', dead] : [];
    const ring = await lab.start({ nodes: nodesCount, nodeDirectives });
    const keys = Array.from({ length: keysCount }, (_, index) => `old:${index}`);
    await runConcurrently(keysCount, 50, async (index) => {
      const key = keys[index] ?? '';
      await ring.node(0).client.set(key, valueForKey(key));
    });
    const commands = ['SET', 'GET', 'INCR'] as const;
    const survivors = ring.nodes.slice(0, 2);
    const load = new SteadyLoad(survivors, { connections, everyMs, commands }).start();
    await sleep(settleMs);

    const replaced = ring.node(nodesCount - 1);
    await replaced.kill();
    await timeRingChange(report, load, `${replaced.name} is replaced`, async () => {
      await ring.add();
      await ring.waitForRemoval(replaced, changeTimeoutMs);
      await ring.drop(replaced);
      return ring.waitUntilStable(changeTimeoutMs);
    });
    await sleep(settleMs);

    const removed = ring.node(2);
    await removed.kill();
    await timeRingChange(report, load, `${removed.name} is removed`, async () => {
      await until('DYN.RING REMOVE succeeds', async () => {
        await ring.node(0).client.call('DYN.RING', 'REMOVE', removed.name);
        return true;
      });
      await ring.waitForRemoval(removed, changeTimeoutMs);
      await ring.drop(removed);
      return ring.waitUntilStable(changeTimeoutMs);
    });
    await sleep(settleMs);

    const joining = await ring.add();
    await timeRingChange(report, load, `${joining.name} joins, killed ${kills} times`, async () => {
      for (let count = 1; count <= kills; count += 1) {
        const least = (keysCount * count) / (kills + 2);
        const hasSome = async () => Number(await joining.info('records')) >= least;
        await until('the joining node has received enough records', hasSome, changeTimeoutMs);
        const records = await joining.info('records');
        await joining.kill();
        const pending = await pendingOf(ring, joining);
        report.check(
          pending > 0,
          'the node is killed during its bootstrap',
          `${records} records received`,
        );
        await ring.restart(ring.nodes.indexOf(joining));
      }
      return ring.waitUntilStable(changeTimeoutMs);
    });
    await sleep(settleMs);

    await load.stop();
    const { samples } = load;
    const certain = samples.filter(({ command, error }) => `${command} ${error}` !== uncertain);
    report.checkNone(
      `no error other than ${uncertain} in ${samples.length} operations`,
      summarizeErrors(certain),
    );
    report.checkNone('all replies are correct', load.wrongReplies);
    await ring.waitForHintDelivery();
    const all = [...keys, ...load.acknowledged];
    report.checkNone(
      `none of ${all.length} acknowledged writes is lost`,
      await findLostWrites(ring, all),
    );
    await checkCounters(report, ring, load);
  },
};

async function pendingOf(ring: RingProcess, { name }: RingNode): Promise<number> {
  const members = await ring.node(0).members();
  return members.find((member) => member.name === name)?.pending ?? 0;
}
