/** Tests memory use and output limits for replies that are much larger than their requests. */
import { expect } from 'chai';
import { encodeRequest, RawClient } from '../support/raw-client.ts';
import { until } from '../support/ring-process.ts';
import { useServer } from '../support/server-process.ts';

const megabyte = 1024 * 1024;
const value = 'v'.repeat(200_000);
const times = <T>(count: number, item: T): T[] => Array(count).fill(item);
const transaction = (commands: readonly string[]): string =>
  ['MULTI', ...commands, 'EXEC', ''].join('\r\n');

describe('large replies', () => {
  const server = useServer();
  let admin: RawClient;
  let client: RawClient;

  async function info(field: string): Promise<number> {
    return Number(new RegExp(`\\n${field}:(\\d+)`).exec(String(await admin.command('INFO')))?.[1]);
  }

  const setLimit = (limit: string) =>
    admin.command('CONFIG', 'SET', 'client-output-buffer-limit', `normal ${limit} 0 0`);

  /** Sends a request, reads nothing, and waits until the reply has backed up in the server. */
  async function sendUnread(request: Buffer | string): Promise<void> {
    const id = Number(await client.command('CLIENT', 'ID'));
    client.socket.pause();
    client.send(request);
    await until('the reply is waiting', async () =>
      /omem=\d{7}/.test(String(await admin.command('CLIENT', 'LIST', 'ID', id))),
    );
  }

  before(async () => {
    admin = await RawClient.connect(server().port);
    await admin.command('SET', 'k', value);
    await admin.command('HSET', 'h', 'f', value, 'a', 1, 'b', 2);
    await admin.command('SADD', 's', value);
    await admin.command('RPUSH', 'l', ...times(2000, 'k'));
  });

  beforeEach(async () => {
    await setLimit('1gb');
    client = await RawClient.connect(server().port);
  });

  afterEach(() => client.close());
  after(() => admin.close());

  const requests = {
    MGET: encodeRequest('MGET', ...times(2000, 'k')),
    HMGET: encodeRequest('HMGET', 'h', ...times(2000, 'f')),
    SRANDMEMBER: 'SRANDMEMBER s -2000\r\n',
    HRANDFIELD: 'HRANDFIELD h -6000 WITHVALUES\r\n',
    SORT: 'SORT l BY nosort GET *\r\n',
    EXEC: transaction(times(2000, 'GET k')),
  };
  for (const [name, request] of Object.entries(requests)) {
    it(`do not build 400 MB for ${name} when the client does not read`, async () => {
      await sendUnread(request);
      expect(await info('used_memory_rss')).to.be.below(350 * megabyte);
    });
  }

  it('stream an MGET that exceeds the output limit to a client that reads', async () => {
    await setLimit('40mb');
    const keys = times(250, ['k', 'none', 'h', 'none', 'none']).flat();
    await sendUnread(Buffer.concat([encodeRequest('MGET', ...keys), encodeRequest('PING')]));
    client.socket.resume();
    expect(await client.next()).to.deep.equal(keys.map((key) => (key === 'k' ? value : null)));
    expect(await client.next()).to.equal('PONG');
  });

  it('hold back pushed messages until a streamed reply is complete', async () => {
    await client.close();
    client = await RawClient.connect(server().port, { undecoded: true });
    client.send('HELLO 3\r\nSUBSCRIBE news\r\n');
    await client.receiveUntil('news\r\n:1\r\n');
    client.send(encodeRequest('MGET', ...times(150, 'k'), ...times(1000, 'none')));
    await client.receiveUntil('*1150\r\n');
    client.socket.pause();
    await admin.command('PUBLISH', 'news', 'hi');
    client.socket.resume();
    client.send('QUIT\r\n');
    const end = '_\r\n>3\r\n$7\r\nmessage\r\n$4\r\nnews\r\n$2\r\nhi\r\n+OK\r\n';
    expect((await client.readUntilClosed()).subarray(-end.length).toString()).to.equal(end);
  });

  it('arrive whole before QUIT closes the connection', async () => {
    client.send(transaction(['SRANDMEMBER s -50', 'LRANGE l 0 -1', 'HMGET h a x b', 'PING']));
    client.send('QUIT\r\n');
    expect((await client.nextReplies(6)).at(-1)).to.deep.equal([
      times(50, value),
      times(2000, 'k'),
      ['1', null, '2'],
      'PONG',
    ]);
  });

  const oversized = {
    MGET: encodeRequest('MGET', ...times(500, 'k')),
    EXEC: transaction(times(500, 'GET k')),
  };
  for (const [name, request] of Object.entries(oversized)) {
    it(`stop reading values for ${name} at the output limit`, async () => {
      await setLimit('10mb');
      await admin.command('CONFIG', 'RESETSTAT');
      client.send(request);
      await client.readUntilClosed();
      expect(await info('keyspace_hits')).to.be.below(100);
      expect(await info('client_output_buffer_limit_disconnections')).to.equal(1);
    });
  }

  it('do not prevent the writes of a transaction that exceeds the output limit', async () => {
    await setLimit('10mb');
    client.send(transaction(['INCR n', ...times(100, 'GET k'), 'INCR n']));
    await client.readUntilClosed();
    expect(await admin.command('GET', 'n')).to.equal('2');
  });
});
