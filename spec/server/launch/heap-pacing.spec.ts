import { expect } from 'chai';
import { heapGrowthPercent } from '../../../lib/server/launch/heap-pacing.ts';

const mb = 1024 * 1024;

describe('the growth of the heap', () => {
  it('falls from 200% to 60% as the heap fills', () => {
    const percents = [30, 128, 170, 256, 320, 400, 4000].map((used) =>
      heapGrowthPercent(used * mb, { cacheBytes: 256 * mb, isTransferring: false }),
    );
    expect(percents).to.deep.equal([200, 200, 140, 100, 80, 60, 60]);
  });

  it('lets a small heap grow by cache-bytes during a long transaction', () => {
    const percents = [16, 32, 128, 4000].map((used) =>
      heapGrowthPercent(used * mb, { cacheBytes: 256 * mb, isTransferring: false }, true),
    );
    expect(percents).to.deep.equal([1000, 800, 200, 60]);
  });

  it('is 20% during a transfer', () => {
    const needs = { cacheBytes: 256 * mb, isTransferring: true };
    expect([30, 400].map((used) => heapGrowthPercent(used * mb, needs, true))).to.deep.equal([
      20, 20,
    ]);
  });

  it('exceeds 60% only within cache-bytes', () => {
    for (const cache of [1, 16, 64, 256, 4096]) {
      for (let used = 10; used < 8000; used += 7) {
        const growth =
          (used *
            heapGrowthPercent(used * mb, { cacheBytes: cache * mb, isTransferring: false }, true)) /
          100;
        expect(growth).to.be.at.most(Math.max((used * 60) / 100, cache));
      }
    }
  });
});
