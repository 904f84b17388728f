/**
 * Tests copying and restoring collections that are too large for one time slice
 * (commands/collections/snapshot-writes.ts).
 */
import { expect } from 'chai';
import { Redis } from 'ioredis';
import { compareWithRedis } from '../support/compare-with-redis.ts';
import { useRing } from '../support/ring-process.ts';
import { ServerProcess, useServer } from '../support/server-process.ts';

const { raw } = String;

/** Returns an EVAL prefix that adds 3000 elements to KEYS[1]. */
const fill = (command: string): string =>
  raw`EVAL "for i = 1, 3000 do redis.call(${command}) end return redis.call('type', KEYS[1])" 1`;
const zadd = fill("'zadd', KEYS[1], i, 'm' .. i");
const sadd = fill("'sadd', KEYS[1], 'm' .. i");
const hset = fill("'hset', KEYS[1], 'f' .. i, i");
const rpush = fill("'rpush', KEYS[1], i");
const xadd = fill("'xadd', KEYS[1], i .. '-0', 'f', i");

describe('large collections', () => {
  compareWithRedis('RENAME, COPY and MOVE', {
    scenarios: {
      'renaming and copying a sorted set': raw`
        ${zadd} a
        ZADD b 1 gone
        PEXPIRE a 1000000
        RENAME a b
        EXISTS a
        ZCARD b
        ZRANGE b 1000 1003 WITHSCORES
        PERSIST b
        ZREM b m5
        ZADD b 7 m6
        ZADD b 8 m5
        ZRANGE b 2 8 WITHSCORES
        ZREM b m5
        COPY b c
        ZCARD c
        ZRANGE c 2 8 WITHSCORES
        RENAME b b
        RENAMENX b c
        RENAMENX b d
        ZRANK d m2000
        DEL d
        ZADD d 1 new
        ZRANGE d 0 -1`,
      'renaming a collection created in the same transaction': raw`
        ${zadd} a
        MULTI
        ZUNIONSTORE b 2 a a
        DEL a
        RENAME b a
        ZUNIONSTORE c 1 a
        RENAME a c
        ${sadd} a
        EVAL "for i = 1, 11000 do redis.call('rpush', KEYS[1], i) end" 1 l
        MOVE a 1
        COPY l m
        EXEC
        ZRANGE c 0 2 WITHSCORES
        MULTI
        LTRIM l 0 1200
        COPY l m REPLACE
        SELECT 2
        FLUSHDB
        SELECT 0
        MOVE c 2
        EXEC
        LLEN m
        SELECT 2
        ZCARD c`,
      'combining overlapping sets that are computed in slices': raw`
        EVAL "for i = 1, 12000 do redis.call('zadd', KEYS[1], i * 7919 % 12000, 'm' .. i) end" 1 a
        EVAL "for i = 6001, 19000 do redis.call('zadd', KEYS[1], i % 97 - 0.5, 'm' .. i) end" 1 b
        ${sadd} s
        ZUNIONSTORE c 4 a b s a WEIGHTS 1 -3 0.1 2
        ZRANGE c 0 -1 WITHSCORES
        ZUNIONSTORE c 2 c b AGGREGATE MAX
        ZRANGE c 0 -1 WITHSCORES
        ZMSCORE c m1 m7000 m19000
        SUNIONSTORE t s s s s s s s
        SINTERCARD 2 s t`,
      'copying a set repeatedly in one script': raw`
        ${sadd} a
        EVAL "for i = 1, 5 do redis.call('sadd', KEYS[1], i) redis.call('copy', KEYS[1], KEYS[2], 'replace') end" 2 a b
        SCARD b`,
      'moving a set to another database': raw`
        ${sadd} a
        MOVE a 3
        EXISTS a
        SELECT 3
        SCARD a
        SREM a m1 m2
        SISMEMBER a m1
        SADD a m1
        COPY a b DB 4 REPLACE
        SELECT 4
        SCARD b`,
      'renaming a hash over a string': raw`
        ${hset} a
        SET b x
        RENAME a b
        HGET b f2999
        HINCRBY b f2999 1
        HDEL b f1
        HLEN b
        RENAME b a
        HGET a f2999
        HEXISTS a f1`,
      'renaming a list and then using it as a queue': raw`
        ${rpush} a
        RENAME a b
        LLEN b
        RPUSH b last
        LPUSH b first
        LRANGE b 0 2
        LPOP b 2998
        LRANGE b 0 -1
        LPOP b 10
        EXISTS b
        RPUSH b new
        LRANGE b 0 -1`,
      'renaming a stream with consumer groups': raw`
        ${xadd} a
        XGROUP CREATE a g 0
        XREADGROUP GROUP g c COUNT 2 STREAMS a >
        RENAME a b
        XLEN b
        XREADGROUP GROUP g c COUNT 1 STREAMS b >
        XACK b g 1-0
        XPENDING b g`,
      'renaming a sorted set in a transaction and in a script': raw`
        ${zadd} a
        MULTI
        RENAME a b
        ZREM b m1
        COPY b c
        ZCARD c
        RENAME b a
        COPY a c REPLACE
        ZADD a 0 m1
        COPY a c REPLACE
        ZCARD c
        EXEC
        ZCARD a
        EVAL "redis.call('rename', KEYS[1], KEYS[2]) return redis.call('zcard', KEYS[2])" 2 a b`,
    },
  });
});

