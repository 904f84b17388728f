import { expect } from 'chai';
import { DurationHistogram } from '../../../lib/commands/diagnostics/duration-histogram.ts';

describe('the command duration histogram', () => {
  it('overestimates a percentile by at most 1/32', () => {
    for (let us = 1; us < 2 ** 31; us = Math.ceil(us * 1.02)) {
      const durations = new DurationHistogram();
      durations.add((us - 0.5) / 1000);
      expect(durations.percentileUs(0)).to.be.within(us, (us * 33) / 32);
    }
  });

  it('reports the percentiles of a skewed distribution', () => {
    const durations = new DurationHistogram();
    for (let call = 0; call < 98; call += 1) durations.add(0.1);
    durations.add(3);
    durations.add(50);
    const shares = [50, 98, 99, 99.9].map((percent) => durations.percentileUs(percent));
    expect(shares).to.deep.equal([100, 100, 3008, 50_176]);
  });

  it('reports a percentile of 0 when there are no samples', () => {
    expect(new DurationHistogram().percentileUs(50)).to.equal(0);
  });
});
