/** What counts toward `maxmemory`, what may be evicted, and how long writes wait (rule: eviction). */
import { expect } from 'chai';
import { Store } from '../../lib/storage/engine/store.ts';
import type { CommandArg } from './sim-connection.ts';
import { SimRing } from './sim-ring.ts';
import { SplitRing } from './split-ring.ts';

const limit = 100_000;
const value = 'x'.repeat(900);
const range = (length: number) => Array.from({ length }, (_, at) => at);
const fields = (count: number, bytes = 20) => range(count).flatMap((at) => [at, 'x'.repeat(bytes)]);
/** Creates a hash whose fields have rows of their own, because the key exists already. */
const hashOfRows = (key: number | string, count: number) => [
  ['HSET', key, 0, ''],
  ['HSET', key, ...fields(count)],
];
const outOfMemory = /^-OOM command not allowed when used memory > 'maxmemory'/;

function directivesFor(policy: string, maxmemory = limit) {
  return { maxmemory: `${maxmemory}`, 'maxmemory-policy': policy };
}

function start(nodes: number, policy: string, maxmemory = limit) {
  return new SimRing(nodes, { nodes, directives: directivesFor(policy, maxmemory) }).bootstrap();
}

/** Sends a pipeline, and expects no errors. */
async function write(ring: SimRing, requests: readonly (readonly CommandArg[])[]) {
  const connection = ring.connect(0);
  const replies = await ring.time.run(Promise.all(requests.map((one) => connection.send(...one))));
  expect(replies.filter((reply) => `${reply}`.startsWith('-'))).to.deep.equal([]);
}

const strings = (prefix: string, count: number) =>
  range(count).map((at) => ['SET', `${prefix}${at}`, value]);

const expiringHashes = (count: number) =>
  range(count).flatMap((at) => [...hashOfRows(`session${at}`, 20), ['EXPIRE', `session${at}`, 5]]);

async function info(ring: SimRing, field: string, node = 0) {
  return Number((await ring.info(node, 'default')).get(field));
}

/** Returns the number of rows that all nodes read through cursors during `work`. */
async function countScannedRows(work: () => Promise<void>): Promise<number> {
  const { cursor } = Store.prototype;
  let rows = 0;
  Store.prototype.cursor = function (range) {
    const inner = cursor.call(this, range);
    const next = async (count: number) => {
      const page = await inner.next(count);
      rows += page.length;
      return page;
    };
    return { next, close: () => inner.close() };
  };
  try {
    await work();
  } finally {
    Store.prototype.cursor = cursor;
  }
  return rows;
}

for (const nodes of [1, 3]) {
  describe(`maxmemory on ${nodes} node(s)`, () => {
    it('never evicts a function library, whether it was loaded before or after a restart', async () => {
      const ring = await start(nodes, 'allkeys-lru');
      const load = (name: string) => [
        'FUNCTION',
        'LOAD',
        `#!lua name=${name}\nredis.register_function('${name}', function() return 1 end)`,
      ];
      await write(ring, [load('before'), ...strings('a', 20)]);
      for (const node of ring.present) ring.crash(node, 'process');
      await ring.startAll();
      await write(ring, [load('after')]);
      // Timestamps run ahead after a crash, which would make the library look recently used.
      await ring.time.advance(15_000);
      await write(ring, strings('b', 400));
      await write(ring, [load('last')]);
      expect(await ring.run(0, 'FUNCTION', 'LIST')).to.have.length(3);
    });

    it('does not evict live keys for the rows of a large deleted collection', async () => {
      const ring = await start(nodes, 'allkeys-lru', 700_000);
      await write(ring, [['SADD', 'large', 0]]);
      for (const part of range(8))
        await write(ring, [['SADD', 'large', ...range(1000).map((at) => 1000 * part + at)]]);
      await write(ring, strings('live', 10));
      expect(await info(ring, 'used_memory_dataset')).to.be.within(500_000, 700_000);
      await ring.run(0, 'DEL', 'large');
      for (const node of ring.present) await ring.run(node, 'CONFIG', 'SET', 'maxmemory', limit);
      await write(ring, strings('new', 10));
      expect(await ring.run(0, 'DBSIZE')).to.equal(20);
    });

    it('evicts no more large collections than it must, among many small keys', async () => {
      const ring = await start(nodes, 'allkeys-lru', 0);
      await write(
        ring,
        range(10).map((at) => ['HSET', `large${at}`, ...fields(20, 1000)]),
      );
      await ring.time.advance(1000);
      await write(
        ring,
        range(400).map((at) => ['HSET', at, ...fields(1)]),
      );
      await ring.time.advance(1000);
      const used = await info(ring, 'used_memory_dataset');
      await ring.run(0, 'CONFIG', 'SET', 'maxmemory', used - 5000);
      await ring.time.advance(1000);
      expect(await ring.run(0, 'DBSIZE')).to.equal(409);
    });

    it('reads little more than the collections that it evicts', async () => {
      const ring = await start(nodes, 'allkeys-lru');
      const hashes = (from: number) => range(100).flatMap((at) => hashOfRows(from + at, 20));
      await write(ring, hashes(0));
      const scanned = await countScannedRows(() => write(ring, hashes(100)));
      expect(await ring.run(0, 'DBSIZE')).to.be.below(100);
      expect(scanned).to.be.below(3 * nodes * 100 * 20);
    });

    it(`${nodes === 1 ? 'purges' : 'keeps'} the tombstones of the collections that it has just evicted`, async () => {
      const ring = await start(nodes, 'allkeys-lru');
      await write(
        ring,
        range(100).flatMap((at) => hashOfRows(at, 20)),
      );
      await ring.time.advance(500);
      const evicted = 100 - Number(await ring.run(0, 'DBSIZE'));
      expect(evicted).to.be.above(20);
      const found = Number((await ring.info(0, 'dynamo')).get('tombstones'));
      expect(found).to.equal(nodes === 1 ? 0 : evicted);
    });

    it('refuses writes under every policy with a limit of one byte', async () => {
      const ring = await start(nodes, 'noeviction', 0);
      for (const policy of ['noeviction', 'allkeys-lru', 'allkeys-random', 'volatile-ttl']) {
        await ring.run(0, 'CONFIG', 'SET', 'maxmemory-policy', policy, 'maxmemory', 1);
        expect(await ring.run(0, 'SET', 'k', 'v')).to.match(outOfMemory);
        await ring.time.advance(20);
        expect(await ring.run(nodes - 1, 'SADD', 'k', 'v')).to.match(outOfMemory);
        await ring.run(0, 'CONFIG', 'SET', 'maxmemory', 0);
        expect(await ring.run(0, 'SET', 'k', 'v')).to.equal('+OK');
        expect(await ring.run(0, 'DEL', 'k')).to.equal(1);
      }
    });
  });
}

