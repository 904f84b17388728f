import { expect } from 'chai';
import * as fc from 'fast-check';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { elementRecordKey } from '../../../lib/storage/records/record-key.ts';
import { PendingWrite, PendingWriteOverlay } from '../../../lib/storage/replica/rows/overlay.ts';
import { recordKeyOf } from './replica-harness.ts';

const keys = ['a', 'b', 'c'];

describe('PendingWriteOverlay', () => {
  it('returns exactly the latest uncommitted element rows of a collection', async () => {
    const write = fc.record({ key: fc.constantFrom(...keys), name: fc.constantFrom('', 'x', 'y') });
    const step = fc.oneof(
      { arbitrary: write, weight: 6 },
      { arbitrary: fc.constant('commit' as const), weight: 5 },
      fc.constant('fail' as const),
    );
    const property = fc.property(fc.array(step, { maxLength: 40, size: 'max' }), (steps) => {
      const overlay = new PendingWriteOverlay();
      const open: { key: string; name: string; pending: PendingWrite }[] = [];
      for (const one of steps) {
        if (one === 'fail') {
          overlay.clear();
          open.length = 0;
        } else if (one === 'commit') {
          for (const { pending } of open.splice(0, 1)) overlay.remove(pending);
        } else {
          const meta = recordKeyOf(one.key);
          const recordKey = one.name === '' ? meta : elementRecordKey(meta, 'set', one.name);
          const pending = new PendingWrite(recordKey, Buffer.of(1), { low: 0, high: 0 }, noop);
          overlay.add(pending);
          open.push({ ...one, pending });
        }
        for (const key of keys) {
          const elements = open.filter((row) => row.key === key && row.name !== '');
          const newest = new Map(elements.map(({ name, pending }) => [name, pending]));
          expect(overlay.elementsOf(recordKeyOf(key))).to.have.members([...newest.values()]);
        }
      }
    });
    await fc.assert(property);
  });
});
