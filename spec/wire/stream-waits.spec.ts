/** XREAD and XREADGROUP with BLOCK, and the keyspace events of streams. */
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { encodeRequest, RawClient } from '../support/raw-client.ts';
import { until } from '../support/ring-process.ts';
import { useServer } from '../support/server-process.ts';

describe('clients that wait for a stream', () => {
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
  const waiting = (count: number): Promise<void> =>
    until(`${count} clients wait`, async () =>
      (await writer.info('clients')).includes(`blocked_clients:${count}\r`),
    );

  it('get what is added after they came, all of them', async () => {
    await writer.xadd('s', '1-1', 'n', 'old');
    const replies = [open(), open()].map((reader) =>
      reader.xread('BLOCK', 0, 'STREAMS', 'missing', 's', '$', '$'),
    );
    await waiting(2);
    await writer.xadd('s', '2-1', 'n', 'new');
    for (const reply of await Promise.all(replies)) {
      expect(reply).to.deep.equal([['s', [['2-1', ['n', 'new']]]]]);
    }
    await waiting(0);
  });

  it('share it in the order in which they came, if they are consumers of a group', async () => {
    await writer.xgroup('CREATE', 's', 'g', '$', 'MKSTREAM');
    const replies: Promise<unknown>[] = [];
    for (const consumer of ['a', 'b']) {
      replies.push(
        open().xreadgroup('GROUP', 'g', consumer, 'COUNT', 1, 'BLOCK', 0, 'STREAMS', 's', '>'),
      );
      await waiting(replies.length);
    }
    await writer.xadd('s', '1-1', 'n', '1');
    expect(await replies[0]).to.deep.equal([['s', [['1-1', ['n', '1']]]]]);
    await waiting(1);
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

  it('get it in every group that has one waiting', async () => {
    const groups = ['a', 'b', 'c'];
    for (const group of groups) await writer.xgroup('CREATE', 's', group, '$', 'MKSTREAM');
    const replies = groups.map((group) =>
      open().xreadgroup('GROUP', group, 'c', 'BLOCK', 5000, 'STREAMS', 's', '>'),
    );
    await waiting(groups.length);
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
    it(`of a group are told by ${name} that it is gone, all of them`, async () => {
      await writer.xgroup('CREATE', 's', 'g', '$', 'MKSTREAM');
      await writer.xgroup('CREATE', 'other', 'another', '$', 'MKSTREAM');
      const errors = ['a', 'b'].map((consumer) =>
        open()
          .xreadgroup('GROUP', 'g', consumer, 'BLOCK', 5000, 'STREAMS', 's', '>')
          .then(String, String),
      );
      await waiting(2);
      await writer.call(name, ...args);
      for (const answer of await Promise.all(errors)) expect(answer).to.contain(error);
    });
  }

  it('get nothing when their time is over', async () => {
    expect(await open().xread('BLOCK', 1, 'STREAMS', 's', '0')).to.equal(null);
    await waiting(0);
  });

  it('take nothing once they have gone', async () => {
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
        await waiting(1);
        client.socket[leave]();
        await waiting(0);
      }
    }
    await writer.rpush('list', 'item');
    await writer.zadd('scores', 1, 'member');
    await writer.xadd('s', '1-1', 'n', '1');
    expect(await writer.llen('list')).to.equal(1);
    expect(await writer.zcard('scores')).to.equal(1);
    expect((await writer.xpending('s', 'g'))[0]).to.equal(0);
  });

  it('hear of no new key when most of a stream is trimmed', async () => {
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
    await until('the last event has come', async () => events.includes('del'));
    expect(events).to.deep.equal(['xtrim', 'del']);
  });
});
