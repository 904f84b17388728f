import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { CollectionCatchUp } from '../../../lib/replication/reads/catch-up.ts';
import { ElementReads } from '../../../lib/replication/reads/element-reads.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/record-key.ts';
import { largeCollectionSize } from '../../../lib/storage/replica/collections/collection-discovery.ts';
import { recordKeyOf } from '../../storage/replica/replica-harness.ts';
import { nodeIdOf, ReplicationHarness } from '../replication-harness.ts';

function createElements(
  meta: RecordKey,
  count: number,
): { recordKey: RecordKey; record: Record }[] {
  return Array.from({ length: count }, (_, n) => {
    const dot = { actor: 1, timestamp: n + 1 };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('x'))] };
    return { recordKey: elementRecordKey(meta, 'set', Buffer.from(`${n}`)), record };
  });
}

describe('collection catch-up after a restart', () => {
  it('finishes once large collections are loaded and missed elements are fetched', async () => {
    const harness = await ReplicationHarness.of(3, 'ab', { n: 2, w: 2 });
    const meta = recordKeyOf('large');
    const all = createElements(meta, largeCollectionSize + 10);
    for (const [name, count] of [['a', largeCollectionSize] as const, ['b', all.length] as const]) {
      const { staging } = harness.node(name).deps.replica;
      const held = all.slice(0, count);
      await harness.time.run(Promise.resolve(staging.merge(held, noop, nodeIdOf('a'))));
    }
    const { deps } = harness.node('a');
    const { collections } = deps.replica.elements;
    collections.invalidateAll();
    const catchUp = new CollectionCatchUp(deps, new ElementReads(deps));
    await harness.time.run(Promise.resolve(deps.store.verified));
    deps.replica.preloader.request(meta);
    expect([catchUp.isDone, collections.countOf(meta)]).to.deep.equal([false, 0]);
    await harness.until(() => catchUp.isDone);
    expect(collections.countOf(meta)).to.equal(all.length);
    await harness.end();
  });

  it('finishes immediately when there are no large collections', async () => {
    const harness = await ReplicationHarness.of(3, 'ab', { n: 2, w: 2 });
    const { deps } = harness.node('a');
    const catchUp = new CollectionCatchUp(deps, new ElementReads(deps));
    await harness.time.run(Promise.resolve(deps.store.verified));
    expect(catchUp.isDone).to.equal(true);
    await harness.end();
  });
});
