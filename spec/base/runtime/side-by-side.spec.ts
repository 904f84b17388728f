import { expect } from 'chai';
import fc from 'fast-check';
import { forEachConcurrently } from '../../../lib/base/runtime/side-by-side.ts';

const turns = async (count: number): Promise<void> => {
  for (let turn = 0; turn < count; turn += 1) await Promise.resolve();
};

describe('forEachConcurrently', () => {
  it('runs each item once, in order, within the concurrency limit', async () => {
    const items = fc.array(fc.nat(20), { maxLength: 30 });
    await fc.assert(
      fc.asyncProperty(items, fc.integer({ min: 1, max: 5 }), async (lengths, count) => {
        const begun: number[] = [];
        let open = 0;
        let most = 0;
        await forEachConcurrently([...lengths.entries()], count, async ([at, length]) => {
          begun.push(at);
          open += 1;
          most = Math.max(most, open);
          await turns(length);
          open -= 1;
        });
        expect(begun).to.deep.equal([...lengths.keys()]);
        expect(most).to.equal(Math.min(count, lengths.length));
        expect(open).to.equal(0);
      }),
    );
  });

  it('throws the first error after all started calls have finished', async () => {
    const ended: number[] = [];
    const error = await forEachConcurrently([3, 1, 9, 4, 5], 3, async (length) => {
      await turns(length);
      ended.push(length);
      if (length < 4) throw new Error(`${length}`);
    }).catch((reason: unknown) => reason);
    expect(String(error)).to.equal('Error: 1');
    expect(ended).to.deep.equal([1, 3, 9]);
  });
});
