/** Tests clients whose requests are suspended by CLIENT PAUSE. */
import { connect } from 'node:net';
import { expect } from 'chai';
import { until, useRing } from '../support/ring-process.ts';

describe('a client that disconnects during CLIENT PAUSE', () => {
  const ring = useRing({ nodes: 1 });

  it('has its pending BLPOP discarded without popping an element, as in Redis', async () => {
    const { client } = ring().node(0);
    const listed = async (): Promise<string> => `${await client.call('CLIENT', 'LIST')}`;
    await client.rpush('jobs', 'first');
    await client.call('CLIENT', 'PAUSE', 600_000, 'WRITE');
    const worker = connect(client.options.port as number, client.options.host).resume();
    try {
      worker.write('BLPOP jobs 0\r\n');
      await until('the pop is suspended', async () => /flags=b/.test(await listed()));
      worker.end();
      await until('the worker is disconnected', async () => !/cmd=blpop/.test(await listed()));
      expect(await client.info('clients')).to.contain('blocked_clients:0\r');
    } finally {
      worker.destroy();
      await client.call('CLIENT', 'UNPAUSE');
    }
    expect(await client.lrange('jobs', 0, -1)).to.deep.equal(['first']);
  });
});
