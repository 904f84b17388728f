import { expect } from 'chai';
import { findSharedPrefixes } from '../../lib/cluster/status/health-core.ts';
import { slotOf } from '../../lib/model/ring/slots.ts';
import { SimRing } from './sim-ring.ts';

const keysOf = (prefix: string) => Array.from({ length: 30 }, (_, at) => `${prefix}${at}`);

async function countOwnerLists(ring: SimRing, node: number, prefix: string) {
  const lists = new Set();
  for (const key of keysOf(prefix))
    lists.add(String(await ring.run(node, 'DYN.RING', 'OWNERS', key)));
  return lists.size;
}

async function restartWith(ring: SimRing, directives: Record<string, string>) {
  for (const node of ring.present) {
    await ring.time.run(ring.stop(node));
    ring.reconfigured.set(ring.at(node).host, directives);
  }
  await ring.startAll();
}

describe('colocated prefixes', () => {
  it("give a queue's keys the same owners in a new ring", async () => {
    const ring = await new SimRing(1, { nodes: 5 }).bootstrap();
    expect(await countOwnerLists(ring, 3, 'bull:mail:')).to.equal(1);
    expect(await countOwnerLists(ring, 3, 'mail:')).to.be.above(5);
  });

  it('are absent from a ring created with cluster-enabled, even once that is turned off', async () => {
    const directives = { 'cluster-enabled': 'yes' };
    const ring = await new SimRing(1, { nodes: 3, directives }).bootstrap();
    await restartWith(ring, { 'cluster-enabled': 'no' });
    expect(await countOwnerLists(ring, 1, 'bull:mail:')).to.be.above(1);
  });

  it('pass from the creator to the other members and to a node that joins', async () => {
    const ring = new SimRing(1, { nodes: 3, machines: 4 });
    ring.reconfigured.set('n1', { 'colocated-prefixes': 'app:*:' });
    await ring.bootstrap();
    for (const key of keysOf('app:a:')) await ring.run(1, 'SET', key, key);
    await ring.time.run(ring.join(3, [1]));
    await ring.time.advance(10_000);
    expect(await ring.run(3, 'MGET', ...keysOf('app:a:'))).to.deep.equal(keysOf('app:a:'));
    expect(await countOwnerLists(ring, 3, 'app:a:')).to.equal(1);
    expect(await ring.run(3, 'CONFIG', 'GET', 'colocated-prefixes')).to.deep.equal({
      'colocated-prefixes': 'app:*:',
    });
  });

  it('must match on a node that sets them, before it joins and when it restarts', async () => {
    const ring = await new SimRing(1, { nodes: 3, machines: 4 }).bootstrap();
    for (const host of ['n3', 'n4']) ring.reconfigured.set(host, { 'colocated-prefixes': '' });
    await ring.time.run(ring.join(3, [1]));
    expect((await ring.info(0)).get('members')).to.equal('3');
    await ring.time.run(ring.stop(2));
    await ring.time.run(ring.start(2));
    for (const node of [2, 3])
      expect(String(ring.at(node).startError)).to.match(/colocated-prefixes is "" .* with "bull/);
  });

  it('let WAIT count the replicas of many keys', async () => {
    const ring = await new SimRing(1, { nodes: 5 }).bootstrap();
    const owners = (await ring.run(0, 'DYN.RING', 'OWNERS', 'bull:a:')) as string[];
    const nodes = owners.map((name) => Number(name.slice(1)) - 1);
    for (const other of ring.present) if (other !== nodes[2]) ring.cut(other, nodes[2] ?? 0);
    await ring.time.advance(3000);
    const connection = ring.connect(nodes[0] ?? 0);
    for (const key of [...keysOf('bull:a:'), ...keysOf('bull:a:b')])
      await ring.time.run(connection.send('SADD', key, 'x'));
    expect(await ring.time.run(connection.send('WAIT', 2, 300))).to.equal(1);
  });

  for (const nodes of [1, 5]) {
    it(`keep Redis' slots for cluster clients after cluster-enabled is turned on (${nodes} nodes)`, async () => {
      const ring = await new SimRing(1, { nodes }).bootstrap();
      const [early, late] = [keysOf('bull:mail:'), keysOf('queue:')];
      const tagged = ['{bull:mail:}a', '{bull:mail:3}a'];
      for (const key of [...early, ...tagged]) await ring.run(0, 'SET', key, 'x');
      await restartWith(ring, { 'cluster-enabled': 'yes' });
      for (const key of late) await ring.run(0, 'HSET', key, 'f', 'x');
      await ring.run(0, 'DEL', 'bull:mail:0');
      await ring.time.advance(1000);
      const all = [...early.slice(1), ...late, ...tagged];
      for (const key of [...all, 'bull:mail:0']) {
        const slot = slotOf(Buffer.from(key));
        const [master = ''] = (await ring.run(
          0,
          'DYN.RING',
          'OWNERS',
          `{${/{(.*)}/.exec(key)?.[1] ?? key}}`,
        )) as string[];
        const cluster = (...words: (string | number)[]) =>
          ring.run(Number(master.slice(1)) - 1, 'CLUSTER', ...words);
        const expected = all.filter((other) => slotOf(Buffer.from(other)) === slot);
        expect(await cluster('KEYSLOT', key)).to.equal(slot);
        expect(await cluster('COUNTKEYSINSLOT', slot), key).to.equal(expected.length);
        expect(await cluster('GETKEYSINSLOT', slot, 10), key).to.have.members(expected);
      }
      const listed: unknown[] = [];
      for (const node of ring.present) listed.push(await ring.run(node, 'KEYS', '*'));
      expect(listed.flat()).to.have.members(all);
    });
  }

  it('are suggested for the keys that cross-group transactions keep sharing', async () => {
    const ring = await new SimRing(1, { nodes: 5 }).bootstrap();
    const script = "for _, key in ipairs(KEYS) do redis.call('INCR', key) end";
    for (let at = 0; at < 25; at += 1)
      for (const prefix of ['jobs:mail:', 'bull:mail:', `user:${at}:`])
        await ring.run(at % 5, 'EVAL', script, 30, ...keysOf(prefix));
    const report = JSON.parse(String(await ring.run(0, 'DYN.RING', 'REPORT')));
    expect(findSharedPrefixes(report)).to.deep.equal([{ prefix: 'jobs:mail:', transactions: 25 }]);
  });
});
