/** Small collections that are created as one record (rule: packed elements). */

import { expect } from 'chai';
import { loadReleasedNode } from './released-program.ts';
import { SimRing } from './sim-ring.ts';

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);
const reapGraceMs = 2000;
const purgeMs = 20_000;

async function info(ring: SimRing, field: string, node = 0): Promise<number> {
  return Number((await ring.info(node)).get(field));
}

async function restartAll(ring: SimRing): Promise<void> {
  await ring.time.advance(2000);
  for (const node of ring.present) ring.crash(node, 'process');
  await ring.startAll();
}

for (const nodes of [1, 3]) {
  describe(`a packed collection on ${nodes} node(s)`, () => {
    let ring: SimRing;
    const last = nodes - 1;

    beforeEach(async () => {
      ring = await new SimRing(1, { nodes, reapGraceMs }).bootstrap();
      await ring.time.advance(1000);
      await ring.run(0, 'HSET', 'hash', 'z', 1, 'a', 2, 'm', 3);
    });

    it('is one record, and keeps the order of its fields', async () => {
      await ring.run(0, 'SADD', 'set', 'a', 'b');
      await ring.run(0, 'ZADD', 'zset', 2, 'a', 1, 'b');
      await ring.run(0, 'RPUSH', 'list', 'b', 'a', 'b');
      await restartAll(ring);
      expect(await info(ring, 'records')).to.equal(4);
      expect(await ring.run(last, 'HKEYS', 'hash')).to.deep.equal(['z', 'a', 'm']);
      expect(await ring.run(last, 'SMEMBERS', 'set')).to.have.members(['a', 'b']);
      expect(await ring.run(last, 'ZRANGE', 'zset', 0, -1)).to.deep.equal(['b', 'a']);
      expect(await ring.run(last, 'LRANGE', 'list', 0, -1)).to.deep.equal(['b', 'a', 'b']);
    });

    it('gives rows to later writes, and to elements that do not fit', async () => {
      await ring.run(0, 'HSET', 'hash', 'a', 'new', 'b', 4);
      await ring.run(0, 'SADD', 'many', ...range(130));
      await ring.run(0, 'RPUSH', 'long', 'a', 'x'.repeat(5000), 'b');
      await restartAll(ring);
      expect(await info(ring, 'records')).to.equal(9);
      expect(await ring.run(last, 'HVALS', 'hash')).to.deep.equal(['1', 'new', '3', '4']);
      expect(await ring.run(last, 'SCARD', 'many')).to.equal(130);
      expect(await ring.run(last, 'LINDEX', 'long', 2)).to.equal('b');
    });

    it('does not restore a removed element once tombstones are purged', async () => {
      await ring.run(0, 'HDEL', 'hash', 'a');
      await ring.run(0, 'EXPIRE', 'hash', 10_000);
      await ring.time.advance(purgeMs);
      await restartAll(ring);
      expect(await ring.run(last, 'HKEYS', 'hash')).to.deep.equal(['z', 'm']);
    });

    for (const removal of ['DEL hash', 'HDEL hash z m', 'PEXPIRE hash 100']) {
      it(`leaves no record after ${removal}`, async () => {
        await ring.run(0, 'HDEL', 'hash', 'a');
        await ring.time.advance(purgeMs);
        await ring.run(0, ...removal.split(' '));
        await ring.time.advance(2 * purgeMs);
        expect(await ring.run(last, 'EXISTS', 'hash')).to.equal(0);
        expect(await info(ring, 'records', last)).to.equal(0);
      });
    }

    it('can be changed, deleted and created again by the script that creates it', async () => {
      const calls = ['HSET a 1 b 2', 'DEL', 'HSET c 3 d 4', 'HDEL c', 'HINCRBY d 1', 'HSET e 6'];
      const script = calls.map((call) => {
        const [name, ...args] = call.split(' ').map((word) => `'${word}'`);
        return `redis.call(${[name, 'KEYS[1]', ...args]})`;
      });
      await ring.run(0, 'EVAL', script.join(' '), 1, 'key');
      await ring.time.advance(purgeMs);
      await restartAll(ring);
      expect(await ring.run(last, 'HGETALL', 'key')).to.deep.equal({ d: '5', e: '6' });
    });

    it('is deleted for good, and aborts a transaction that watched it come and go', async () => {
      const watcher = ring.connect(last);
      await ring.time.run(watcher.send('WATCH', 'set'));
      await ring.run(0, 'SADD', 'set', 'a');
      expect(await ring.run(0, 'DEL', 'set', 'hash')).to.equal(2);
      expect(await info(ring, 'tombstones')).to.be.at.most(nodes === 1 ? 0 : 2);
      void watcher.send('MULTI');
      void watcher.send('PING');
      expect(await ring.time.run(watcher.send('EXEC'))).to.equal('*nil');
      await ring.run(0, 'HSET', 'hash', 'new', 1);
      await restartAll(ring);
      expect(await ring.run(last, 'HKEYS', 'hash')).to.deep.equal(['new']);
    });

    it('wakes a blocked client for each of its elements', async () => {
      const pops = range(3).map((at) => ring.connect(at % nodes).send('BLPOP', 'list', 0));
      await ring.time.advance(100);
      await ring.run(0, 'RPUSH', 'list', 'a', 'b', 'c');
      await ring.time.advance(100);
      expect(pops.filter(({ pending }) => pending)).to.have.length(0);
      expect((await Promise.all(pops)).map(String)).to.have.members(['list,a', 'list,b', 'list,c']);
    });
  });
}

describe('packed collections', () => {
  it('merge by element if they are created concurrently', async () => {
    const ring = await new SimRing(1, { nodes: 2, quorum: [2, 1, 1], reapGraceMs }).bootstrap();
    await ring.time.advance(1000);
    ring.cut(0, 1);
    ring.cut(1, 0);
    await ring.time.advance(5000);
    await ring.run(0, 'HSET', 'hash', 'left', 1, 'both', 1, 'removed', 1);
    await ring.time.advance(100);
    await ring.run(1, 'HSET', 'hash', 'right', 2, 'both', 2);
    await ring.run(0, 'HDEL', 'hash', 'removed');
    for (const node of [0, 1]) expect(await info(ring, 'records', node)).to.be.below(4);
    ring.heal(0, 1);
    ring.heal(1, 0);
    await ring.time.advance(purgeMs);
    await ring.run(1, 'EXPIRE', 'hash', 10_000);
    await ring.time.advance(purgeMs);
    await restartAll(ring);
    for (const node of [0, 1]) {
      const values = await ring.run(node, 'HMGET', 'hash', 'left', 'right', 'both', 'removed');
      expect(values).to.deep.equal(['1', '2', '2', null]);
    }
  });

  it('are not written while a member runs version 0.3.0', async () => {
    const released = await loadReleasedNode();
    const program = (node: number) => (node === 2 ? released : undefined);
    const ring = await new SimRing(1, { nodes: 3, program }).bootstrap();
    await ring.time.advance(1000);
    for (const at of range(10)) await ring.run(0, 'HSET', `hash${at}`, 'a', 1, 'b', 2);
    await ring.time.advance(1000);
    expect(await info(ring, 'records', 2)).to.equal(30);
  });
});
