import { expect } from 'chai';
import {
  type Arc,
  arcsOfLayout,
  arcsOfPartitions,
  arcsOfTokens,
  generateRequestDistribution,
  generateTokens,
  loadBalanceEfficiency,
  positionsCount,
} from '../../bench/strategies.ts';
import { createInitialLayout } from '../../lib/model/ring/claim.ts';
import { identicalCandidates } from '../model/ring/arbitraries.ts';
import { randomStream } from '../sim/seeded-random.ts';

const eighth = positionsCount / 8;
const tokens = [
  { position: eighth, node: 0 },
  { position: 3 * eighth, node: 0 },
  { position: 5 * eighth, node: 1 },
  { position: 7 * eighth, node: 2 },
];

function inEighths(arcs: readonly Arc[]): readonly (readonly [number, readonly number[]])[] {
  return arcs.map(({ end, owners }) => [end / eighth, owners]);
}

describe('partitioning strategies', () => {
  it("assigns a token range to the token's node and the next distinct nodes", () => {
    expect(inEighths(arcsOfTokens(tokens, 2))).to.deep.equal([
      [1, [0, 1]],
      [3, [0, 1]],
      [5, [1, 2]],
      [7, [2, 0]],
      [8, [0, 1]],
    ]);
  });

  it('assigns a partition to the nodes whose tokens follow its end', () => {
    expect(inEighths(arcsOfPartitions(tokens, 2, 4))).to.deep.equal([
      [2, [0, 1]],
      [4, [1, 2]],
      [6, [2, 0]],
      [8, [0, 1]],
    ]);
  });

  it('computes efficiency as the mean node load divided by the maximum', () => {
    const requests = generateRequestDistribution(
      randomStream(1, 'requests'),
      new Float64Array(10_000).fill(1),
    );
    expect(requests.at(-1)).to.equal(10_000);
    const half = [{ end: positionsCount, owners: [0] }];
    expect(loadBalanceEfficiency(half, 2, requests)).to.equal(0.5);
    const layout = arcsOfLayout(createInitialLayout(identicalCandidates(4), 64, 2));
    expect(loadBalanceEfficiency(layout, 4, requests)).to.be.within(0.95, 1);
    const drawn = arcsOfTokens(generateTokens(randomStream(1, 'tokens'), 4, 1), 2);
    expect(loadBalanceEfficiency(drawn, 4, requests)).to.be.below(0.9);
  });
});
