import { expect } from 'chai';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { snapshotActor } from '../../../lib/storage/records/fills.ts';
import { chunkRecordKey, elementRecordKey } from '../../../lib/storage/records/place.ts';
import { DeadElementCleaner } from '../../../lib/storage/replica/dead-elements.ts';
import { placeOf, ReplicaRig } from './replica-rig.ts';

describe('DeadElementCleaner', () => {
  it('excludes unreferenced snapshot chunks from the version vector of the elements', async () => {
    const rig = await ReplicaRig.started(1);
    const { replica, store, time } = rig;
    const head = placeOf('scores');
    const dot = { actor: 8, stamp: 5 };
    const fill = { actor: snapshotActor(dot.actor), stamp: 6 };
    const element = elementRecordKey(head, 'set', Buffer.from('ann'));
    const crate = chunkRecordKey(head, fill, 0);
    for (const [place, by] of [[element, dot] as const, [crate, fill] as const]) {
      const record = { vv: [by], siblings: [plainSibling(by, Buffer.from('any'))] };
      await rig.run(replica.merge(place, record));
    }
    const dead = new DeadElementCleaner(replica, store, time.system(), () => false);
    expect(await rig.run(dead.elementVersionVector(head))).to.deep.equal([dot]);
    await rig.end();
  });
});
