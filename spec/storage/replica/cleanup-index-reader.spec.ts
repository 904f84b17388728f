import { expect } from 'chai';
import { emptyBytes } from '../../../lib/base/bytes.ts';
import { cleanupIndexKey } from '../../../lib/storage/engine/keys.ts';
import type { KeyRange } from '../../../lib/storage/engine/storage.ts';
import type { Store } from '../../../lib/storage/engine/store.ts';
import { CleanupIndexReader } from '../../../lib/storage/replica/cleanup-index-reader.ts';
import { recordKeyOf } from './replica-harness.ts';

const rowsCount = 2500;

describe('CleanupIndexReader', () => {
  it('visits due entries in time order without holding a cursor open', async () => {
    const keys = Array.from({ length: rowsCount }, (_, index) =>
      cleanupIndexKey('expired', 1000 + index, recordKeyOf(`key:${index}`).storageKey),
    );
    let open = 0;
    const cursor = ({ from, to }: KeyRange) => {
      const rest = keys.filter((key) => key.compare(from) >= 0 && key.compare(to) < 0);
      open += 1;
      return {
        next: async (count: number) =>
          rest.splice(0, count).map((key) => ({ key, value: emptyBytes })),
        close: async () => {
          open -= 1;
        },
      };
    };
    const seen: Buffer[] = [];
    await new CleanupIndexReader({ cursor } as unknown as Store, 'expired', 1000).forEachDue(
      5000,
      async (some) => {
        expect(open).to.equal(0);
        seen.push(...some);
        return true;
      },
    );
    expect(seen).to.deep.equal(keys);
  });
});
