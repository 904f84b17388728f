import { expect } from 'chai';
import * as fc from 'fast-check';
import { MinRoundTrip } from '../../../lib/cluster/membership/min-round-trip.ts';

describe('MinRoundTrip', () => {
  it('returns the minimum of the samples within the window', async () => {
    const trip = fc.record({ passedMs: fc.nat({ max: 30 }), ms: fc.nat({ max: 20 }) });
    await fc.assert(
      fc.property(fc.array(trip), (trips) => {
        const shortest = new MinRoundTrip();
        const all: { atMs: number; ms: number }[] = [];
        let nowMs = 0;
        for (const { passedMs, ms } of trips) {
          nowMs += passedMs;
          shortest.add(nowMs, ms);
          shortest.discardBefore(nowMs - 150);
          all.push({ atMs: nowMs, ms });
          const latest = all.filter(({ atMs }) => atMs >= nowMs - 100).map((one) => one.ms);
          expect(shortest.minimum(nowMs - 100)).to.equal(Math.min(...latest));
        }
        expect(shortest.minimum(nowMs + 1)).to.equal(undefined);
      }),
      { seed: 1 },
    );
  });
});
