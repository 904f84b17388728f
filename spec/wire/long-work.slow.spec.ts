/**
 * Large transactions and slow scripts delay other clients of a ring, but cause no errors. That holds
 * for work of up to 30 seconds, so `npm run test:slow` runs no other file beside this one.
 */

import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { RingProcess } from '../support/ring-process.ts';

/** Calls no command until its loop has ended. */
const slowScript = `
  local sum = 0
  for i = 1, tonumber(ARGV[1]) do sum = sum + i % 7 end
  return redis.call('INCR', KEYS[1])`;

for (const strict of ['no', 'yes']) {
  describe(`long work in a ring (quorum-strict ${strict})`, () => {
    let ring: RingProcess;
    before(async () => {
      const directives = ['--quorum-strict', strict, '--busy-reply-threshold', '60000'];
      ring = await RingProcess.start({ nodes: 3, directives });
      await ring.waitUntilStable();
    });
    after(() => ring.remove());

    async function withOtherClients(name: string, work: (client: Redis) => Promise<void>) {
      const clients = [0, 1, 2, 0, 1, 2, 0].map((index) => ring.node(index).connect());
      let isRunning = true;
      const count = async (client: Redis, at: number) => {
        for (let expected = 1; isRunning && expected < 1e6; expected += 1)
          expect(await client.incr(`${name}:${at}`)).to.equal(expected);
      };
      const outcomes = await Promise.allSettled([
        ...clients.slice(1).map(count),
        work(clients[0] as Redis).finally(() => {
          isRunning = false;
        }),
      ]);
      for (const client of clients) client.disconnect();
      for (const outcome of outcomes) if (outcome.status === 'rejected') throw outcome.reason;
    }

    it('runs a script that takes seconds', () =>
      withOtherClients('script', async (client) => {
        expect(await client.eval(slowScript, 1, 'slow', 350e6)).to.equal(1);
      }));

    if (strict === 'no')
      it('pops 60,000 members of a set that another node coordinates', () =>
        withOtherClients('pop', async () => {
          const [coordinator] = await ring.node(0).ownersOf('pool');
          const { client } = ring.node(coordinator === 'n1' ? 1 : 0);
          const members = Array.from({ length: 120_000 }, (_, at) => `member:${at}`);
          for (let at = 0; at < members.length; at += 5000)
            await client.sadd('pool', members.slice(at, at + 5000));
          const popped = await client.spop('pool', 60_000);
          expect(popped).to.have.length(60_000);
          const all = [...popped, ...(await client.smembers('pool'))];
          expect(
            all.sort().join() === members.sort().join(),
            'each member is in one place',
          ).to.equal(true);
        }));

    it('commits 50,000 SETs in one MULTI', () =>
      withOtherClients('multi', async (client) => {
        const multi = client.multi();
        for (let at = 0; at < 50_000; at += 1) multi.set(`page:${at}`, 'x'.repeat(400), 'EX', 600);
        const replies = (await multi.exec()) ?? [];
        expect(replies.filter(([, reply]) => reply === 'OK')).to.have.length(50_000);
        expect(await ring.node(1).client.exists('page:0', 'page:49999')).to.equal(2);
      }));
  });
}
