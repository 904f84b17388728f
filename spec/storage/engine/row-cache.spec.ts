import { expect } from 'chai';
import * as fc from 'fast-check';
import { RowCache } from '../../../lib/storage/engine/inline/row-cache.ts';

describe('RowCache', () => {
  it('returns the latest row of each key, however rows grow and shrink', async () => {
    const change = fc.tuple(fc.nat(4), fc.option(fc.oneof(fc.nat(40), fc.constant(20_000))));
    await fc.assert(
      fc.property(fc.array(change, { size: 'large' }), (changes) => {
        const cache = new RowCache(7);
        for (const [step, [number, length]] of changes.entries()) {
          const key = Buffer.from(`key ${number}`);
          const row = length === null ? undefined : Buffer.alloc(length, step);
          if (row === undefined) cache.delete(key);
          else cache.set(key, row);
          expect(cache.get(key)).to.deep.equal(length === 20_000 ? undefined : row);
        }
      }),
      { seed: 1 },
    );
  });

  it('forgets its rows when it is full', () => {
    const cache = new RowCache(7);
    const row = Buffer.alloc(10_000, 1);
    for (let number = 0; number < 250; number += 1) cache.set(Buffer.of(number), row);
    expect([cache.get(Buffer.of(0)), cache.get(Buffer.of(249))]).to.deep.equal([undefined, row]);
  });
});
