/** Checks that the initial layout is valid, balanced, spread over zones and deterministic. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { createInitialLayout } from '../../../lib/model/ring/claim.ts';
import { encodeLayout, findLayoutProblem } from '../../../lib/model/ring/layout.ts';
import { countPartitions } from '../../../lib/model/ring/preference-list.ts';
import { anyRingConfig, identicalCandidates } from './arbitraries.ts';
import {
  expectBalancedLoad,
  expectCoordinatorsByWeight,
  expectSixNodesBalanced,
  expectSpreadOverZones,
  hasUncappedShares,
  sixNodesInThreeZones,
  spreadOf,
} from './fairness.ts';

const weights = fc.integer({ min: 1, max: 10 });
const runs = { numRuns: 1000 };

describe('initial layout', () => {
  it('gives each partition N distinct owners, or all members if there are fewer than N', async () => {
    await fc.assert(
      fc.property(anyRingConfig(weights), ({ candidates, partitions, n }) => {
        const layout = createInitialLayout(candidates, partitions, n);
        expect(findLayoutProblem(layout)).to.equal(undefined);
        expect(layout).to.include({ version: 1, partitions, n: Math.min(n, candidates.length) });
        expect(layout.removed).to.deep.equal([]);
        const listed = layout.members.map((id, index) => {
          const [weight, zone] = [layout.weights[index], layout.zones[index]];
          return { id, weight, zone };
        });
        expect(listed).to.have.deep.members([...candidates]);
      }),
      runs,
    );
  });

  it('computes the same layout for any order of candidates', async () => {
    const shuffled = anyRingConfig(weights).chain((drawn) =>
      fc
        .shuffledSubarray([...drawn.candidates], { minLength: drawn.candidates.length })
        .map((candidates) => ({ ...drawn, again: candidates })),
    );
    await fc.assert(
      fc.property(shuffled, ({ candidates, again, partitions, n }) => {
        const [one, other] = [candidates, again].map((each) =>
          encodeLayout(createInitialLayout(each, partitions, n)).toString('hex'),
        );
        expect(one).to.equal(other);
      }),
    );
  });

  it('minimizes the number of replicas of a partition in any one zone', async () => {
    await fc.assert(
      fc.property(anyRingConfig(weights), ({ candidates, partitions, n }) => {
        expectSpreadOverZones(createInitialLayout(candidates, partitions, n));
      }),
      runs,
    );
  });

  it('assigns partitions by weight, within one, where the zone limit allows', async () => {
    await fc.assert(
      fc.property(anyRingConfig(weights), ({ candidates, partitions, n }) => {
        expectBalancedLoad(createInitialLayout(candidates, partitions, n));
      }),
      runs,
    );
  });

  it('spreads preferred coordinators evenly over equal-weight members regardless of zones', async () => {
    await fc.assert(
      fc.property(anyRingConfig(fc.constant(3)), ({ candidates, partitions, n }) => {
        const { first } = countPartitions(createInitialLayout(candidates, partitions, n));
        expect(spreadOf(first)).to.be.at.most(1);
      }),
      runs,
    );
  });

  it('assigns preferred coordinators by weight, within one, when no placement limit applies', async () => {
    const free = anyRingConfig(weights).filter(({ candidates, n }) =>
      hasUncappedShares(candidates, n),
    );
    await fc.assert(
      fc.property(free, ({ candidates: drawn, partitions, n }) => {
        const candidates = drawn.map((candidate) => ({ ...candidate, zone: '' }));
        expectCoordinatorsByWeight(createInitialLayout(candidates, partitions, n));
      }),
      runs,
    );
  });

  it('balances three zones with nodes of weights 1 and 2 to within one partition', () => {
    expectSixNodesBalanced(createInitialLayout(sixNodesInThreeZones, 1024, 3));
  });

  for (const count of [1, 2, 3, 4, 5, 7, 10]) {
    it(`balances partitions and coordinator roles to within one across ${count} identical members`, () => {
      const { owned, first } = countPartitions(
        createInitialLayout(identicalCandidates(count), 1024, 3),
      );
      expect(spreadOf(owned)).to.be.at.most(1);
      expect(spreadOf(first)).to.be.at.most(1);
    });
  }

  for (const count of [3, 4, 5, 7, 10]) {
    it(`spreads the failover load of each coordinator over the other ${count - 1} members`, () => {
      const { n, owners, partitions } = createInitialLayout(identicalCandidates(count), 1024, 3);
      const follows = Array.from({ length: count }, () => new Array<number>(count).fill(0));
      for (let at = 0; at < partitions * n; at += n) {
        const row = follows[owners[at] ?? 0] ?? [];
        const second = owners[at + 1] ?? 0;
        row[second] = (row[second] ?? 0) + 1;
      }
      const even = partitions / count / (count - 1);
      for (const [member, row] of follows.entries()) {
        const others = row.filter((_, other) => other !== member);
        expect(Math.min(...others)).to.be.at.least(even * 0.8 - 1);
        expect(Math.max(...others)).to.be.at.most(even * 1.2 + 1);
      }
    });
  }
});
