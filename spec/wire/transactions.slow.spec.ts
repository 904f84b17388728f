/** Tests transactions and scripts through real client libraries on a ring of real processes. */

import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { RateLimiterRedis } from 'rate-limiter-flexible';
import { patient, useRing } from '../support/ring-process.ts';
import { useServer } from '../support/server-process.ts';

const accounts = ['a', 'b', 'c', 'd'];
const transfersCount = 60;

async function transfer(client: Redis, at: number): Promise<void> {
  const from = accounts[at % 4] ?? '';
  const to = accounts[(at + 1 + (at % 3)) % 4] ?? '';
  const script = "redis.call('decrby', KEYS[1], 7) return redis.call('incrby', KEYS[2], 7)";
  if (at % 2 === 0) await client.eval(script, 2, from, to);
  else await client.multi().decrby(from, 3).incrby(to, 3).exec();
}

describe('transactions and scripts in a ring', () => {
  const ring = useRing({ nodes: 3, directives: patient });
  const clientAt = (at: number): Redis => ring().node(at % 3).client;

  it('keep the total balance constant for readers on every node during transfers', async () => {
    for (const account of accounts) await clientAt(0).set(account, 1000);
    const sums: number[] = [];
    const read = async (at: number): Promise<void> => {
      const replies = await clientAt(at)
        .multi(accounts.map((account) => ['get', account]))
        .exec();
      sums.push((replies ?? []).reduce((sum, [, value]) => sum + Number(value), 0));
    };
    const indexes = Array.from({ length: transfersCount }, (_, at) => at);
    for (const first of indexes.filter((at) => at % 6 === 0)) {
      const transfers = indexes.slice(first, first + 6).map((at) => transfer(clientAt(at), at));
      await Promise.all([...transfers, read(first), read(first + 1)]);
    }
    expect(new Set(sums)).to.deep.equal(new Set([4000]));
  });

  it('drain each concurrently pushed element exactly once when they read and then flush', async () => {
    const drains = [
      async (client: Redis): Promise<unknown> => {
        const replies = await client.multi().lrange('queue', 0, -1).flushdb().exec();
        return replies?.[0]?.[1];
      },
      (client: Redis) =>
        client.eval(
          "local all = redis.call('lrange', KEYS[1], 0, -1) redis.call('flushall') return all",
          1,
          'queue',
        ),
    ];
    const drained: unknown[] = [];
    const pushed = Array.from({ length: 60 }, (_, at) => String(at));
    for (const first of pushed.filter((_, at) => at % 6 === 0)) {
      const six = pushed.slice(Number(first), Number(first) + 6);
      const pushes = six.map((item, at) => clientAt(at).rpush('queue', item));
      const drain = drains[Number(first) % 4 === 0 ? 0 : 1];
      const [items] = await Promise.all([drain?.(clientAt(Number(first) / 6)), ...pushes]);
      drained.push(...(items as string[]));
    }
    drained.push(...(await clientAt(0).lrange('queue', 0, -1)));
    expect(drained.map(Number).sort((a, b) => a - b)).to.deep.equal(pushed.map(Number));
  });

  it('can use EVALSHA on every node once one node has loaded the script', async () => {
    const sha1 = String(await clientAt(0).script('LOAD', "return redis.call('incr', KEYS[1])"));
    for (const at of [0, 1, 2]) {
      expect(await clientAt(at).evalsha(sha1, 1, 'shared')).to.equal(at + 1);
    }
    const source = "return redis.call('incr', KEYS[1]) + 10";
    expect(await clientAt(1).eval(source, 1, 'shared')).to.equal(14);
    const evaluated = createHash('sha1').update(source).digest('hex');
    expect(await clientAt(2).evalsha(evaluated, 1, 'shared')).to.equal(15);
    const unknown = '0'.repeat(40);
    expect(await clientAt(0).script('EXISTS', sha1, evaluated, unknown)).to.deep.equal([1, 1, 0]);
  });

  it('can call functions from a library that was loaded on another node', async () => {
    const library = (by: number): string =>
      `#!lua name=spec\nredis.register_function('add', function(keys, args)
         return redis.call('incrby', keys[1], args[1] * ${by}) end)`;
    await clientAt(0).function('LOAD', library(1));
    expect(await clientAt(1).fcall('add', 1, 'total', 5)).to.equal(5);
    await clientAt(2).function('LOAD', 'REPLACE', library(2));
    expect(await clientAt(1).fcall('add', 1, 'total', 5)).to.equal(15);
    await clientAt(0).flushall();
    expect(await clientAt(2).fcall('add', 1, 'total', 5)).to.equal(10);
  });

  it('get different math.random values on each call, even when used in key names', async () => {
    const source = "local key = 'any' .. math.random(1e9) redis.call('set', key, 1) return key";
    const keys = await Promise.all([0, 1, 2, 3, 4, 5].map((at) => clientAt(at).eval(source, 0)));
    expect(new Set(keys).size).to.equal(keys.length);
    expect(await clientAt(0).exists(...keys.map(String))).to.equal(keys.length);
  });

  it('are forwarded in batches when a client pipelines scripts', async () => {
    const forwards = async (at: number): Promise<number> => {
      return Number(/forwards:(\d+)/.exec(await clientAt(at).info('dynamo'))?.[1]);
    };
    const source = `local id = redis.call('incr', KEYS[1])
      if id % 10 == 0 then return redis.error_reply('ERR tenth') end
      redis.call('rpush', 'job:' .. id, id)
      return id`;
    for (const at of [0, 1, 2]) {
      const before = await forwards(at);
      const pipeline = clientAt(at).pipeline();
      for (let sent = 0; sent < 100; sent += 1) pipeline.eval(source, 1, `ids:${at}`);
      const replies = (await pipeline.get(`ids:${at}`).exec()) ?? [];
      const expected = replies.map((_, index) => (index % 10 === 9 ? undefined : index + 1));
      expect(replies.map(([, reply]) => reply)).to.deep.equal([...expected.slice(0, 100), '100']);
      expect((await forwards(at)) - before).to.be.lessThan(50);
    }
    expect(await clientAt(0).lrange('job:99', 0, -1)).to.deep.equal(['99', '99', '99']);
  });

  it('write nothing after an uncaught stack overflow or out-of-memory error', async () => {
    const client = clientAt(0);
    const run = (rest: string) =>
      client.eval(`redis.call('incr', KEYS[1]) ${rest}`, 1, 'greedy').catch(String);
    const deep = 'local function f() return 1 + f() end';
    expect(await run(`${deep} f()`)).to.match(/ERR user_script:1: stack overflow script: /);
    expect(await run(`${deep} coroutine.wrap(f)()`)).to.match(/stack overflow/);
    expect(await run("string.rep('x', 1e10)")).to.match(/not enough memory/);
    expect(await client.exists('greedy')).to.equal(0);
    expect(await run(`${deep} pcall(f) error('another')`)).to.match(/another/);
    expect(await client.get('greedy')).to.equal('1');
    expect(await run("error('stack overflow')")).to.match(/stack overflow/);
    expect(await client.get('greedy'), 'a user error with the same text keeps the writes').to.equal(
      '2',
    );
  });

  it('publish nothing from a script that is aborted inside MULTI', async () => {
    const subscriber = clientAt(1).duplicate();
    await subscriber.subscribe('news');
    const first = once(subscriber, 'message');
    const abortedScript = "redis.call('publish', 'news', 'never') string.rep('x', 1e10)";
    await clientAt(0).multi().eval(abortedScript, 0).publish('news', 'behind').exec();
    expect(await first.finally(() => subscriber.disconnect())).to.deep.equal(['news', 'behind']);
  });

  it('do not apply FLUSHDB from a script that is aborted inside MULTI', async () => {
    const client = clientAt(0);
    await client.set('stays', 1);
    const abortedScript = "redis.call('flushdb') string.rep('x', 1e10)";
    const reply = await client.multi().incr('stays').eval(abortedScript, 0).exec().catch(String);
    expect(reply).to.match(/not enough memory/);
    expect(await client.get('stays')).to.equal('1');
  });

  it('enforce one shared rate limit across all nodes', async () => {
    const limiters = [0, 1, 2].map((at) => {
      return new RateLimiterRedis({ storeClient: clientAt(at), points: 5, duration: 60 });
    });
    const outcomes: boolean[] = [];
    for (let at = 0; at < 6; at += 1) {
      const taken = limiters[at % 3]?.consume('somebody');
      outcomes.push(
        await (taken ?? Promise.reject()).then(
          () => true,
          () => false,
        ),
      );
    }
    expect(outcomes).to.deep.equal([true, true, true, true, true, false]);
  });
});

