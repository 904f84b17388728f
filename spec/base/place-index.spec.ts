import { expect } from 'chai';
import fc from 'fast-check';
import { OffsetIndex } from '../../lib/base/place-index.ts';

describe('OffsetIndex', () => {
  it('returns the same offsets from a batch lookup as from individual lookups', () => {
    // A narrow range of hashes forces collisions.
    const hashes = fc.array(fc.nat(60), { maxLength: 80 });
    fc.assert(
      fc.property(hashes, hashes, (held, asked) => {
        const index = new OffsetIndex();
        held.forEach((hash, place) => {
          index.insert(hash, place);
        });
        const alone = asked
          .map((hash) => index.first(hash))
          .flatMap((cell) => (cell < 0 ? [] : [index.offsetAt(cell)]));
        const together = Uint32Array.from(asked);
        const count = index.firstOffsets(together, asked.length, together);
        expect([...together.subarray(0, count)]).to.deep.equal(alone);
      }),
    );
  });
});
