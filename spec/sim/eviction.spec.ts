/** `maxmemory` in simulated rings (rule: eviction). */

import { expect } from 'chai';
import type { CommandArg } from './sim-connection.ts';
import type { SimNetworkOptions } from './sim-network.ts';
import { SimRing } from './sim-ring.ts';

const limit = 100_000;
const value = 'x'.repeat(900);
const range = (length: number) => Array.from({ length }, (_, at) => at);
const outOfMemory = /^-OOM command not allowed when used memory > 'maxmemory'/;

/** A stalled link delays a node's report that it is short of room, and so adds to its excess. */
const withoutStalls: SimNetworkOptions = { delayMs: (random) => 0.1 + random.below(400) / 1000 };

function start(nodes: number, policy: string, maxmemory = limit, network: SimNetworkOptions = {}) {
  const directives = { maxmemory: `${maxmemory}`, 'maxmemory-policy': policy };
  return new SimRing(nodes, { nodes, directives, network }).bootstrap();
}

function pipeline(ring: SimRing, requests: readonly (readonly CommandArg[])[], node = 0) {
  const connection = ring.connect(node);
  return ring.time.run(Promise.all(requests.map((request) => connection.send(...request))));
}

async function infoOfAll(ring: SimRing, field: string) {
  const values: number[] = [];
  for (const node of ring.present)
    values.push(Number((await ring.info(node, 'default')).get(field)));
  return values;
}

const errorsIn = (replies: readonly unknown[]) =>
  replies.filter((reply) => typeof reply === 'string' && reply.startsWith('-'));

