import { expect } from 'chai';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { fillActor } from '../../../lib/storage/records/fills.ts';
import { placeOfCrate, placeOfElement } from '../../../lib/storage/records/place.ts';
import { DeadElements } from '../../../lib/storage/replica/dead-elements.ts';
import { placeOf, ReplicaRig } from './replica-rig.ts';

describe('DeadElementCleaner', () => {
  it('excludes unreferenced snapshot chunks from the version vector of the elements', async () => {
    const rig = await ReplicaRig.started(1);
    const { replica, store, time } = rig;
    const head = placeOf('scores');
    const dot = { actor: 8, stamp: 5 };
    const fill = { actor: fillActor(dot.actor), stamp: 6 };
    const element = placeOfElement(head, 'set', Buffer.from('ann'));
    const crate = placeOfCrate(head, fill, 0);
    for (const [place, by] of [[element, dot] as const, [crate, fill] as const]) {
      const record = { vv: [by], siblings: [plainSibling(by, Buffer.from('any'))] };
      await rig.run(replica.absorb(place, record));
    }
    const dead = new DeadElements(replica, store, time.system(), () => false);
    expect(await rig.run(dead.seenBelow(head))).to.deep.equal([dot]);
    await rig.end();
  });
});
