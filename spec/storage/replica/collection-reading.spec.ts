import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import { noActors } from '../../../lib/storage/records/actor-allocator.ts';
import { elementRecordKey } from '../../../lib/storage/records/record-key.ts';
import { computeRecordStatus } from '../../../lib/storage/records/record-state.ts';
import { encodeRecordRow } from '../../../lib/storage/records/stored-record.ts';
import { Collection } from '../../../lib/storage/replica/collections/collection.ts';
import { CollectionLoader } from '../../../lib/storage/replica/collections/collection-loader.ts';
import { ReplicaHarness, recordKeyOf } from './replica-harness.ts';

describe('CollectionLoader', () => {
  it('applies writes made during a load incrementally and in order', async () => {
    const harness = await ReplicaHarness.started(1);
    const meta = recordKeyOf('hash');
    const collection = new Collection(0);
    const fields = collection.of(elementKinds.hash);
    let timestamp = 0;
    const write = (name: string, value: string): void => {
      timestamp += 1;
      const recordKey = elementRecordKey(meta, 'hash', name);
      const dot = { actor: 8, timestamp };
      const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.from(value))] };
      const stored = { ...computeRecordStatus(record, 0), localActors: noActors, record };
      const row = encodeRecordRow(recordKey.storageKey, stored, harness.time.system().hashes.crc32);
      loader.elementChanged(recordKey, row, undefined);
    };
    let appliedInSteps = 0;
    const runInSlices = async (steps: Iterable<void>): Promise<void> => {
      for (const _ of steps) {
        appliedInSteps = fields.size;
        if (appliedInSteps === 2000) for (const name of ['0', '2999']) write(name, 'later');
      }
    };
    const deps = {
      maxBytes: 1024 * 1024,
      runInSlices,
      onLargeLoad: noop,
      onCorruption: noop,
      isOnlyDataHolder: () => false,
      readRow: () => undefined,
      yieldToOthers: async () => {},
    };
    const { indexes } = harness.replica.elements.collections;
    const loader = new CollectionLoader(harness.store, deps, meta, collection, indexes);
    const read = loader.read();
    for (let name = 0; name < 3000; name += 1) write(`${name}`, 'first');
    expect(await harness.run(read)).to.equal(collection);
    expect(appliedInSteps).to.equal(3000);
    const values = ['0', '1', '2999'].map((name) => fields.get(name));
    expect(values).to.deep.equal(['later', 'first', 'later']);
    await harness.end();
  });
});
