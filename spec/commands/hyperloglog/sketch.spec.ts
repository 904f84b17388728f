import { expect } from 'chai';
import * as fc from 'fast-check';
import { HllSketch } from '../../../lib/model/hyperloglog/sketch.ts';

const maxSparseBytes = 3000;

function sketchOf(elements: readonly (string | number)[], maxBytes = maxSparseBytes): HllSketch {
  const sketch = new HllSketch(undefined, maxBytes);
  for (const element of elements) sketch.add(Buffer.from(String(element)));
  sketch.invalidateCachedCount();
  return sketch;
}

describe('a HyperLogLog', () => {
  for (const size of [0, 1, 10, 100, 1000, 10_000, 100_000]) {
    it(`estimates ${size} distinct elements to within 2%`, () => {
      const elements = Array.from({ length: size }, (_, at) => at);
      expect(Number(sketchOf(elements).count)).to.be.closeTo(size, size * 0.02);
    });
  }

  it('has the same registers in sparse and dense encodings, regardless of insertion order', async () => {
    const elements = fc.array(fc.nat(), { maxLength: 300 });
    await fc.assert(
      fc.property(elements, (added) => {
        const sparse = sketchOf(added);
        const dense = sketchOf([...added, ...added.toReversed()].toSorted(), 18);
        expect(dense.isDense).to.equal(added.length > 0);
        expect(dense.registers).to.deep.equal(sparse.registers);
        sparse.makeDense();
        if (dense.isDense) expect(dense.bytes).to.deep.equal(sparse.bytes);
      }),
      { numRuns: 60 },
    );
  });
});
