import { expect } from 'chai';
import * as fc from 'fast-check';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { plainSibling, type Record } from '../../../lib/model/causal/record.ts';
import { encodeRecord } from '../../../lib/model/causal/record-codec.ts';
import { findDifferingElements } from '../../../lib/replication/reads/differing-elements.ts';
import { elementRecordKey } from '../../../lib/storage/records/record-key.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';
import { ReplicaHarness, recordKeyOf } from '../../storage/replica/replica-harness.ts';

const recordOf = (timestamp: number): Record => {
  const dot = { actor: 1, timestamp };
  return { vv: [dot], siblings: [plainSibling(dot, Buffer.from(`${timestamp}`))] };
};

describe('findDifferingElements', () => {
  it('returns exactly the elements of a page that are missing or different locally', async () => {
    const time = new VirtualTime(1);
    const harness = await ReplicaHarness.started(0, time);
    // The timestamp of each element's last write, or 0 if the element is absent.
    const timestamps = fc.array(fc.nat({ max: 2 }), { minLength: 1, maxLength: 40 });
    let runs = 0;
    await fc.assert(
      fc.property(timestamps, timestamps, async (local, remote) => {
        runs += 1;
        const meta = recordKeyOf(`key ${runs}`);
        const recordKeys = Array.from({ length: 40 }, (_, at) =>
          elementRecordKey(meta, 'set', Buffer.from(String(at).padStart(2, '0'))),
        );
        const own = recordKeys.flatMap((recordKey, at) => {
          const timestamp = local[at] ?? 0;
          return timestamp === 0 ? [] : [{ recordKey, record: recordOf(timestamp) }];
        });
        await time.run(Promise.resolve(harness.replica.staging.merge(own, noop, 'another')));
        const page = recordKeys.flatMap(({ storageKey }, at) => {
          const timestamp = remote[at] ?? 0;
          const element = storageKey.subarray(meta.storageKey.length);
          return timestamp === 0
            ? []
            : [{ element, record: encodeRecord(recordOf(timestamp)), at }];
        });
        const differing = await time.run(findDifferingElements(harness.store, meta, page));
        expect(differing).to.deep.equal(page.filter(({ at }) => local[at] !== remote[at]));
      }),
      { seed: 1, numRuns: 50 },
    );
    await harness.end();
  });
});
