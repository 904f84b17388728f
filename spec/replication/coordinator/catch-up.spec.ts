import { expect } from 'chai';
import { noop } from '../../../lib/base/later.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { CollectionCatchUp } from '../../../lib/replication/coordinator/reads/catch-up.ts';
import { ElementReads } from '../../../lib/replication/coordinator/reads/element-reads.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/place.ts';
import { largeCollectionSize } from '../../../lib/storage/replica/collections/found-keys.ts';
import { placeOf } from '../../storage/replica/replica-rig.ts';
import { idOf, SmallWorld } from './small-world.ts';

function elementsOf(head: RecordKey, count: number): { recordKey: RecordKey; record: Record }[] {
  return Array.from({ length: count }, (_, n) => {
    const dot = { actor: 1, stamp: n + 1 };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('x'))] };
    return { recordKey: elementRecordKey(head, 'set', Buffer.from(`${n}`)), record };
  });
}

describe('collection catch-up after a restart', () => {
  it('finishes once large collections are loaded and missed elements are fetched', async () => {
    const world = await SmallWorld.of(3, 'ab', { n: 2, w: 2 });
    const head = placeOf('large');
    const all = elementsOf(head, largeCollectionSize + 10);
    for (const [name, count] of [['a', largeCollectionSize] as const, ['b', all.length] as const]) {
      const { staging } = world.node(name).parts.replica;
      const held = all.slice(0, count);
      await world.time.run(Promise.resolve(staging.merge(held, noop, idOf('a'))));
    }
    const { parts } = world.node('a');
    const { collections } = parts.replica.elements;
    collections.invalidateAll();
    const catchUp = new CollectionCatchUp(parts, new ElementReads(parts));
    await world.time.run(Promise.resolve(parts.store.verified));
    parts.replica.preloader.request(head);
    expect([catchUp.isDone, collections.countOf(head)]).to.deep.equal([false, 0]);
    await world.until(() => catchUp.isDone);
    expect(collections.countOf(head)).to.equal(all.length);
    await world.end();
  });

  it('finishes immediately when there are no large collections', async () => {
    const world = await SmallWorld.of(3, 'ab', { n: 2, w: 2 });
    const { parts } = world.node('a');
    const catchUp = new CollectionCatchUp(parts, new ElementReads(parts));
    await world.time.run(Promise.resolve(parts.store.verified));
    expect(catchUp.isDone).to.equal(true);
    await world.end();
  });
});