const count = 5000;
const pageMembers = 250;

async function addMany(client: Redis, key: string): Promise<void> {
  for (let at = 0; at < count; at += pageMembers) {
    await client.sadd(key, ...Array.from({ length: pageMembers }, (_, index) => `m${at + index}`));
  }
}

/** Adds members one at a time until `work` settles, and returns the acknowledged members. */
async function addMembersDuring(
  work: Promise<unknown>,
  client: Redis,
  key: string,
): Promise<string[]> {
  const added: string[] = [];
  let isDone = false;
  const end = (): void => {
    isDone = true;
  };
  work.then(end, end);
  while (!isDone) {
    const member = `new${added.length}`;
    await client.sadd(key, member);
    added.push(member);
  }
  await work;
  return added;
}

async function expectNothingLost(client: Redis, work: () => Promise<unknown>): Promise<void> {
  await addMany(client, 'live');
  await addMany(client, 'next');
  const other = client.duplicate();
  const added = await addMembersDuring(work(), other, 'next');
  other.disconnect();
  expect(added).to.have.length.above(0);
  expect(await client.scard('live')).to.be.within(count, count + added.length);
  const found = new Set([...(await client.smembers('live')), ...(await client.smembers('next'))]);
  expect(found.size).to.equal(count + added.length);
}

