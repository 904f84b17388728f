/** COPY of large collections under cache pressure and while their owners change. */
import { expect } from 'chai';
import { SimRing } from './sim-ring.ts';

describe('COPY of a large hash', () => {
  it('succeeds when concurrent copies evict the source from the cache', async () => {
    const ring = await new SimRing(77, { nodes: 3 }).bootstrap();
    const count = 1050;
    const fields = Array.from({ length: count }, (_, at) => [
      `field${at}`,
      'long'.repeat(10),
    ]).flat();
    const keys = ['a', 'b', 'c', 'd', 'e', 'f', 'g', 'h'];
    for (const key of keys) await ring.run(0, 'HSET', key, ...fields);
    const copies = keys.map((key) => ring.begin(0, ring.session(0), 'COPY', key, `${key}2`));
    for (const copy of copies) expect(await ring.time.run(copy)).to.equal(1);
    for (const key of keys) expect(await ring.run(0, 'HLEN', `${key}2`)).to.equal(count);
  });

  it('returns the full copy through an owner that cached the old key and missed the COPY', async () => {
    const directives = { 'hint-quota-bytes': '0' };
    const ring = await new SimRing(79, { nodes: 3, directives }).bootstrap();
    const keys = Array.from({ length: 12 }, (_, at) => `key${at}`);
    const fields = Array.from({ length: 1001 }, (_, at) => [at, 'x']).flat();
    await ring.run(1, 'HSET', 'source', ...fields);
    for (const key of keys) await ring.run(0, 'HSET', key, 'old', 1);
    for (const key of keys) await ring.run(0, 'HLEN', key);
    const heal = ring.isolateFirstNode();
    await ring.time.advance(3000);
    for (const key of keys) await ring.run(1, 'COPY', 'source', key, 'REPLACE');
    heal();
    for (let round = 0; round < 100; round += 1) {
      await ring.time.advance(50);
      for (const key of keys) expect(await ring.run(1, 'HLEN', key), key).to.equal(1001);
    }
  });

  it('transfers every chunk of a copied hash to a joining node', async () => {
    const directives = { quorum: '3 1 1', partitions: '8' };
    const ring = await new SimRing(78, { nodes: 2, machines: 3, directives }).bootstrap();
    const lengths = [40, 100, 160, 220];
    for (const length of lengths) {
      const fields = Array.from({ length: 1001 }, (_, at) => [at, 'x'.repeat(length)]).flat();
      await ring.run(0, 'HSET', 'source', ...fields);
      expect(await ring.run(0, 'COPY', 'source', `copy${length}`)).to.equal(1);
    }
    await ring.time.run(ring.join(2, [0]));
    const isDone = async () => (await ring.info(2)).get('ring_transition') === '0';
    await ring.until(isDone, 60_000, 'the layout change has finished');
    for (const other of [0, 1]) ring.crash(other, 'process');
    await ring.time.advance(5000);
    for (const length of lengths) {
      expect(await ring.run(2, 'HLEN', `copy${length}`), `values of ${length} bytes`).to.equal(
        1001,
      );
    }
  });
});
