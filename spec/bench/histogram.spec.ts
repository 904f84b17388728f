import { expect } from 'chai';
import * as fc from 'fast-check';
import { Histogram } from '../../bench/histogram.ts';

const values = fc.array(fc.oneof(fc.nat(300), fc.nat(100_000), fc.nat(2 ** 31 - 1)), {
  minLength: 1,
  maxLength: 500,
});
const percents = fc.oneof(fc.double({ min: 0, max: 100, noNaN: true }), fc.constant(99.9));

function histogramOf(recorded: readonly number[]): Histogram {
  const histogram = new Histogram();
  for (const value of recorded) histogram.record(value);
  return histogram;
}

describe('benchmark latency histogram', () => {
  it('overestimates percentiles by at most 1/128', async () => {
    await fc.assert(
      fc.property(values, percents, (recorded, percent) => {
        const sorted = [...recorded].sort((a, b) => a - b);
        const rank = Math.max(1, Math.ceil((percent / 100) * sorted.length));
        const exact = sorted[rank - 1] ?? Number.NaN;
        const found = histogramOf(recorded).percentile(percent);
        expect(found).to.be.within(exact, exact * (1 + 1 / 128));
      }),
    );
  });

  it('reports exact percentiles for values up to 255', () => {
    const histogram = histogramOf([0, 1, 127, 128, 255]);
    const found = [20, 40, 60, 80, 100].map((percent) => histogram.percentile(percent));
    expect(found).to.deep.equal([0, 1, 127, 128, 255]);
  });

  it('uses constant memory and clamps oversized values to the last bucket', () => {
    const histogram = histogramOf([2 ** 31, 2 ** 40]);
    expect(histogram.counts).to.have.length(new Histogram().counts.length);
    expect([histogram.count, histogram.percentile(50)]).to.deep.equal([2, 2 ** 31 - 1]);
  });

  it('returns NaN for the percentile of an empty histogram', () => {
    expect(new Histogram().percentile(50)).to.be.NaN;
  });
});