describe('maxmemory with more keys than the sampler remembers', () => {
  it('keeps the newest keys although its sweeps take fewer samples', async () => {
    const [capacity, burst] = [4000, 400];
    const ring = await start(1, 'allkeys-lru', 0);
    let written = 10_000;
    const add = async (count: number) => {
      for (const _ of range(count / 100)) {
        await write(
          ring,
          range(100).map(() => ['SET', written++, 'v']),
        );
        await ring.time.advance(100);
      }
    };
    await add(capacity);
    const maxmemory = await info(ring, 'used_memory_dataset');
    const replaceAll = async () => {
      for (const _ of range(capacity / burst)) {
        await ring.run(0, 'CONFIG', 'SET', 'maxmemory', 0);
        await add(burst);
        await ring.run(0, 'CONFIG', 'SET', 'maxmemory', maxmemory);
        await ring.time.advance(6000);
      }
    };
    await replaceAll();
    const scanned = await countScannedRows(replaceAll);
    // This includes tombstones and their index. With five samples, each eviction reads over nine rows.
    expect(scanned).to.be.below(8 * capacity);
    const newest = range(0.7 * capacity).map((at) => written - 1 - at);
    expect(await ring.run(0, 'EXISTS', ...newest)).to.equal(newest.length);
  });

  it('evicts the oldest keys of all databases', async () => {
    const directives = directivesFor('allkeys-lru', 600_000);
    const hashes = (from: number) => range(700).flatMap((at) => hashOfRows(from + at, 4));
    const survivors: number[] = [];
    for (const seed of [1, 2, 3]) {
      const ring = await new SimRing(seed, { nodes: 1, directives }).bootstrap();
      await write(ring, [['SELECT', 3], ...hashes(0)]);
      for (const round of range(3)) {
        await ring.time.advance(1000);
        await write(ring, hashes(700 * round));
      }
      await ring.time.advance(1000);
      expect(await info(ring, 'used_memory_dataset')).to.be.within(570_000, 600_000);
      const old = /keys=(\d+)/.exec((await ring.info(0, 'keyspace')).get('db3') ?? 'keys=0');
      survivors.push(Number(old?.[1]));
      expect(await ring.run(0, 'EXISTS', ...range(700).map((at) => 1400 + at))).to.be.above(650);
    }
    // Eviction samples keys, so the survivors of a single run vary widely.
    expect(survivors.toSorted((a, b) => a - b)[1], `${survivors}`).to.be.below(70);
  });
});

