import { expect } from 'chai';
import { RawClient } from '../support/raw-client.ts';
import { describeIfInstalled, useRedis, useServer } from '../support/server-process.ts';

describeIfInstalled('redis-server', 'MEMORY', () => {
  const server = useServer();
  const redis = useRedis();
  let own: RawClient;
  let reference: RawClient;

  before(async () => {
    own = await RawClient.connect(server().port);
    reference = await RawClient.connect(redis().port);
    for (const client of [own, reference])
      await client.command('MSET', 'a', 'x'.repeat(9000), 'b', 2);
  });
  after(() => Promise.all([own.close(), reference.close()]));

  async function statsOf(client: RawClient): Promise<Map<string, unknown>> {
    const items = (await client.command('MEMORY', 'STATS')) as unknown[];
    return new Map(
      items.flatMap((name, at) => (at % 2 ? [] : [[`${name}`, items[at + 1]] as const])),
    );
  }

  it('STATS has the fields and types of Redis, and counts the data', async () => {
    const shapeOf = (stats: Map<string, unknown>) =>
      [...stats].map(([name, value]) => [name, typeof value, Array.isArray(value)]);
    const stats = await statsOf(own);
    expect(shapeOf(stats)).to.deep.equal(shapeOf(await statsOf(reference)));
    expect(stats.get('keys.count')).to.equal(2);
    expect(stats.get('dataset.bytes')).to.be.within(9000, 10_000);
  });

  it('DOCTOR reports data that is about to reach maxmemory', async () => {
    expect(`${await own.command('MEMORY', 'DOCTOR')}`).to.include('no memory problems');
    await own.command('CONFIG', 'SET', 'maxmemory', 9500);
    expect(`${await own.command('MEMORY', 'DOCTOR')}`).to.include('writes are refused at');
  });
});
