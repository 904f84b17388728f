import { expect } from 'chai';
import * as fc from 'fast-check';
import { WeightedSemaphore } from '../../../lib/base/runtime/weighted-semaphore.ts';

describe('WeightedSemaphore', () => {
  const maxWeight = 10;
  const work = fc.record({
    weight: fc.integer({ min: 1, max: 2 * maxWeight }),
    steps: fc.nat(5),
    fails: fc.boolean(),
  });

  it('starts tasks in order, and only while the weight in flight is below the limit', async () => {
    const property = fc.property(fc.array(work, { maxLength: 30 }), async (tasks) => {
      const semaphore = new WeightedSemaphore(maxWeight);
      const started: number[] = [];
      let inFlight = 0;
      let peakAtStart = 0;
      const runs = tasks.map(({ weight, steps, fails }, at) =>
        semaphore.run(weight, async () => {
          started.push(at);
          peakAtStart = Math.max(peakAtStart, inFlight);
          inFlight += weight;
          for (let step = 0; step < steps; step += 1) await Promise.resolve();
          inFlight -= weight;
          if (fails) throw new Error('it has failed');
        }),
      );
      const results = await Promise.allSettled(runs);
      expect(results.map(({ status }) => status === 'rejected')).to.deep.equal(
        tasks.map(({ fails }) => fails),
      );
      expect(started).to.deep.equal([...tasks.keys()]);
      expect(peakAtStart).to.be.below(maxWeight);
    });
    await fc.assert(property, { numRuns: 300, seed: 1 });
  });
});
