import { expect } from 'chai';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { snapshotActor } from '../../../lib/storage/records/base-snapshots.ts';
import { chunkRecordKey, elementRecordKey } from '../../../lib/storage/records/record-key.ts';
import { DeadElementCleaner } from '../../../lib/storage/replica/dead-element-cleaner.ts';
import { ReplicaHarness, recordKeyOf } from './replica-harness.ts';

describe('DeadElementCleaner', () => {
  it('excludes unreferenced snapshot chunks from the version vector of the elements', async () => {
    const harness = await ReplicaHarness.started(1);
    const { replica, store, time } = harness;
    const meta = recordKeyOf('scores');
    const dot = { actor: 8, timestamp: 5 };
    const snapshot = { actor: snapshotActor(dot.actor), timestamp: 6 };
    const element = elementRecordKey(meta, 'set', Buffer.from('ann'));
    const chunk = chunkRecordKey(meta, snapshot, 0);
    for (const [recordKey, by] of [[element, dot] as const, [chunk, snapshot] as const]) {
      const record = { vv: [by], siblings: [plainSibling(by, Buffer.from('any'))] };
      await harness.run(replica.merge(recordKey, record));
    }
    const cleaner = new DeadElementCleaner(replica, store, time.system(), () => false);
    expect(await harness.run(cleaner.elementVersionVector(meta))).to.deep.equal([dot]);
    await harness.end();
  });
});
