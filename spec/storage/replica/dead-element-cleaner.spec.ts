import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { plainSibling, siblingKind } from '../../../lib/model/causal/record.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import {
  encodeCollectionMeta,
  snapshotActor,
} from '../../../lib/storage/records/base-snapshots.ts';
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

  it("is given a collection when a peer sends a tombstone that the key's vector covers", async () => {
    const harness = await ReplicaHarness.started(1);
    const { replica } = harness;
    const meta = recordKeyOf('tags');
    const created = { actor: 2, timestamp: 1 };
    const sibling = {
      ...plainSibling(created, encodeCollectionMeta(elementKinds.set, [])),
      kind: siblingKind.collection,
    };
    const vv = [created, { actor: 8, timestamp: 5 }];
    await harness.run(replica.merge(meta, { vv, siblings: [sibling] }));
    const queuedBy = async (member: string, timestamp: number) => {
      const recordKey = elementRecordKey(meta, 'set', Buffer.from(member));
      const record = { vv: [{ actor: 8, timestamp }], siblings: [] };
      await harness.run(replica.staging.merge([{ recordKey, record }], noop, 'peer'));
      return replica.elements.takeTrimmed().map(({ id }) => id);
    };
    expect(await queuedBy('newer', 6)).to.deep.equal([]);
    expect(await queuedBy('covered', 5)).to.deep.equal([meta.id]);
    await harness.end();
  });
});
