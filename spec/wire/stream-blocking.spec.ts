/** XREAD and XREADGROUP with BLOCK, and the keyspace events of streams. */
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { encodeRequest, RawClient } from '../support/raw-client.ts';
import { until } from '../support/ring-process.ts';
import { useServer } from '../support/server-process.ts';

describe('clients blocked on a stream', () => {
  const server = useServer();
  const opened: Redis[] = [];
  const open = (): Redis => {
    const redis = new Redis(server().port, '127.0.0.1');
    opened.push(redis);
    return redis;
  };
  let writer: Redis;
  beforeEach(async () => {
    writer = open();
    await writer.flushall();
  });
  afterEach(() => {
    for (const redis of opened.splice(0)) redis.disconnect();
  });
  const waitForBlocked = (count: number): Promise<void> =>
    until(`${count} clients are blocked`, async () =>
      (await writer.info('clients')).includes(`blocked_clients:${count}\r`),
    );

  it('all receive an entry that is added after they blocked in XREAD', async () => {
    await writer.xadd('s', '1-1', 'n', 'old');
    const replies = [open(), open()].map((reader) =>
      reader.xread('BLOCK', 0, 'STREAMS', 'missing', 's', '$', '$'),
    );
    await waitForBlocked(2);
    await writer.xadd('s', '2-1', 'n', 'new');
    for (const reply of await Promise.all(replies)) {
      expect(reply).to.deep.equal([['s', [['2-1', ['n', 'new']]]]]);
    }
    await waitForBlocked(0);
  });

  it('receive a shared read in their own protocol version, and are tracked individually', async () => {
    const clients = await Promise.all([2, 3].map(() => RawClient.connect(server().port)));
    const [resp2, resp3] = clients as [RawClient, RawClient];
    const texts = clients.map((client) => {
      const received: string[] = [];
      client.socket.on('data', (bytes: Buffer) => received.push(String(bytes)));
      return () => received.join('');
    });
    const read = encodeRequest('XREAD', 'BLOCK', '0', 'STREAMS', 's', '0');
    resp2.send(read);
    await waitForBlocked(1);
    for (const request of [
      encodeRequest('HELLO', '3'),
      encodeRequest('CLIENT', 'TRACKING', 'ON'),
      read,
    ])
      resp3.send(request);
    await waitForBlocked(2);
    await writer.xadd('s', '1-1', 'n', '1');
    const entries = '$1\r\ns\r\n*1\r\n*2\r\n$3\r\n1-1\r\n*2\r\n$1\r\nn\r\n$1\r\n1\r\n';
    await until('both have the entry', async () => texts.every((text) => text().includes(entries)));
    expect(texts[0]?.()).to.equal(`*1\r\n*2\r\n${entries}`);
    expect(texts[1]?.()).to.contain(`%1\r\n${entries}`);
    await until('the key is invalidated', async () => /invalidate/.test(`${texts[1]?.()}`));
    for (const { socket } of clients) socket.destroy();
  });

  it('receive one entry each, in the order they blocked, within a consumer group', async () => {
    await writer.xgroup('CREATE', 's', 'g', '$', 'MKSTREAM');
    const replies: Promise<unknown>[] = [];
    for (const consumer of ['a', 'b']) {
      replies.push(
        open().xreadgroup('GROUP', 'g', consumer, 'COUNT', 1, 'BLOCK', 0, 'STREAMS', 's', '>'),
      );
      await waitForBlocked(replies.length);
    }
    await writer.xadd('s', '1-1', 'n', '1');
    expect(await replies[0]).to.deep.equal([['s', [['1-1', ['n', '1']]]]]);
    await waitForBlocked(1);
    await writer.xadd('s', '2-1', 'n', '2');
    expect(await replies[1]).to.deep.equal([['s', [['2-1', ['n', '2']]]]]);
    expect(await writer.xpending('s', 'g')).to.deep.equal([
      2,
      '1-1',
      '2-1',
      [
        ['a', '1'],
        ['b', '1'],
      ],
    ]);
  });

  it('receive a new entry in every consumer group', async () => {
    const groups = ['a', 'b', 'c'];
    for (const group of groups) await writer.xgroup('CREATE', 's', group, '$', 'MKSTREAM');
    const replies = groups.map((group) =>
      open().xreadgroup('GROUP', group, 'c', 'BLOCK', 5000, 'STREAMS', 's', '>'),
    );
    await waitForBlocked(groups.length);
    await writer.xadd('s', '1-1', 'n', '1');
    for (const reply of await Promise.all(replies)) {
      expect(reply).to.deep.equal([['s', [['1-1', ['n', '1']]]]]);
    }
  });

  const noKey = 'UNBLOCKED the stream key no longer exists';
  const noGroup = 'NOGROUP the consumer group this client was blocked on no longer exists';
  const endings: readonly [string, string, ...string[]][] = [
    [noKey, 'DEL', 's'],
    [noKey, 'SET', 's', 'text'],
    [noKey, 'FLUSHDB'],
    [noGroup, 'XGROUP', 'DESTROY', 's', 'g'],
    [noGroup, 'RENAME', 'other', 's'],
  ];
  for (const [error, name, ...args] of endings) {
    it(`are all unblocked with an error when ${name} removes their stream or group`, async () => {
      await writer.xgroup('CREATE', 's', 'g', '$', 'MKSTREAM');
      await writer.xgroup('CREATE', 'other', 'another', '$', 'MKSTREAM');
      const errors = ['a', 'b'].map((consumer) =>
        open()
          .xreadgroup('GROUP', 'g', consumer, 'BLOCK', 5000, 'STREAMS', 's', '>')
          .then(String, String),
      );
      await waitForBlocked(2);
      await writer.call(name, ...args);
      for (const reply of await Promise.all(errors)) expect(reply).to.contain(error);
    });
  }

  it('stay blocked in XREADGROUP CLAIM across polls, until CLIENT UNBLOCK', async () => {
    await writer.xgroup('CREATE', 's', 'g', '$', 'MKSTREAM');
    const reader = open();
    const id = await reader.client('ID');
    const claim = ['GROUP', 'g', 'c', 'CLAIM', 1, 'BLOCK', 0, 'STREAMS', 's', '>'];
    const reply = reader.call('XREADGROUP', ...claim).then(String, String);
    await waitForBlocked(1);
    expect(await open().xread('BLOCK', 350, 'STREAMS', 'other', '$')).to.equal(null);
    expect(await writer.call('CLIENT', 'UNBLOCK', id, 'ERROR')).to.equal(1);
    expect(await reply).to.contain('UNBLOCKED client unblocked via CLIENT UNBLOCK');
  });

  it('receive nil when the BLOCK timeout expires', async () => {
    expect(await open().xread('BLOCK', 1, 'STREAMS', 's', '0')).to.equal(null);
    await waitForBlocked(0);
  });

  it('consume no elements after they disconnect', async () => {
    await writer.xgroup('CREATE', 's', 'g', '$', 'MKSTREAM');
    const waits = [
      ['BLPOP', 'list', '0'],
      ['BZPOPMIN', 'scores', '0'],
      ['XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', '0', 'STREAMS', 's', '>'],
    ];
    for (const request of waits) {
      for (const leave of ['end', 'destroy'] as const) {
        const client = await RawClient.connect(server().port);
        client.send(encodeRequest(...request));
        await waitForBlocked(1);
        client.socket[leave]();
        await waitForBlocked(0);
      }
    }
    await writer.rpush('list', 'item');
    await writer.zadd('scores', 1, 'member');
    await writer.xadd('s', '1-1', 'n', '1');
    expect(await writer.llen('list')).to.equal(1);
    expect(await writer.zcard('scores')).to.equal(1);
    expect((await writer.xpending('s', 'g'))[0]).to.equal(0);
  });

  it('get no spurious "new" keyspace notification when most of a stream is trimmed', async () => {
    const adding = writer.pipeline();
    for (let at = 1; at <= 1200; at += 1) adding.xadd('s', `${at}-0`, 'n', at);
    await adding.exec();
    await writer.config('SET', 'notify-keyspace-events', 'KAn');
    const listener = open();
    const events: string[] = [];
    listener.on('message', (_, event) => events.push(event));
    await listener.subscribe('__keyspace@0__:s');
    await writer.xtrim('s', 'MAXLEN', 2);
    await writer.del('s');
    await until('the last notification has arrived', async () => events.includes('del'));
    expect(events).to.deep.equal(['xtrim', 'del']);
  });
});
