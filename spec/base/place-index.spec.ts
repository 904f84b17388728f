import { expect } from 'chai';
import fc from 'fast-check';
import { PlaceIndex } from '../../lib/base/place-index.ts';

describe('OffsetIndex', () => {
  it('returns the same offsets from a batch lookup as from individual lookups', () => {
    // A narrow range of hashes forces collisions.
    const hashes = fc.array(fc.nat(60), { maxLength: 80 });
    fc.assert(
      fc.property(hashes, hashes, (held, asked) => {
        const index = new PlaceIndex();
        held.forEach((hash, place) => {
          index.insert(hash, place);
        });
        const alone = asked
          .map((hash) => index.first(hash))
          .flatMap((cell) => (cell < 0 ? [] : [index.placeAt(cell)]));
        const together = Uint32Array.from(asked);
        const count = index.firstPlaces(together, asked.length, together);
        expect([...together.subarray(0, count)]).to.deep.equal(alone);
      }),
    );
  });
});
