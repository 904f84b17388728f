import { expect } from 'chai';
import * as fc from 'fast-check';
import { forEachConcurrently } from '../../../lib/base/runtime/for-each-concurrently.ts';

const waitMicrotasks = async (count: number): Promise<void> => {
  for (let index = 0; index < count; index += 1) await Promise.resolve();
};

describe('forEachConcurrently', () => {
  it('runs each item once, in order, within the concurrency limit', async () => {
    const items = fc.array(fc.nat(20), { maxLength: 30 });
    await fc.assert(
      fc.property(items, fc.integer({ min: 1, max: 5 }), async (lengths, count) => {
        const started: number[] = [];
        let inFlight = 0;
        let peak = 0;
        await forEachConcurrently([...lengths.entries()], count, async ([at, length]) => {
          started.push(at);
          inFlight += 1;
          peak = Math.max(peak, inFlight);
          await waitMicrotasks(length);
          inFlight -= 1;
        });
        expect(started).to.deep.equal([...lengths.keys()]);
        expect(peak).to.equal(Math.min(count, lengths.length));
        expect(inFlight).to.equal(0);
      }),
    );
  });

  it('throws the first error after all started calls have finished', async () => {
    const ended: number[] = [];
    const error = await forEachConcurrently([3, 1, 9, 4, 5], 3, async (length) => {
      await waitMicrotasks(length);
      ended.push(length);
      if (length < 4) throw new Error(`${length}`);
    }).catch((reason: unknown) => reason);
    expect(String(error)).to.equal('Error: 1');
    expect(ended).to.deep.equal([1, 3, 9]);
  });
});