describe('renaming or restoring a large collection', () => {
  const server = useServer();
  let client: Redis;
  before(() => {
    client = new Redis(server().port, '127.0.0.1');
  });
  after(() => client.disconnect());

  it('loses no member that is added during a RENAME', async () => {
    await expectNothingLost(client, () => client.rename('next', 'live'));
  });

  it('overwrites an existing key only with RESTORE REPLACE, and applies the TTL', async () => {
    await addMany(client, 'dumped');
    const dump = await client.dumpBuffer('dumped');
    await client.set('restored', 'x');
    const refused = client.restore('restored', 0, dump).catch((error: Error) => error.message);
    expect(await refused).to.equal('BUSYKEY Target key name already exists.');
    expect(await client.restore('restored', 1_000_000, dump, 'REPLACE')).to.equal('OK');
    expect(await client.sdiff('dumped', 'restored')).to.deep.equal([]);
    expect(await client.scard('restored')).to.equal(count);
    expect(await client.pttl('restored')).to.be.within(500_000, 1_000_000);
  });

  it('keeps the second payload when a key is restored twice in one transaction', async () => {
    const dumpOf = async (prefix: string): Promise<Buffer> => {
      const members = Array.from({ length: count }, (_, at) => `${prefix.repeat(20)}${at}`);
      await client.sadd(prefix, members);
      return client.dumpBuffer(prefix);
    };
    const [first, second] = [await dumpOf('x'), await dumpOf('y')];
    const both = client.multi().sunionstore('twice', 'x');
    for (const dump of [first, second]) both.restore('twice', 0, dump, 'REPLACE');
    expect((await both.exec())?.map(([, reply]) => reply)).to.deep.equal([count, 'OK', 'OK']);
    expect(await client.sintercard(2, 'twice', 'y')).to.equal(count);
  });

  it('restores correctly from a script whose DUMP payload differs each time it is re-executed', async () => {
    const members = Array.from({ length: count }, (_, at) => `${'m'.repeat(20)}${at}`);
    await client.sadd('drawn', members);
    const copy = "return redis.call('restore', KEYS[2], 0, redis.call('dump', KEYS[1]))";
    const replies = await client.multi().spop('drawn', 5).eval(copy, 2, 'drawn', 'left').exec();
    expect(replies?.[1]).to.deep.equal([null, 'OK']);
    expect(await client.scard('left')).to.equal(count - 5);
    expect(await client.sdiff('left', 'drawn')).to.deep.equal([]);
  });

  it('wakes clients that are blocked on the destination key', async () => {
    await client.eval("for i = 1, 3000 do redis.call('rpush', KEYS[1], i) end", 1, 'jobs');
    const workers = [client.duplicate(), client.duplicate()];
    const pops = workers.map((worker) => worker.blpop('queue', 0));
    await client.rename('jobs', 'queue');
    expect((await Promise.all(pops)).map((one) => one?.[1]).sort()).to.deep.equal(['1', '2']);
    for (const worker of workers) worker.disconnect();
  });

  it('aborts a transaction that watches the destination key', async () => {
    await addMany(client, 'next');
    const watcher = client.duplicate();
    await watcher.watch('live');
    await client.rename('next', 'live');
    expect(await watcher.multi().set('seen', 1).exec()).to.equal(null);
    watcher.disconnect();
  });
});

describe('a node that is killed while it renames a large collection', () => {
  it('restarts with the RENAME either fully applied or not applied at all', async () => {
    const server = await ServerProcess.start();
    for (const share of [0.3, 0.8]) {
      const client = new Redis(server.port, '127.0.0.1', { retryStrategy: () => null });
      client.on('error', () => undefined);
      await client.del('live', 'next');
      await client.sadd('live', 'old');
      await addMany(client, 'next');
      const before = performance.now();
      await client.copy('next', 'copy', 'REPLACE');
      const tookMs = performance.now() - before;
      const renamed = client.rename('next', 'live').then(
        () => true,
        () => false,
      );
      await new Promise((resolve) => setTimeout(resolve, tookMs * share));
      await server.kill('SIGKILL');
      const isDone = await renamed;
      await server.restart();
      const reader = new Redis(server.port, '127.0.0.1');
      const [live, next] = [await reader.smembers('live'), await reader.scard('next')];
      reader.disconnect();
      if (next === count) expect([isDone, live]).to.deep.equal([false, ['old']]);
      else expect([next, live.length]).to.deep.equal([0, count]);
    }
    await server.remove();
  });
});

describe('renaming a large collection in a ring', () => {
  const ring = useRing({ nodes: 3, directives: ['--request-timeout-ms', '20000'] });

  it('loses no concurrently added member and returns the same set on every node', async () => {
    const [first, second, third] = ring().nodes.map(({ client }) => client);
    await expectNothingLost(first as Redis, () => (second as Redis).rename('next', 'live'));
    const sizes = [first, second, third].map((client) => client?.scard('live'));
    expect(new Set(await Promise.all(sizes)).size).to.equal(1);
    await first?.srem('live', 'm1');
    expect(await second?.sismember('live', 'm1')).to.equal(0);
    expect(await third?.sismember('live', 'm2')).to.equal(1);
  });
});
