import { expect } from 'chai';
import { defaultBulkLimits } from '../../../lib/commands/core/bulk-limits.ts';
import { encodeDump } from '../../../lib/redis/rdb/dump.ts';
import { isChunkKey } from '../../../lib/storage/engine/element-keys.ts';
import { keyFamilies } from '../../../lib/storage/engine/keys.ts';
import { SimRing } from '../../sim/sim-ring.ts';

const size = 800;
const itemsFrom = (first: number, length: number): string[] =>
  Array.from({ length }, (_, at) => `job${first + at}`.padEnd(100, '.'));

async function ringWithQueue(nodes: number): Promise<SimRing> {
  const ring = await new SimRing(1, {
    nodes,
    directives: { appendfsync: 'always' },
    bulkLimits: {
      ...defaultBulkLimits,
      maxUnchunkedElements: 50,
      chunkBytes: 1000,
      minBulkRemoval: 500,
    },
  }).bootstrap();
  await ring.run(0, 'RESTORE', 'q', 1e9, encodeDump({ type: 'list', items: itemsFrom(0, size) }));
  return ring;
}

/** Returns the keys of the last node's chunks, once the background work is done. */
async function chunksOf(ring: SimRing): Promise<string[]> {
  await ring.time.advance(5000);
  const keys = [
    ...ring
      .at(ring.present.length - 1)
      .disk.recovered()
      .keys(),
  ];
  return keys.filter((text) => {
    const key = Buffer.from(text, 'latin1');
    return key[0] === keyFamilies.data && isChunkKey(key);
  });
}

async function pop(ring: SimRing, first: number, count: number): Promise<void> {
  for (let at = first; at < first + count; at += 20)
    expect(await ring.run(0, 'LPOP', 'q', 20)).to.deep.equal(itemsFrom(at, 20));
}

describe('a restored queue', () => {
  for (const nodes of [1, 3]) {
    it(`frees its chunks as it drains, on ${nodes} node(s)`, async () => {
      const ring = await ringWithQueue(nodes);
      const whole = await chunksOf(ring);
      await pop(ring, 0, 300);
      expect(await chunksOf(ring)).to.deep.equal(whole);
      await pop(ring, 300, 200);
      expect((await chunksOf(ring)).length).to.be.within(1, whole.length / 2);
      for (const node of ring.present) ring.crash(node, 'power');
      await ring.startAll();
      await ring.time.advance(3000);
      expect(await ring.run(0, 'LRANGE', 'q', 0, -1)).to.deep.equal(itemsFrom(500, 300));
      await pop(ring, 500, 260);
      expect((await chunksOf(ring)).length).to.be.within(1, whole.length / 8);
      expect(await ring.run(0, 'LRANGE', 'q', 0, -1)).to.deep.equal(itemsFrom(760, 40));
      expect(await ring.run(0, 'TTL', 'q')).to.be.above(0);
    });
  }

  it('frees its first chunks although it is refilled', async () => {
    const ring = await ringWithQueue(3);
    const whole = await chunksOf(ring);
    for (let at = 0; at < 1000; at += 20) {
      await ring.run(1, 'RPUSH', 'q', ...itemsFrom(size + at, 20));
      await pop(ring, at, 20);
      await ring.time.advance(50);
    }
    expect(whole).to.not.have.length(0);
    expect((await chunksOf(ring)).filter((key) => whole.includes(key))).to.deep.equal([]);
    expect(await ring.run(2, 'LRANGE', 'q', 0, -1)).to.deep.equal(itemsFrom(1000, size));
  });

  it('keeps its chunks while an owner is down', async () => {
    const ring = await ringWithQueue(3);
    const whole = await chunksOf(ring);
    ring.crash(1, 'process');
    await ring.time.advance(3000);
    await pop(ring, 0, 600);
    expect(await chunksOf(ring)).to.deep.equal(whole);
  });
});
