import { expect } from 'chai';
import { noop } from '../../../lib/base/later.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { elementRecordKey } from '../../../lib/storage/records/place.ts';
import { largeCollectionSize } from '../../../lib/storage/replica/collections/found-keys.ts';
import { placeOf, ReplicaRig } from './replica-rig.ts';

describe('CollectionPreloader', () => {
  for (const [title, count, inMemory] of [
    ['preloads a large collection after startup', largeCollectionSize, largeCollectionSize],
    ['does not preload a small collection', 100, 0],
  ] as const) {
    it(title, async () => {
      const rig = await ReplicaRig.started(1);
      const head = placeOf('board');
      const elements = Array.from({ length: count }, (_, n) => {
        const dot = { actor: 1, stamp: n + 1 };
        const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('12345678'))] };
        return { recordKey: elementRecordKey(head, 'sortedSet', Buffer.from(`${n}`)), record };
      });
      await rig.run(rig.replica.staging.merge(elements, noop, 'peer'));
      await rig.crash();
      await rig.run(rig.store.verified);
      await rig.time.advance(1000);
      expect(rig.replica.elements.collections.countOf(head)).to.equal(inMemory);
      await rig.end();
    });
  }
});