describe('a client that sends thousands of distinct scripts', () => {
  const server = useServer();

  it('does not cause unbounded memory growth in the script cache', async () => {
    const client = new Redis(server().port, '127.0.0.1');
    const usedMb: number[] = [];
    for (let round = 0; round < 24; round += 1) {
      const numbers = Array.from({ length: 1000 }, (_, at) => round * 1000 + at);
      await Promise.all(numbers.map((number) => client.eval(`return ${number}`, 0)));
      usedMb.push(Number(/used_memory:(\d+)/.exec(await client.info('memory'))?.[1]) / 2 ** 20);
    }
    client.disconnect();
    // The minimum of several samples excludes uncollected garbage. Leaking the scripts would add 50
    // MB.
    const grownMb = Math.min(...usedMb.slice(-8)) - Math.max(...usedMb.slice(0, 4));
    expect(grownMb, `${usedMb.map(Math.round)}`).to.be.below(20);
  });
});

describe('the transaction size limit', () => {
  const server = useServer();

  it('rejects a transaction that would write more than 1 GB, and writes nothing', async () => {
    const client = new Redis(server().port, '127.0.0.1');
    const keys = ['a', 'b', 'c'];
    await client.setrange('sparse', 4e8, 'x');
    const writes = client.multi(keys.map((key) => ['bitop', 'not', key, 'sparse']));
    const replies = [await writes.exec().catch(String), await client.exists(...keys)];
    client.disconnect();
    expect(String(replies[0])).to.match(/more than 1 GB/);
    expect(replies[1]).to.equal(0);
  });

  it('allows a transaction that edits one large string thousands of times', async () => {
    const client = new Redis(server().port, '127.0.0.1');
    await client.setrange('long', 2 ** 20, 'x');
    const changes = Array.from({ length: 1500 }, (_, at) => [
      ['append', 'long', 'x'],
      ['setbit', 'long', at, 1],
      ['expire', 'long', 1000 + at],
    ]);
    await client.multi(changes.flat()).exec().catch(String);
    const count = await client.bitcount('long', 0, 1000);
    client.disconnect();
    expect(count).to.equal(1500);
  });
});
