/** Tests blocking commands against redis-server, on a single node and across a ring. */
import { expect } from 'chai';
import type { Redis } from 'ioredis';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { until, useRing } from '../support/ring-process.ts';

const { raw } = String;

/**
 * Wraps the pending reply in an object, because an async function would await a returned promise.
 */
interface BlockedRequest {
  readonly reply: Promise<unknown>;
}

compareWithRedis('Blocking commands', {
  scenarios: {
    'return available elements or time out': raw`
      RPUSH b 1 2 3 4 5 6
      BLPOP a b 1
      BRPOP a b 1
      BRPOPLPUSH b c 1
      BLMOVE b c LEFT RIGHT 1
      BLMPOP 1 2 a b LEFT COUNT 5
      LRANGE c 0 -1
      EXISTS b
      BLPOP a b 0.01
      BRPOPLPUSH a b 0.01
      BLMOVE a b left left 0.01
      BLMPOP 0.01 1 a RIGHT
      ZADD z 1 one 2 two 3 three 4 four
      BZPOPMIN y z 1
      BZPOPMAX y z 1
      BZMPOP 1 2 y z MIN COUNT 1
      BZPOPMIN y 0.01
      BZMPOP 0.01 1 y MAX
      XADD s 1-1 f v
      XREAD BLOCK 10 STREAMS s 0
      XREAD BLOCK 10 STREAMS s 1-1`,
    'reject invalid arguments': raw`
      SET s v
      BLPOP a
      BLPOP a x
      BLPOP a -1
      BLPOP a inf
      BLPOP a nan
      BLPOP a 1e16
      BLPOP a 0x1p-9
      BLPOP a 0b1
      BLPOP a " 1"
      BLPOP s 1
      BLMOVE a b up left 1
      BLMOVE a b left left x
      BLMOVE s b left left 1
      BLMPOP 1 0 a LEFT
      BLMPOP x 1 a LEFT
      BLMPOP 1 1 a
      BLMPOP x 0 a LEFT
      BLMPOP x 1 a LEFT COUNT 0
      BZMPOP -1 1 a
      BZPOPMIN a x
      BZPOPMIN s 1
      BZMPOP 1 1 a LEFT
      BRPOPLPUSH a b -1`,
    'do not block inside MULTI': raw`
      MULTI
      BLPOP a 0
      BRPOPLPUSH a b 0
      BLMOVE a b left right 0
      BZPOPMIN a 0
      XREAD BLOCK 0 STREAMS a $
      RPUSH a x
      BLPOP a 0
      EXEC`,
  },
});

describe('blocked clients in a ring', () => {
  const ring = useRing({ nodes: 3 });
  const waiting: Redis[] = [];

  /** Runs a command on a new connection and waits until the client is blocked. */
  async function blockClient(
    at: number,
    run: (client: Redis) => Promise<unknown>,
  ): Promise<BlockedRequest> {
    const node = ring().node(at % 3);
    const blocked = async (): Promise<number> =>
      Number(/blocked_clients:(\d+)/.exec(await node.client.info('clients'))?.[1]);
    const before = await blocked();
    const client = node.connect();
    waiting.push(client);
    const reply = run(client);
    await until('the client is blocked', async () => (await blocked()) > before);
    return { reply };
  }

  afterEach(() => {
    for (const client of waiting.splice(0)) client.disconnect();
  });

  it('receive one element each, in the order they blocked, across all nodes', async () => {
    const replies: Promise<unknown>[] = [];
    for (let at = 0; at < 6; at += 1) {
      const { reply } = await blockClient(at, (client) => client.blpop('queue', 30));
      replies.push(reply);
    }
    for (let at = 0; at < 6; at += 1) {
      await ring()
        .node(at % 3)
        .client.rpush('queue', `job${at}`);
      expect(await replies[at]).to.deep.equal(['queue', `job${at}`]);
    }
    expect(await ring().node(0).client.exists('queue')).to.equal(0);
  });

  it('receive a new stream entry in every consumer group, across all nodes', async () => {
    const groups = ['a', 'b', 'c', 'd'];
    const { client } = ring().node(0);
    for (const group of groups) await client.xgroup('CREATE', 'news', group, '$', 'MKSTREAM');
    const replies: Promise<unknown>[] = [];
    for (const [at, group] of groups.entries()) {
      const { reply } = await blockClient(at, (consumer) =>
        consumer.xreadgroup('GROUP', group, 'c', 'BLOCK', 5000, 'STREAMS', 'news', '>'),
      );
      replies.push(reply);
    }
    await client.xadd('news', '1-1', 'n', '1');
    for (const reply of replies) {
      expect(await reply).to.deep.equal([['news', [['1-1', ['n', '1']]]]]);
    }
  });

  it('are served by the new coordinator after the old one is killed', async () => {
    const [first] = await ring().node(0).ownersOf('left');
    const at = [0, 1, 2].find((index) => ring().node(index).name !== first) ?? 0;
    const { reply } = await blockClient(at, (client) => client.brpop('left', 60));
    // When this LLEN returns, the blocked client's last pop attempt has completed.
    await ring().node(at).client.llen('left');
    const dying = [0, 1, 2].find((index) => ring().node(index).name === first) ?? 0;
    await ring().node(dying).kill();
    const push = (): Promise<number> => ring().node(at).client.rpush('left', 'item');
    await until('an item is pushed', async () => (await push()) > 0);
    expect(await reply).to.deep.equal(['left', 'item']);
  });
});