describe('maxmemory while members are down', () => {
  async function withMemberDown(policy: string) {
    const ring = await start(3, policy);
    ring.crash(2, 'process');
    await ring.time.advance(2000);
    return ring;
  }

  for (const policy of ['allkeys-lru', 'noeviction']) {
    it(`counts no expired or deleted collections, tombstones or hints under ${policy}`, async () => {
      const ring = await withMemberDown(policy);
      await write(ring, strings('live', 20));
      const liveBytes = await info(ring, 'used_memory_dataset');
      for (const round of range(4)) {
        const renamed = expiringHashes(25).map(([name, key, ...rest]) => [
          name as string,
          `${round}${key}`,
          ...rest,
        ]);
        await write(ring, renamed);
        await write(ring, [
          ['HSET', round, ...fields(100)],
          ['DEL', round],
        ]);
        await ring.time.advance(6000);
      }
      expect(await ring.run(0, 'DBSIZE')).to.equal(20);
      for (const node of [0, 1])
        expect(await info(ring, 'used_memory_dataset', node)).to.be.closeTo(liveBytes, 500);
      await ring.startAll();
      await ring.time.advance(20_000);
      expect(await info(ring, 'used_memory_dataset')).to.equal(liveBytes);
    });
  }

  it('finds the collections that expired before a restart', async () => {
    const ring = await withMemberDown('allkeys-lru');
    await ring.run(0, 'CONFIG', 'SET', 'maxmemory', 0);
    await write(ring, expiringHashes(30));
    await ring.time.advance(6000);
    ring.crash(0, 'process');
    await ring.time.run(ring.start(0));
    await ring.time.advance(15_000);
    expect(await info(ring, 'used_memory_dataset')).to.equal(0);
  });

  it('keeps the elements of a collection that the others have extended, and counts them again', async () => {
    const ring = await start(3, 'noeviction');
    await write(ring, expiringHashes(1));
    await ring.time.advance(100);
    const heal = ring.isolateFirstNode();
    await ring.time.advance(2000);
    expect(await ring.run(1, 'PERSIST', 'session0')).to.equal(1);
    await ring.time.advance(6000);
    expect(await info(ring, 'used_memory_dataset')).to.equal(0);
    heal();
    await ring.time.advance(60_000);
    const others = await info(ring, 'used_memory_dataset', 1);
    expect(await info(ring, 'used_memory_dataset')).to.be.closeTo(others, 200);
    expect(await ring.run(0, 'HLEN', 'session0')).to.equal(20);
  });

  it("does not count a fallback's working copies", async () => {
    const split = await SplitRing.start(1, directivesFor('allkeys-lru'));
    const own = await split.newKey(2);
    const foreign = await split.newKey(0);
    await write(split.ring, [['SET', own, value]]);
    await split.split();
    await write(
      split.ring,
      range(150).map((at) => ['HSET', foreign, at, value]),
    );
    await split.ring.time.advance(1000);
    expect(await split.minority(`EXISTS ${own}`)).to.equal(1);
  });

  it('refuses writes at once after it has failed to make room in time', async () => {
    const split = await SplitRing.start(1, directivesFor('volatile-lru', 0));
    const { ring } = split;
    const keys: string[] = [];
    for (const _ of range(10)) keys.push(await split.newKey(1));
    await write(
      ring,
      keys.map((key) => ['SET', key, value, 'EX', 9000]),
    );
    await split.split();
    // Without a quorum, the TTLs cannot be checked.
    for (const node of [0, 1]) await ring.run(node, 'CONFIG', 'SET', 'maxmemory', 500);
    const request = `SET ${await split.newKey(2)} v`;
    expect(await split.minority(request)).to.match(outOfMemory);
    await ring.time.advance(1000);
    const { nowMs } = ring.time;
    expect(await split.minority(request)).to.match(outOfMemory);
    expect(ring.time.nowMs).to.equal(nowMs);
  });

  it('refuses a write that has waited too long for room, and never applies it', async () => {
    const directives = { ...directivesFor('allkeys-lru', 0), 'request-timeout-ms': '300' };
    const ring = await new SimRing(1, { nodes: 3, directives }).bootstrap();
    await write(ring, strings('old', 100));
    await ring.time.advance(1000);
    // The third node announces that it is behind, and then makes no progress.
    await ring.run(2, 'CONFIG', 'SET', 'maxmemory', limit / 2);
    await ring.time.advance(1);
    ring.at(2).pause();
    await ring.time.advance(10);
    const connection = ring.connect(0);
    const replies = [connection.send('SET', 'late', 'v'), connection.send('EXISTS', 'late')];
    const [refusal, exists] = await ring.time.run(Promise.all(replies));
    expect(refusal).to.match(outOfMemory);
    expect(exists).to.equal(0);
    ring.at(2).resume();
    await ring.time.advance(10_000);
    expect(await ring.run(0, 'EXISTS', 'late')).to.equal(0);
    expect(await ring.run(0, 'SET', 'late', 'v')).to.equal('+OK');
  });
});

describe('maxmemory on one member of a larger ring', () => {
  it('refuses writes to any key through that member if it is one byte', async () => {
    const split = await SplitRing.start(1);
    await split.minority('CONFIG SET maxmemory 1');
    expect(await split.minority(`SET ${await split.newKey(0)} v`)).to.match(outOfMemory);
  });
});
