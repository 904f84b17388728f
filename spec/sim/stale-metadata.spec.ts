/** Tests a new coordinator that has missed the deletion of a collection. */

import { expect } from 'chai';
import { Replica } from '../../lib/storage/replica/replica.ts';
import { repairKinds } from '../support/repair-kinds.ts';
import { SimRing } from './sim-ring.ts';
import { withoutDefaultFencing } from './unfenced.ts';

describe('a new coordinator with the metadata of a deleted collection, but no elements', () => {
  const { mergeIfFits } = Replica.prototype;
  afterEach(() => {
    Replica.prototype.mergeIfFits = mergeIfFits;
  });

  it('finds the key missing after a quorum read that repaired nothing', expectKeyMissing);

  it('does so without fencing too', () => withoutDefaultFencing(expectKeyMissing));

  async function expectKeyMissing() {
    const ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    for (const kind of repairKinds) ring.droppedKinds.add(kind);
    // The first node takes over this key if the third fails.
    let key = '';
    for (let at = 0; key === ''; at += 1) {
      const { owners } = (await ring.run(0, 'DYN.EXPLAIN', `k${at}`)) as {
        owners: { node: string }[];
      };
      if (owners.map(({ node }) => node).join() === 'n3,n1,n2') key = `k${at}`;
    }
    ring.cut(2, 0);
    ring.cut(0, 2);
    await ring.time.advance(3000);
    expect(await ring.run(2, 'SADD', key, 'member')).to.equal(1);
    // Read repair copies only the metadata record.
    expect(await ring.run(0, 'TYPE', key)).to.equal('+set');
    await ring.time.advance(1000);
    expect(await ring.run(2, 'DEL', key)).to.equal(1);
    ring.crash(2, 'process');
    await ring.time.advance(3000);

    // Read repair is optional: a node skips it under load, or while the key has an open proposal.
    Replica.prototype.mergeIfFits = (_, incoming) => incoming;
    // A request that is refused after its quorum read writes nothing back either.
    const connection = ring.connect(0);
    await ring.time.run(connection.send('DYN.QUORUM', 'W', 3));
    const add = "return redis.call('SADD', KEYS[1], 'other')";
    expect(await ring.time.run(connection.send('EVAL', add, 1, key))).to.match(/^-UNAVAILABLE/);
    expect(await ring.run(0, 'EXPIRE', key, 100)).to.equal(0);
  }
});
