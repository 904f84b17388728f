/** Nodes whose free disk space has fallen to the reserve. */
import { expect } from 'chai';
import { SimNode } from './sim-node.ts';
import { SimRing } from './sim-ring.ts';

const kb = 1024;
/** With this much data, the reserve is half of the data plus the free space. */
const large = 'x'.repeat(500 * kb);
const full = 400 * kb;
const exhausted = 200 * kb;
const refused = /^-MISCONF .*no space left on device/;

async function nodeWith(freeBytes: number): Promise<SimNode> {
  const node = await new SimNode(1).start();
  await node.run('MSET', 'large', large, 'a', '1', 'b', '2');
  await node.run('RPUSH', 'list', 'a', 'b', 'c');
  node.disk.setFreeBytes(freeBytes);
  await node.time.advance(2000);
  return node;
}

async function ringWith(nodes: number, fullNodes: readonly number[]): Promise<SimRing> {
  const ring = await new SimRing(1, { nodes }).bootstrap();
  for (let at = 0; at < 12; at += 1) {
    await ring.run(0, 'SET', `old${at}`, 'x'.repeat(100 * kb));
    await ring.run(0, 'HSET', `hash${at}`, 'a', '1', 'b', '2');
  }
  await ring.time.advance(3000);
  for (const node of fullNodes) ring.at(node).disk.setFreeBytes(exhausted);
  await ring.time.advance(3000);
  return ring;
}

describe('a node with a full disk', () => {
  it('refuses new data and accepts deletes, also after a restart', async () => {
    const node = await nodeWith(full);
    for (const key of ['a', 'b']) {
      expect(await node.run('SET', 'new', '1')).to.match(refused);
      expect(await node.run('RPUSH', 'list', 'd')).to.match(refused);
      expect(await node.run('PING')).to.equal('+PONG');
      expect(await node.run('DEL', key)).to.equal(1);
      expect(await node.run('LPOP', 'list')).to.equal(key);
      await node.stop();
      await node.start();
    }
    expect(await node.run('EXISTS', 'new', 'a', 'b')).to.equal(0);
    expect(await node.run('LRANGE', 'list', 0, -1)).to.deep.equal(['c']);
    expect(await node.run('FLUSHALL')).to.equal('+OK');
  });

  it('aborts a transaction that was queued before the disk filled', async () => {
    const node = await nodeWith(1e9);
    const session = node.session();
    const run = (line: string) => node.time.run(node.begin(session, ...line.split(' ')));
    for (const line of ['MULTI', 'DEL a', 'SET new 1']) await run(line);
    node.disk.setFreeBytes(full);
    await node.time.advance(2000);
    expect(await run('EXEC')).to.match(/^-EXECABORT .*MISCONF/);
    expect(await node.run('MGET', 'a', 'new')).to.deep.equal(['1', null]);
  });

  it('runs a script completely or not at all', async () => {
    const set = "redis.call('SET', 'new', KEYS[1])";
    const replace = `redis.call('DEL', KEYS[1]) ${set} return 1`;
    const node = await nodeWith(full);
    expect(await node.run('EVAL', set, 1, 'a')).to.match(refused);
    expect(await node.run('EVAL', replace, 1, 'a')).to.equal(1);
    node.disk.setFreeBytes(exhausted);
    await node.time.advance(2000);
    expect(await node.run('EVAL', replace, 1, 'b')).to.match(refused);
    expect(await node.run('MGET', 'a', 'b', 'new')).to.deep.equal([null, '2', 'a']);
  });

  it('refuses a single write that would use up the reserve', async () => {
    const node = await nodeWith(700 * kb);
    expect(await node.run('SET', 'new', large)).to.match(refused);
    expect(await node.run('SETRANGE', 'new', 5000 * kb, large)).to.match(refused);
    expect(await node.run('COPY', 'large', 'new')).to.match(refused);
    const push = "redis.call('RPUSH', 'list', string.rep('x', 50000))";
    expect(await node.run('EVAL', `for i = 1, 20 do ${push} end`, 0)).to.match(refused);
    expect(await node.run('LLEN', 'list')).to.equal(3);
    expect(await node.run('SETNX', 'new', '1')).to.equal(1);
  });
});

describe('a ring with full disks', () => {
  it('writes around one full member, which catches up once it has space', async () => {
    const ring = await ringWith(3, [2]);
    expect((await ring.info(2)).get('disk_full')).to.equal('1');
    const value = 'y'.repeat(30 * kb);
    for (let at = 0; at < 12; at += 1) {
      expect(await ring.run(at % 3, 'SET', `new${at}`, value)).to.equal('+OK');
      expect(await ring.run(at % 3, 'HSET', `hash${at}`, 'c', value)).to.equal(1);
      expect(await ring.run(at % 3, 'DEL', `old${at}`)).to.equal(1);
      expect(await ring.run(2, 'STRLEN', `new${at}`)).to.equal(value.length);
      expect(await ring.run(2, 'HLEN', `hash${at}`)).to.equal(3);
    }
    expect((await ring.info(2)).get('storage_state')).to.equal('ok');
    const local = async () => ((await ring.run(2, 'DYN.GET', 'new0', 'LOCAL')) as unknown[])[1];
    expect(await local()).to.deep.equal([]);
    ring.at(2).disk.setFreeBytes(Number.POSITIVE_INFINITY);
    await ring.time.advance(30_000);
    expect(await local()).to.deep.equal([value]);
  });

  for (const fullNodes of [
    [1, 2],
    [0, 1, 2],
  ]) {
    it(`accepts only deletes while ${fullNodes.length} of 3 members are full`, async () => {
      const ring = await ringWith(3, fullNodes);
      for (let at = 0; at < 12; at += 1) {
        expect(await ring.run(at % 3, 'SET', `new${at}`, '1')).to.match(refused);
        expect(await ring.run(at % 3, 'DEL', `old${at}`)).to.equal(1);
        expect(await ring.run(at % 3, 'HDEL', `hash${at}`, 'a')).to.equal(1);
      }
      for (const node of fullNodes) ring.at(node).disk.setFreeBytes(Number.POSITIVE_INFINITY);
      await ring.time.advance(3000);
      for (let at = 0; at < 12; at += 1) {
        expect(await ring.run(0, 'SETNX', `new${at}`, '1')).to.equal(1);
        expect(await ring.run(1, 'EXISTS', `old${at}`)).to.equal(0);
      }
    });
  }
});