describe('a blocked client on a single node', () => {
  const ring = useRing({ nodes: 1 });

  it('gets WRONGTYPE from BLMOVE for a non-list destination, leaving the source intact', async () => {
    const node = ring().node(0);
    const { client } = node;
    const waiting = node.connect();
    await client.set('target', 'text');
    const reply = waiting.blmove('source', 'target', 'LEFT', 'LEFT', 0).catch(String);
    await until('the client is blocked', async () =>
      /blocked_clients:1/.test(await client.info('clients')),
    );
    await client.rpush('source', 'item');
    expect(await reply).to.contain('WRONGTYPE');
    expect(await client.lrange('source', 0, -1)).to.deep.equal(['item']);
    waiting.disconnect();
  });

  it('stays blocked in BLMOVE while the source holds another type', async () => {
    const node = ring().node(0);
    const { client } = node;
    const waiting = node.connect();
    const reply = waiting.blmove('from', 'to', 'LEFT', 'LEFT', 0).catch(String);
    await until('the client is blocked', async () =>
      /blocked_clients:1/.test(await client.info('clients')),
    );
    await client.zadd('from', 1, 'member');
    await client.del('from');
    await client.rpush('from', 'item');
    expect(await reply).to.equal('item');
    waiting.disconnect();
  });

  it('is served even if an earlier client is waiting for another type on the same key', async () => {
    const node = ring().node(0);
    const { client } = node;
    const clients = [node.connect(), node.connect()] as const;
    const blocked = (count: number): Promise<unknown> =>
      until(`${count} clients are blocked`, async () =>
        (await client.info('clients')).includes(`blocked_clients:${count}`),
      );
    const member = clients[0].bzpopmin('either', 60);
    await blocked(1);
    const item = clients[1].blpop('either', 60);
    await blocked(2);
    await client.rpush('either', 'item');
    expect(await item).to.deep.equal(['either', 'item']);
    await client.zadd('either', 1, 'member');
    expect(await member).to.deep.equal(['either', 'member', '1']);
    for (const one of clients) one.disconnect();
  });

  it('is served from its second key while its first key holds another type', async () => {
    const node = ring().node(0);
    const { client } = node;
    const waiting = node.connect();
    const requests = [
      'BLPOP first second 0',
      'BLMPOP 0 2 first second LEFT',
      'BZPOPMIN first second 0',
      'BZMPOP 0 2 first second MIN',
      'XREAD BLOCK 0 STREAMS first second 0 0',
    ];
    for (const request of requests) {
      await client.del('first', 'second');
      const [name = '', ...args] = request.split(' ');
      const reply = waiting.call(name, ...args);
      await until('the client is blocked', async () =>
        /blocked_clients:1/.test(await client.info('clients')),
      );
      await client.set('first', 'text');
      if (name.startsWith('BL')) await client.rpush('second', 'it');
      else if (name.startsWith('BZ')) await client.zadd('second', 1, 'it');
      else await client.xadd('second', '1-1', 'it', '');
      expect(JSON.stringify(await reply), request).to.match(/second.*it/);
    }
    waiting.disconnect();
  });

  it('receives a member that is added again after the sorted set was emptied', async () => {
    const node = ring().node(0);
    const { client } = node;
    const waiting = node.connect();
    for (let round = 0; round < 5; round += 1) {
      await client.zadd('board', 1, 'member');
      await client.zpopmin('board');
      const reply = waiting.bzpopmin('board', 5);
      await until('the client is blocked', async () =>
        /blocked_clients:1/.test(await client.info('clients')),
      );
      await client.zadd('board', 1, 'member');
      expect(await reply).to.deep.equal(['board', 'member', '1']);
    }
    waiting.disconnect();
  });
});
