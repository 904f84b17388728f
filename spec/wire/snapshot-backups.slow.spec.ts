/** Backs up a ring of processes while clients move money between accounts. */

import { join } from 'node:path';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { useRing } from '../support/ring-process.ts';
import { redynamo } from '../support/run-tool.ts';
import { createTempDirectory, describeIfInstalled, RealRedis } from '../support/server-process.ts';

const accounts = Array.from({ length: 200 }, (_, at) => `account:${at}`);
const openingBalance = 1000;
/** Large enough to be saved in pieces. */
const ledgerFields = 30_000;
const maxTransfers = 100_000;

describeIfInstalled('redis-server', 'backups of five nodes during transfers', () => {
  const ring = useRing({ nodes: 5 });

  /** Each transfer is a transaction on keys of different owners. One of them is the ledger. */
  async function transfer(client: Redis, round: number): Promise<void> {
    const from = accounts[(round * 7) % accounts.length] as string;
    const to = accounts[(round * 11 + 1) % accounts.length] as string;
    const transaction = client.multi().decrby(from, 3).incrby(to, 2);
    await transaction.hincrby('ledger', `field:${(round * 7919) % ledgerFields}`, 1).exec();
  }

  async function backUpAndCount(): Promise<{ total: number; fees: number }> {
    const directory = createTempDirectory();
    const file = join(directory, 'dump.rdb');
    const { stdout } = await redynamo(['backup', file, '--json', '-p', ring().node(0).port]);
    expect(JSON.parse(stdout)).to.have.keys('file', 'keys', 'bytes');
    const server = await RealRedis.start('--dir', directory);
    const restored = new Redis(server.port, '127.0.0.1');
    try {
      const sum = (values: readonly unknown[]) => values.map(Number).reduce((a, b) => a + b);
      const fees = sum(await restored.hvals('ledger'));
      return { total: fees + sum(await restored.mget(accounts)), fees };
    } finally {
      restored.disconnect();
      await server.remove();
    }
  }

  it('always restore with the right total, also while a member restarts', async () => {
    const { client } = ring().node(0);
    await client.mset(accounts.flatMap((name) => [name, openingBalance]));
    const fields = Array.from({ length: ledgerFields }, (_, at) => [`field:${at}`, 0]);
    await client.hset('ledger', Object.fromEntries(fields));
    let [started, acknowledged, isStopped] = [0, 0, false];
    const workers = [0, 1, 2, 3].map(async (index) => {
      while (!isStopped && started < maxTransfers) {
        started += 1;
        await transfer(ring().node(index).client, started).then(
          () => (acknowledged += 1),
          (error) => expect(error.message).to.match(/UNCERTAIN|UNAVAILABLE|CLUSTERDOWN/),
        );
      }
    });
    const restart = async () => {
      await ring().node(4).kill('SIGTERM');
      await ring().restart(4);
    };
    try {
      for (const disturb of [undefined, undefined, restart, undefined]) {
        const earlier = acknowledged;
        const [{ total, fees }] = await Promise.all([backUpAndCount(), disturb?.()]);
        expect(total).to.equal(accounts.length * openingBalance);
        expect(fees).to.be.at.least(earlier);
      }
      expect(acknowledged).to.be.above(10);
    } finally {
      isStopped = true;
      await Promise.all(workers);
    }
  });
});
