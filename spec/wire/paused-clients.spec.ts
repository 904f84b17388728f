/** Clients whose requests CLIENT PAUSE holds back. */
import { connect } from 'node:net';
import { expect } from 'chai';
import { until, useRing } from '../support/ring-process.ts';

describe('a client that closes its connection in a pause', () => {
  const ring = useRing({ nodes: 1 });

  it('is gone, as for Redis: its pop takes nothing', async () => {
    const { client } = ring().node(0);
    const listed = async (): Promise<string> => `${await client.call('CLIENT', 'LIST')}`;
    await client.rpush('jobs', 'first');
    await client.call('CLIENT', 'PAUSE', 600_000, 'WRITE');
    const worker = connect(client.options.port as number, client.options.host).resume();
    try {
      worker.write('BLPOP jobs 0\r\n');
      await until('the pop is held', async () => /flags=b/.test(await listed()));
      worker.end();
      await until('the worker is gone', async () => !/cmd=blpop/.test(await listed()));
      expect(await client.info('clients')).to.contain('blocked_clients:0\r');
    } finally {
      worker.destroy();
      await client.call('CLIENT', 'UNPAUSE');
    }
    expect(await client.lrange('jobs', 0, -1)).to.deep.equal(['first']);
  });
});
