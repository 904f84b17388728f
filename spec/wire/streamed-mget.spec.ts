/** Isolation and error handling of an MGET that is large enough to be streamed. */

import { expect } from 'chai';
import { encodeRequest, RawClient } from '../support/raw-client.ts';
import { until, useRing } from '../support/ring-process.ts';
import { useServer } from '../support/server-process.ts';

const times = (count: number, key: string): string[] => Array(count).fill(key);

describe('a streamed MGET on a single node', () => {
  const server = useServer();

  it('returns the values from before a write that overtakes the reply', async () => {
    const admin = await RawClient.connect(server().port);
    const reader = await RawClient.connect(server().port);
    try {
      await admin.command('MSET', 'first', 'old', 'last', 'old', 'large', 'v'.repeat(40_000));
      const id = Number(await reader.command('CLIENT', 'ID'));
      reader.socket.pause();
      const reply = reader.command('MGET', 'first', ...times(1022, 'large'), 'last', 'missing');
      await until('the reply is waiting', async () =>
        /omem=\d{7}/.test(String(await admin.command('CLIENT', 'LIST', 'ID', id))),
      );
      await admin.command('MSET', 'first', 'new', 'last', 'new');
      reader.socket.resume();
      const values = (await reply) as unknown[];
      expect([values[0], ...values.slice(1023)]).to.deep.equal(['old', 'old', null]);
      expect(await admin.command('INFO', 'stats')).to.include('keyspace_hits:1024\r');
    } finally {
      await Promise.all([admin.close(), reader.close()]);
    }
  });
});

describe('a streamed MGET whose last key is unavailable', () => {
  const ring = useRing({ nodes: 2, directives: ['--quorum', '1', '1', '1'] });
  const value = 'v'.repeat(200_000);
  const keys = { small: '', large: '', lost: '' };
  let client: RawClient;

  async function keyOwnedBy(owner: string, prefix: string): Promise<string> {
    for (let index = 0; ; index += 1) {
      const key = `${prefix}${index}`;
      if ((await ring().node(0).ownersOf(key))[0] === owner) return key;
    }
  }

  before(async () => {
    await ring().waitUntilStable();
    keys.small = await keyOwnedBy('n1', 'small');
    keys.large = await keyOwnedBy('n1', 'large');
    keys.lost = await keyOwnedBy('n2', 'lost');
    await ring().node(0).client.mset(keys.small, 's', keys.large, value, keys.lost, 'l');
    await ring().node(1).kill();
  });

  afterEach(() => client.close());

  it('returns the error and keeps the connection if the values are small', async () => {
    client = await RawClient.connect(ring().node(0).port);
    const reply = await client.command('MGET', ...times(1999, keys.small), keys.lost);
    expect(String(reply).slice(0, 100)).to.match(/^ReplyError: UNAVAILABLE /);
    expect(await client.command('PING')).to.equal('PONG');
  });

  it('closes the connection and logs why if part of the reply was sent', async () => {
    const node = ring().node(0);
    client = await RawClient.connect(node.port, { undecoded: true });
    const names = [...times(120, keys.large), ...times(1879, keys.small), keys.lost];
    client.send(Buffer.concat([encodeRequest('MGET', ...names), encodeRequest('QUIT')]));
    const received = (await client.readUntilClosed()).toString();
    const readable = `*2000\r\n${`$200000\r\n${value}\r\n`.repeat(120)}${'$1\r\ns\r\n'.repeat(1879)}`;
    expect(received.length).to.be.above(value.length);
    expect(readable.startsWith(received), 'only values were sent').to.equal(true);
    await until('the cause is logged', async () => /reply was sent: UNAVAILABLE/.test(node.log));
    expect(await node.client.get(keys.small)).to.equal('s');
  });
});
