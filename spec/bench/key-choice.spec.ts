import { expect } from 'chai';
import * as fc from 'fast-check';
import {
  type KeyDistribution,
  keyDistributions,
  zipfianRanks,
} from '../../bench/key-distributions.ts';
import { SeededRandom } from '../sim/seeded-random.ts';

const drawsCount = 100_000;

function createRandom(seed: number): () => number {
  const random = new SeededRandom(seed);
  return () => random.unit();
}

/** Samples `draw` and returns the frequency of each value, most frequent first. */
function countsOf(draw: () => number): readonly (readonly [number: number, count: number])[] {
  const counts = new Map<number, number>();
  for (let index = 0; index < drawsCount; index += 1) {
    const drawn = draw();
    counts.set(drawn, (counts.get(drawn) ?? 0) + 1);
  }
  return [...counts].sort(([, a], [, b]) => b - a);
}

describe('benchmark key distributions', () => {
  for (const name of Object.keys(keyDistributions) as KeyDistribution[]) {
    it(`reads only existing keys with the ${name} distribution`, async () => {
      await fc.assert(
        fc.property(fc.integer({ min: 1, max: 2000 }), fc.nat(), (keysCount, seed) => {
          const keys = keyDistributions[name](
            { keysCount, recordsCount: keysCount },
            createRandom(seed),
          );
          for (let index = 0; index < 100; index += 1) {
            expect(keys.toRead())
              .to.satisfy(Number.isInteger)
              .and.be.within(0, keysCount - 1);
          }
        }),
      );
    });
  }

  it('draws zipfian rank r with probability proportional to 1 / (r + 1)^0.99', () => {
    const ranksCount = 1000;
    const weights = Array.from({ length: ranksCount }, (_, rank) => (rank + 1) ** -0.99);
    const zeta = weights.reduce((sum, weight) => sum + weight, 0);
    const counts = new Map(countsOf(zipfianRanks(ranksCount, createRandom(1))));
    for (const [from, to] of [
      [0, 1],
      [1, 2],
      [2, 10],
      [10, 100],
      [100, 1000],
    ] as const) {
      const expected = weights.slice(from, to).reduce((sum, weight) => sum + weight, 0) / zeta;
      let found = 0;
      for (let rank = from; rank < to; rank += 1) found += (counts.get(rank) ?? 0) / drawsCount;
      expect(found, `ranks ${from} to ${to}`).to.be.closeTo(expected, 0.15 * expected);
    }
  });

  it('spreads the hot keys of a zipfian workload across the keyspace', () => {
    const keysCount = 10_000;
    const keys = keyDistributions.zipfian({ keysCount, recordsCount: keysCount }, createRandom(2));
    const hottest = countsOf(keys.toRead)
      .slice(0, 20)
      .map(([key]) => key);
    const inLowHalf = hottest.filter((key) => key < keysCount / 2).length;
    expect(inLowHalf).to.be.within(4, 16);
  });

  it('writes sequential keys and reads the newest most often with the latest distribution', () => {
    const keys = keyDistributions.latest({ keysCount: 100, recordsCount: 100 }, createRandom(3));
    expect([keys.toWrite(), keys.toWrite(), keys.toWrite()]).to.deep.equal([100, 101, 102]);
    expect(countsOf(keys.toRead)[0]?.[0]).to.equal(102);
  });
});
