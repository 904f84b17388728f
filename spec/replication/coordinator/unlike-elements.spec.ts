import { expect } from 'chai';
import fc from 'fast-check';
import { noop } from '../../../lib/base/later.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { encodeRecord } from '../../../lib/model/causal/record-codec.ts';
import { findDifferingElements } from '../../../lib/replication/coordinator/reads/unlike-elements.ts';
import { elementRecordKey } from '../../../lib/storage/records/place.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { placeOf, ReplicaRig } from '../../storage/replica/replica-rig.ts';

const recordOf = (stamp: number): Record => {
  const dot = { actor: 1, stamp };
  return { vv: [dot], siblings: [plainSibling(dot, Buffer.from(`${stamp}`))] };
};

describe('findDifferingElements', () => {
  it('returns exactly the elements of a page that are missing or different locally', async () => {
    const time = new VirtualTime(1);
    const rig = await ReplicaRig.started(0, time);
    // The timestamp of each element's last write, or 0 if the element is absent.
    const stamps = fc.array(fc.nat({ max: 2 }), { minLength: 1, maxLength: 40 });
    let tried = 0;
    await fc.assert(
      fc.asyncProperty(stamps, stamps, async (here, there) => {
        tried += 1;
        const head = placeOf(`key ${tried}`);
        const places = Array.from({ length: 40 }, (_, at) =>
          elementRecordKey(head, 'set', Buffer.from(String(at).padStart(2, '0'))),
        );
        const own = places.flatMap((place, at) => {
          const stamp = here[at] ?? 0;
          return stamp === 0 ? [] : [{ recordKey: place, record: recordOf(stamp) }];
        });
        await time.run(Promise.resolve(rig.replica.staging.merge(own, noop, 'another')));
        const page = places.flatMap(({ storageKey }, at) => {
          const stamp = there[at] ?? 0;
          const element = storageKey.subarray(head.storageKey.length);
          return stamp === 0 ? [] : [{ element, record: encodeRecord(recordOf(stamp)), at }];
        });
        const unlike = await time.run(findDifferingElements(rig.store, head, page));
        expect(unlike).to.deep.equal(page.filter(({ at }) => here[at] !== there[at]));
      }),
      { seed: 1, numRuns: 50 },
    );
    await rig.end();
  });
});
