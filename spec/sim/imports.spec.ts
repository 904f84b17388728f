import { expect } from 'chai';
import { peerKinds } from '../../lib/cluster/transport/peer-messages.ts';
import { simulateImports } from './imports.ts';
import { SimRedis, sourceKeys } from './sim-redis.ts';
import { SimRing } from './sim-ring.ts';

describe('a live import under faults', () => {
  for (let seed = 1; seed <= 9; seed += 1) {
    it(`ends with the source's data (seed ${seed})`, async () => {
      expect((await simulateImports(seed)).failures).to.deep.equal([]);
    });
  }
});

describe('a live import that loses its position', () => {
  let source: SimRedis;
  let ring: SimRing;

  beforeEach(async () => {
    source = new SimRedis();
    for (const key of sourceKeys) source.push(key);
    ring = await new SimRing(1, { nodes: 3, source }).bootstrap();
    expect(await ring.run(0, 'REPLICAOF', 'source', 6379)).to.equal('+OK');
    await expectSourceData();
  });

  async function expectSourceData(): Promise<void> {
    const hasCaughtUp = async () =>
      `${await ring.run(0, 'ROLE')}`.endsWith(`,connected,${source.offset}`);
    await ring.until(hasCaughtUp, 200_000, 'the import has caught up');
    for (const key of sourceKeys)
      expect(await ring.run(1, 'LRANGE', key, 0, -1), key).to.deep.equal(
        source.lists.get(key)?.items ?? [],
      );
  }

  it('does not repeat a write whose outcome is unknown', async () => {
    for (const kind of [peerKinds.commit, peerKinds.replicate]) ring.droppedKinds.add(kind);
    source.push('a');
    await ring.time.advance(5000);
    ring.droppedKinds.clear();
    await expectSourceData();
    expect(source.fullSyncs).to.be.above(1);
  });

  it('removes a key that the source deleted before the new snapshot', async () => {
    source.isReachable = false;
    await ring.time.advance(100);
    source.lists.delete('a');
    source.push('b');
    source.dropBacklog();
    source.isReachable = true;
    await expectSourceData();
  });
});
