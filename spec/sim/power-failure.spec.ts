import { expect } from 'chai';
import { repairKinds } from '../support/repair-kinds.ts';
import { SimRing } from './sim-ring.ts';

describe('a power failure of all nodes', () => {
  it('keeps a transaction whole that has survived only on the most distant owner', async () => {
    const ring = await new SimRing(1, { nodes: 3, directives: { partitions: '16' } }).bootstrap();
    await ring.time.advance(2000);
    const names = (await ring.run(0, 'DYN.RING', 'OWNERS', 'k')) as readonly string[];
    const [first = 0, second = 0, survivor = 0] = names.map((name) => Number(name.slice(1)) - 1);
    await ring.run(first, 'MSET', '{k}a', '', '{k}b', '');
    await ring.time.advance(100);
    for (const node of ring.present) await ring.time.run(ring.at(node).disk.sync());
    for (const kind of repairKinds) ring.droppedKinds.add(kind);

    // These disks acknowledge batches and watermarks that the power failure then erases.
    const restores = [first, second].map((node) => {
      const { disk } = ring.at(node);
      const { batch, files } = disk;
      const { write } = files;
      disk.batch = async () => {};
      files.write = async () => {};
      return () => {
        disk.batch = batch;
        files.write = write;
      };
    });
    await ring.run(first, 'MSET', '{k}a', 'half ', '{k}b', 'half ');
    await ring.time.advance(200);
    await ring.time.run(ring.at(survivor).disk.sync());
    for (const node of ring.present) ring.crash(node, 'power');
    for (const restore of restores) restore();

    ring.network.setExtraLatency(ring.at(survivor).host, 10);
    await ring.startAll();
    await ring.time.advance(2000);
    // An owner that had noticed a loss would make the election wait for all votes in any case.
    for (const node of ring.present)
      expect((await ring.info(node)).get('lost_records')).to.equal('0');
    await ring.run(first, 'APPEND', '{k}a', 'later');
    ring.droppedKinds.clear();
    await ring.time.advance(30_000);
    expect(await ring.run(first, 'MGET', '{k}a', '{k}b')).to.deep.equal(['half later', 'half ']);
  });
});
