/** Real processes with the default quorums execute each request once while a coordinator fails. */

import { expect } from 'chai';
import { until } from '../support/ring-process.ts';
import { TrialHarness } from '../trials/trial-harness.ts';

const keys = 12;

describe('failover', () => {
  const harness = new TrialHarness(['links']);
  before(() =>
    harness.start({
      nodes: 3,
      directives: ['--request-timeout-ms', '20000'],
    }),
  );
  after(() => harness.close());

  const cut = (others: number[]) => (isCut: boolean) =>
    harness.links.setBetween([0], others, { isCut });
  const faults = {
    'one link is broken': cut([1]),
    'a node is cut off': cut([1, 2]),
    'a node is paused': (isOn: boolean) => harness.ring.node(0).kill(isOn ? 'SIGSTOP' : 'SIGCONT'),
    'a node is killed': (isOn: boolean) =>
      isOn ? harness.ring.node(0).kill() : harness.ring.restart(0),
  };

  for (const [name, setFault] of Object.entries(faults)) {
    it(`grants each number, lock and element once while ${name}`, async () => {
      const { ring } = harness;
      const clients = ring.nodes
        .slice(name === 'one link is broken' ? 0 : 1)
        .map((node) => node.connect());
      const useKey = async (key: string, round: number) => {
        const numbers = await Promise.all(clients.map((client) => client.incr(key)));
        expect(numbers).to.have.members(clients.map((_, at) => round * clients.length + at + 1));
        const locks = await Promise.all(
          clients.map((client) => client.setnx(`${key}:${round}`, 1)),
        );
        expect(locks.filter(Boolean)).to.have.length(1);
        await Promise.all(
          clients.map((client, at) => client.rpush(`${key}:list`, `${numbers[at]}`)),
        );
        expect(
          await Promise.all(clients.map((client) => client.lpop(`${key}:list`))),
        ).to.have.members(numbers.map(String));
      };
      let [rounds, isRunning] = [0, true];
      const load = async () => {
        for (; isRunning && rounds < 100_000; rounds += 1)
          await Promise.all(
            Array.from({ length: keys }, (_, key) => useKey(`${name}:${key}`, rounds)),
          );
      };
      const progress = (target = rounds + 5) =>
        until('the clients make progress', async () => !isRunning || rounds >= target);
      const stop = () => {
        isRunning = false;
      };
      const inject = async () => {
        await progress();
        await setFault(true);
        await until(
          'the fault is detected',
          async () => (await ring.node(1).info('members_up')) === '2',
        );
        await progress();
        await setFault(false);
        await ring.waitUntilAllUp();
        await progress();
      };
      const outcomes = await Promise.allSettled([load().finally(stop), inject().finally(stop)]);
      for (const client of clients) client.disconnect();
      for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
    });
  }
});
