import { expect } from 'chai';
import { DurationHistogram } from '../../../lib/commands/diagnostics/duration-histogram.ts';

describe('latency histogram buckets', () => {
  it('counts durations up to and including each bucket bound, even beyond 32 bits', () => {
    const samplesUs = [0, 1, 2, 3, 1024, 1025, 48_000, 2 ** 30 + 1000, 2 ** 32 + 1000];
    const durations = new DurationHistogram();
    for (const us of samplesUs) durations.add(us / 1000);
    const buckets = durations.allBuckets();
    expect(buckets.at(-1)).to.deep.equal([Number.POSITIVE_INFINITY, samplesUs.length]);
    for (const [bound, count] of buckets) {
      expect(count, `${bound} us`).to.equal(samplesUs.filter((us) => us <= bound).length);
    }
  });
});
