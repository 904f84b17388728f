import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { elementRecordKey } from '../../../lib/storage/records/record-key.ts';
import { largeCollectionSize } from '../../../lib/storage/replica/collections/collection-discovery.ts';
import { ReplicaHarness, recordKeyOf } from './replica-harness.ts';

describe('CollectionPreloader', () => {
  for (const [title, count, inMemory] of [
    ['preloads a large collection after startup', largeCollectionSize, largeCollectionSize],
    ['does not preload a small collection', 100, 0],
  ] as const) {
    it(title, async () => {
      const harness = await ReplicaHarness.started(1);
      const meta = recordKeyOf('board');
      const elements = Array.from({ length: count }, (_, n) => {
        const dot = { actor: 1, timestamp: n + 1 };
        const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('12345678'))] };
        return { recordKey: elementRecordKey(meta, 'sortedSet', Buffer.from(`${n}`)), record };
      });
      await harness.run(harness.replica.staging.merge(elements, noop, 'peer'));
      await harness.crash();
      await harness.run(harness.store.verified);
      await harness.time.advance(1000);
      expect(harness.replica.elements.collections.countOf(meta)).to.equal(inMemory);
      await harness.end();
    });
  }
});