for (const nodes of [1, 4]) {
  describe(`eviction on ${nodes} node(s)`, () => {
    for (const policy of ['allkeys-lru', 'allkeys-lfu']) {
      it(`${policy} stays near the limit and keeps the keys in use`, async () => {
        const ring = await start(nodes, policy, limit, withoutStalls);
        const hot = range(10).map((at) => `{hot}${at}`);
        await pipeline(
          ring,
          hot.map((key) => ['SET', key, value]),
        );
        for (const round of range(40)) {
          const writes = range(25).map((at) =>
            at % 5 === 0
              ? ['HSET', `${round} ${at}`, 'a', value]
              : ['SET', `${round} ${at}`, value],
          );
          expect(errorsIn(await pipeline(ring, writes, round % nodes))).to.deep.equal([]);
          await pipeline(
            ring,
            hot.map((key) => ['GET', key]),
            (round + 1) % nodes,
          );
          expect(Math.max(...(await infoOfAll(ring, 'used_memory_dataset')))).to.be.below(
            1.1 * limit,
          );
          await ring.time.advance(100);
        }
        expect(await ring.run(0, 'EXISTS', ...hot)).to.equal(hot.length);
        expect(Math.max(...(await infoOfAll(ring, 'used_memory_dataset')))).to.be.above(
          0.9 * limit,
        );
        const evicted = (await infoOfAll(ring, 'evicted_keys')).reduce((a, b) => a + b);
        expect(await ring.run(0, 'DBSIZE')).to.equal(1010 - evicted);
      });
    }

    for (const order of ['lru', 'lfu', 'lrm', 'random', 'ttl']) {
      it(`volatile-${order} evicts only keys with a TTL, and then refuses writes`, async () => {
        const ring = await start(nodes, `volatile-${order}`);
        const writes = range(250).map((at) => [
          'SET',
          at,
          value,
          ...(at % 5 === 0 ? [] : ['EX', 9000 + at]),
        ]);
        expect(errorsIn(await pipeline(ring, writes))).to.deep.equal([]);
        const replies = await pipeline(
          ring,
          range(120).map((at) => ['SET', `more ${at}`, value]),
        );
        expect(errorsIn(replies).at(-1)).to.match(outOfMemory);
        const stored = range(120).flatMap((at) => (replies[at] === '+OK' ? [`more ${at}`] : []));
        const persistent = [...range(50).map((at) => 5 * at), ...stored];
        expect(
          await ring.run(0, 'EXISTS', ...persistent, ...range(120).map((at) => `more ${at}`)),
        ).to.equal(persistent.length + stored.length);
      });
    }

    it('noeviction refuses writes through every node until keys are deleted', async () => {
      const ring = await start(nodes, 'noeviction');
      await pipeline(
        ring,
        range(200).map((at) => ['SET', `{k}${at}`, value]),
      );
      expect(Math.max(...(await infoOfAll(ring, 'used_memory_dataset')))).to.be.within(
        limit,
        1.1 * limit,
      );
      for (const node of ring.present)
        expect(errorsIn([await ring.run(node, 'RPUSH', '{k}list', 1)])[0]).to.match(outOfMemory);
      expect(await ring.run(0, 'DEL', ...range(20).map((at) => `{k}${at}`))).to.equal(20);
      await ring.time.advance(200);
      for (const node of ring.present)
        expect(await ring.run(node, 'RPUSH', '{k}list', 1)).to.equal(node + 1);
      expect(await infoOfAll(ring, 'evicted_keys')).to.deep.equal(range(nodes).map(() => 0));
    });

    it('evicts nothing without maxmemory, and reports idle times', async () => {
      const ring = await start(nodes, 'allkeys-lru', 0);
      await pipeline(
        ring,
        range(300).map((at) => ['SET', at, value]),
      );
      await ring.time.advance(10_000);
      expect(await ring.run(0, 'DBSIZE')).to.equal(300);
      for (const node of ring.present) {
        expect(await ring.run(node, 'OBJECT', 'IDLETIME', node)).to.be.within(9, 11);
        await ring.run(node, 'GET', node);
        expect(await ring.run(node, 'OBJECT', 'IDLETIME', node)).to.equal(0);
      }
    });

    it('counts the same size after a restart, and nothing after a flush', async () => {
      const ring = await start(nodes, 'noeviction', 0);
      await pipeline(
        ring,
        range(50).flatMap((at) => [
          ['SET', at, value],
          ['RPUSH', 'list', value],
          ['SADD', 'set', at],
          ['DEL', at - 3],
          ['APPEND', at, 'more'],
        ]),
      );
      await ring.time.advance(60_000);
      const before = await infoOfAll(ring, 'used_memory_dataset');
      expect(Math.max(...before)).to.be.above(50 * value.length);
      for (const node of ring.present) ring.crash(node, 'process');
      await ring.startAll();
      await ring.time.advance(5000);
      expect(await infoOfAll(ring, 'used_memory_dataset')).to.deep.equal(before);
      await ring.run(0, 'FLUSHALL');
      await ring.time.advance(5000);
      expect(await infoOfAll(ring, 'used_memory_dataset')).to.deep.equal(before.map(() => 0));
    });
  });
}

describe('eviction while a node is down', () => {
  it('continues, and the node brings no evicted key back', async () => {
    const ring = await start(3, 'allkeys-random');
    await pipeline(
      ring,
      range(90).map((at) => ['SET', at, value]),
    );
    await ring.time.advance(2000);
    ring.crash(2, 'process');
    await ring.time.advance(10_000);
    expect(
      errorsIn(
        await pipeline(
          ring,
          range(200).map((at) => ['SET', 90 + at, value]),
        ),
      ),
    ).to.deep.equal([]);
    await ring.time.advance(1000);
    const left = (await ring.run(0, 'KEYS', '*')) as string[];
    expect(left.length).to.be.within(80, 110);
    await ring.startAll();
    const meanwhile = range(30).map((at) => ['SET', left[at] as string, value]);
    expect(errorsIn(await pipeline(ring, meanwhile))).to.deep.equal([]);
    await ring.time.advance(120_000);
    const after = (await ring.run(2, 'KEYS', '*')) as string[];
    expect(left).to.include.members(after);
    expect(after.length).to.be.above(70);
  });
});
