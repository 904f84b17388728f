import { expect } from 'chai';
import { Deferred, noop } from '../../../lib/base/maybe-promise.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import type { Store } from '../../../lib/storage/engine/store.ts';
import { FlushTimestamps } from '../../../lib/storage/records/flush-timestamps.ts';
import { elementRecordKey } from '../../../lib/storage/records/record-key.ts';
import type { Collection } from '../../../lib/storage/replica/collections/collection.ts';
import {
  CollectionManager,
  type CollectionManagerOptions,
} from '../../../lib/storage/replica/collections/collection-manager.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { ReplicaHarness, recordKeyOf } from './replica-harness.ts';

const maxBytes = 100_000;

/** Creates a manager with no storage, so an evicted collection comes back as a new, empty one. */
function emptyCollections(): CollectionManager {
  const flushed = FlushTimestamps.none(1);
  const options: Partial<CollectionManagerOptions> = {
    system: new VirtualTime(1).system(),
    maxBytes,
    flushed: () => flushed,
    mayHoldElements: () => false,
  };
  return new CollectionManager({ derived: {} } as Store, options as CollectionManagerOptions);
}

function use(
  collections: CollectionManager,
  name: string,
  elements: number,
): Collection | undefined {
  const meta = recordKeyOf(name);
  const collection = collections.find(meta, undefined);
  for (let n = 0; n < elements; n += 1) collection?.of(1).set(`${n}`, 'x');
  collections.elementChanged(elementRecordKey(meta, 'hash', Buffer.from('none')), undefined);
  return collection;
}

describe('collection cache', () => {
  it('keeps a recently used collection while evicting others to stay within budget', () => {
    const collections = emptyCollections();
    const used = use(collections, 'used', 100);
    for (let n = 0; n < 1000; n += 1) {
      use(collections, `small:${n}`, 1);
      expect(use(collections, 'used', 0)).to.equal(used);
    }
    expect(collections.bytes).to.be.below(maxBytes + 2000);
  });

  it('releases the key of the last written element once the write commits', async () => {
    const harness = await ReplicaHarness.started(1);
    const { staging, elements } = harness.replica;
    const meta = recordKeyOf('session');
    await harness.run(elements.collections.load(meta, undefined));
    const recordKey = elementRecordKey(meta, 'hash', Buffer.from('seen'));
    const dot = { actor: 8, timestamp: 5 };
    const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('now'))] };
    const latest = () => elements.collections.peek(meta)?.lastUncommitted;
    // The callback runs just before the write, so look at the collection a microtask later.
    const uncommitted = new Deferred<unknown>();
    const onMerged = () => queueMicrotask(() => uncommitted.resolve(latest()));
    await harness.run(staging.merge([{ recordKey, record }], onMerged, 'peer'));
    expect(await uncommitted).to.equal(recordKey);
    expect([elements.collections.countOf(meta), latest()]).to.deep.equal([1, undefined]);
    await harness.end();
  });

  it("does not keep a peer's element that the fenced store has rejected", async () => {
    const harness = await ReplicaHarness.started(1);
    const { staging, elements } = harness.replica;
    const meta = recordKeyOf('session');
    const receive = (name: string) => {
      const dot = { actor: 8, timestamp: 5 };
      const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from('x'))] };
      const recordKey = elementRecordKey(meta, 'hash', Buffer.from(name));
      const stored = (async () => staging.merge([{ recordKey, record }], noop, 'peer'))();
      return harness.run(stored.then(() => 'stored').catch(({ code }) => code));
    };
    const count = async () => {
      await harness.run(elements.collections.load(meta, undefined));
      return elements.collections.countOf(meta);
    };
    expect(await receive('first')).to.equal('stored');
    harness.disk.setFreeBytes(0);
    expect(await receive('failed')).to.equal('unknown');
    expect(await count()).to.equal(1);
    expect(await receive('rejected')).to.equal('full');
    expect(await count()).to.equal(1);
    await harness.end();
  });
});
