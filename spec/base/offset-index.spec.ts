import { expect } from 'chai';
import * as fc from 'fast-check';
import { OffsetIndex } from '../../lib/base/offset-index.ts';

describe('OffsetIndex', () => {
  it('returns the same offsets from a batch lookup as from individual lookups', async () => {
    // A narrow range of hashes forces collisions.
    const hashes = fc.array(fc.nat(60), { maxLength: 80 });
    await fc.assert(
      fc.property(hashes, hashes, (inserted, queried) => {
        const index = new OffsetIndex();
        inserted.forEach((hash, offset) => {
          index.insert(hash, offset);
        });
        const individual = queried
          .map((hash) => index.first(hash))
          .flatMap((cell) => (cell < 0 ? [] : [index.offsetAt(cell)]));
        const batch = Uint32Array.from(queried);
        const count = index.firstOffsets(batch, queried.length, batch);
        expect([...batch.subarray(0, count)]).to.deep.equal(individual);
      }),
    );
  });
});
