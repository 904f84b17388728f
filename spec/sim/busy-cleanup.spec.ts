/** The removal of dead rows must not disturb a key that is deleted and created again all the time. */

import { expect } from 'chai';
import { CollectionManager } from '../../lib/storage/replica/collections/collection-manager.ts';
import { SimRing } from './sim-ring.ts';

describe('cleaning up after a busy collection', () => {
  let ring: SimRing;
  /** The first node coordinates it. Its fields are counters, which always have rows. */
  let key: string;

  beforeEach(async () => {
    ring = await new SimRing(1, { nodes: 3 }).bootstrap();
    await ring.time.advance(6000);
    for (let at = 0, coordinator = ''; coordinator !== 'n1'; at += 1) {
      key = `key${at}`;
      [coordinator = ''] = (await ring.run(0, 'DYN.RING', 'OWNERS', key)) as string[];
    }
  });

  it('evicts no collection if a row is purged while its successor is proposed', async () => {
    await ring.run(0, 'HINCRBY', key, 'field', 5);
    await ring.run(0, 'DEL', key);
    const { prototype } = CollectionManager;
    const { invalidate } = prototype;
    let evictions = 0;
    prototype.invalidate = function (this: CollectionManager, recordKey) {
      evictions += 1;
      invalidate.call(this, recordKey);
    };
    try {
      for (const peer of ['n2', 'n3']) ring.network.hold('n1', peer);
      const reply = ring.connect(0).send('HINCRBY', key, 'field', 1);
      await ring.time.advance(120);
      expect((await ring.info(0)).get('records'), 'only the tombstone').to.equal('1');
      for (const peer of ['n2', 'n3']) ring.network.release('n1', peer);
      expect(await ring.time.run(reply)).to.equal(1);
    } finally {
      prototype.invalidate = invalidate;
    }
    expect(evictions).to.equal(0);
    expect(await ring.run(1, 'HGETALL', key)).to.deep.equal({ field: '1' });
    expect((await ring.info(0)).get('records')).to.equal('2');
  });

  it('does not make a replica take the slot over to reconcile the key', async () => {
    ring.at(2).disk.slowness = 5;
    for (let at = 0; at < 300; at += 1) {
      await ring.run(0, 'HINCRBY', key, `field${at}`, 1);
      await ring.run(0, 'DEL', key);
    }
    for (const replica of [1, 2])
      expect((await ring.info(replica)).get('slot_elections')).to.equal('0');
  });
});
