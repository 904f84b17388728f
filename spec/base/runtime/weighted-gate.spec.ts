import { expect } from 'chai';
import fc from 'fast-check';
import { WeightedSemaphore } from '../../../lib/base/runtime/weighted-gate.ts';

describe('WeightedSemaphore', () => {
  const weightMax = 10;
  const work = fc.record({
    weight: fc.integer({ min: 1, max: 2 * weightMax }),
    steps: fc.nat(5),
    fails: fc.boolean(),
  });

  it('starts tasks in order, and only while the weight in flight is below the limit', async () => {
    const property = fc.asyncProperty(fc.array(work, { maxLength: 30 }), async (works) => {
      const gate = new WeightedSemaphore(weightMax);
      const begun: number[] = [];
      let underWay = 0;
      let mostBefore = 0;
      const runs = works.map(({ weight, steps, fails }, at) =>
        gate.run(weight, async () => {
          begun.push(at);
          mostBefore = Math.max(mostBefore, underWay);
          underWay += weight;
          for (let step = 0; step < steps; step += 1) await Promise.resolve();
          underWay -= weight;
          if (fails) throw new Error('it has failed');
        }),
      );
      const ends = await Promise.allSettled(runs);
      expect(ends.map(({ status }) => status === 'rejected')).to.deep.equal(
        works.map(({ fails }) => fails),
      );
      expect(begun).to.deep.equal([...works.keys()]);
      expect(mostBefore).to.be.below(weightMax);
    });
    await fc.assert(property, { numRuns: 300, seed: 1 });
  });
});
