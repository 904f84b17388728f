/**
 * Checks that layout changes stay as balanced as an initial layout and move as few partitions as
 * possible.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { createInitialLayout, type MemberCandidate } from '../../../lib/model/ring/claim.ts';
import { encodeLayout, findLayoutProblem, type Layout } from '../../../lib/model/ring/layout.ts';
import {
  type MembershipChange,
  nextLayout,
  planTransfers,
} from '../../../lib/model/ring/layout-changes.ts';
import { countPartitions } from '../../../lib/model/ring/preference-list.ts';
import { identicalCandidates, memberId } from './arbitraries.ts';
import {
  expectBalancedLoad,
  expectCoordinatorsBalanced,
  expectCoordinatorsByWeight,
  expectSixNodesBalanced,
  expectSpreadOverZones,
  hasUncappedShares,
  ownersByPartition,
  replicaLimitPerZone,
  sixNodesInThreeZones,
} from './fairness.ts';

interface Shape {
  readonly members: number;
  readonly zones: number;
  readonly weight: number;
  readonly partitions: readonly number[];
}

interface Step {
  readonly kind: MembershipChange['kind'];
  readonly pick: number;
  readonly weight: number;
  readonly zone: string;
}

interface History {
  readonly candidates: readonly MemberCandidate[];
  readonly partitions: number;
  readonly n: number;
  readonly batches: readonly (readonly Step[])[];
}

const small: Shape = { members: 12, zones: 4, weight: 8, partitions: [16, 32, 64] };
const large: Shape = { members: 30, zones: 6, weight: 8, partitions: [256, 512, 1024] };
const kinds = ['join', 'join', 'leave', 'remove', 'replace', 'weight'] as const;

/** Generates a ring and a sequence of batches of membership changes. */
function histories(shape: Shape): fc.Arbitrary<History> {
  return fc.integer({ min: 1, max: shape.zones }).chain((zones) => {
    const weight = fc.integer({ min: 1, max: shape.weight });
    const zone = fc.integer({ min: 1, max: zones }).map((index) => `zone ${index}`);
    const first = fc.array(fc.record({ weight, zone }), { minLength: 1, maxLength: shape.members });
    const step = fc.record({ kind: fc.constantFrom(...kinds), pick: fc.nat(999), weight, zone });
    return fc.record({
      candidates: first.map((drawn) =>
        drawn.map((attributes, at) => ({ id: memberId(at), ...attributes })),
      ),
      partitions: fc.constantFrom(...shape.partitions),
      n: fc.integer({ min: 1, max: 5 }),
      batches: fc.array(fc.array(step, { minLength: 1, maxLength: 3 }), { maxLength: 6 }),
    });
  });
}

interface Stage {
  readonly previous: Layout;
  readonly changes: readonly MembershipChange[];
  readonly next: Layout;
}

function stagesOf({ candidates, partitions, n, batches }: History): readonly Stage[] {
  let previous = createInitialLayout(candidates, partitions, n);
  let nextIndex = candidates.length;
  return batches.map((batch) => {
    const ids = [...previous.members];
    const changes = batch.flatMap((step): readonly MembershipChange[] => {
      const id = ids[step.pick % ids.length] ?? '';
      const { kind, weight, zone } = step;
      if (kind === 'weight') return [{ kind, id, weight }];
      if ((kind === 'leave' || kind === 'remove') && ids.length === 1) return [];
      if (kind !== 'join') ids.splice(ids.indexOf(id), 1);
      if (kind === 'leave' || kind === 'remove') return [{ kind, id }];
      const candidate = { id: memberId(nextIndex), weight, zone };
      nextIndex += 1;
      ids.push(candidate.id);
      return [kind === 'join' ? { kind, candidate } : { kind, id, candidate }];
    });
    const stage = { previous, changes, next: nextLayout(previous, changes, n) };
    previous = stage.next;
    return stage;
  });
}

function expectValid(next: Layout): void {
  expect(findLayoutProblem(next)).to.equal(undefined);
  expectSpreadOverZones(next);
  expectBalancedLoad(next);
}

/** Returns a lower bound on moves: the total increase in the members' partition counts. */
function simpleBound(previous: Layout, next: Layout): number {
  const before = ownersByPartition(previous).map((row) =>
    row.map((owner) => previous.members[owner] ?? ''),
  );
  const had = (id: string): number => before.filter((row) => row.includes(id)).length;
  const { owned } = countPartitions(next);
  return next.members.reduce((all, id, at) => all + Math.max(0, (owned[at] ?? 0) - had(id)), 0);
}

/**
 * Finds the minimum number of moves by brute force over all layouts with the same loads that
 * respect the zone limit.
 */
function fewestMoves(previous: Layout, next: Layout): number {
  const before = ownersByPartition(previous).map((row) =>
    row.map((owner) => previous.members[owner] ?? ''),
  );
  const maxZone = replicaLimitPerZone(next);
  const rows = subsets(next.members.length, next.n).filter((row) =>
    next.zones.every((zone) => row.filter((at) => next.zones[at] === zone).length <= maxZone),
  );
  const left = [...countPartitions(next).owned];
  let fewest = Number.POSITIVE_INFINITY;
  const fill = (partition: number, moves: number): void => {
    if (moves >= fewest) return;
    if (partition === next.partitions) {
      fewest = moves;
      return;
    }
    for (const row of rows) {
      if (row.some((at) => left[at] === 0)) continue;
      for (const at of row) left[at] = (left[at] ?? 0) - 1;
      const added = row.filter((at) => !before[partition]?.includes(next.members[at] ?? ''));
      fill(partition + 1, moves + added.length);
      for (const at of row) left[at] = (left[at] ?? 0) + 1;
    }
  };
  fill(0, 0);
  return fewest;
}

function subsets(count: number, size: number): readonly (readonly number[])[] {
  if (size === 0) return [[]];
  if (count < size) return [];
  const last = count - 1;
  return [...subsets(last, size), ...subsets(last, size - 1).map((rest) => [...rest, last])];
}

describe('layout changes', () => {
  for (const [name, shape, numRuns] of [
    ['small', small, 1000],
    ['large', large, 40],
  ] as const) {
    it(`keeps ${name} rings valid, balanced and spread over zones after any changes`, async () => {
      await fc.assert(
        fc.property(histories(shape), (history) => {
          for (const { previous, next } of stagesOf(history)) {
            expectValid(next);
            expect(next.version).to.equal(previous.version + 1);
            expect(next.n).to.equal(Math.min(history.n, next.members.length));
          }
        }),
        { numRuns },
      );
    });
  }

  it('updates the member list and permanently records removed and replaced nodes', async () => {
    await fc.assert(
      fc.property(histories(small), (history) => {
        const removed = new Set<string>();
        for (const { changes, next } of stagesOf(history)) {
          for (const change of changes) {
            if (change.kind === 'remove' || change.kind === 'replace') removed.add(change.id);
          }
          expect(next.removed).to.deep.equal([...removed].sort());
          const last = changes.at(-1);
          if (last?.kind === 'join' || last?.kind === 'replace') {
            const { id, weight, zone } = last.candidate;
            const at = next.members.indexOf(id);
            expect([next.weights[at], next.zones[at]]).to.deep.equal([weight, zone]);
          } else if (last?.kind === 'weight') {
            expect(next.weights[next.members.indexOf(last.id)]).to.equal(last.weight);
          } else if (last !== undefined) expect(next.members).to.not.include(last.id);
        }
      }),
    );
  });

  it('computes the same layout from the same changes', async () => {
    await fc.assert(
      fc.property(histories(small), (history) => {
        const encoded = (): readonly string[] =>
          stagesOf(history).map(({ next }) => encodeLayout(next).toString('hex'));
        expect(encoded()).to.deep.equal(encoded());
      }),
    );
  });

  it('moves the minimum number of partitions for the target loads', async () => {
    await fc.assert(
      fc.property(histories(small), (history) => {
        for (const { previous, next } of stagesOf(history)) {
          const { moves, lowerBound } = planTransfers(previous, next);
          expect(lowerBound).to.be.at.least(simpleBound(previous, next));
          expect(moves).to.equal(lowerBound);
        }
      }),
      { numRuns: 600 },
    );
  });

  it('moves partitions only to the joining node when all members are identical', async () => {
    await fc.assert(
      fc.property(histories({ ...small, zones: 1, weight: 1 }), ({ batches, ...history }) => {
        const joins = batches.flat().map((step): readonly Step[] => [{ ...step, kind: 'join' }]);
        for (const { previous, next } of stagesOf({ ...history, batches: joins })) {
          expect(planTransfers(previous, next).moves).to.equal(simpleBound(previous, next));
        }
      }),
      { numRuns: 200 },
    );
  });

  it('reports a lower bound on moves that matches a brute-force search', async () => {
    const tiny: Shape = { members: 4, zones: 3, weight: 3, partitions: [1, 2, 4] };
    await fc.assert(
      fc.property(histories(tiny), (history) => {
        for (const { previous, next } of stagesOf({ ...history, n: Math.min(history.n, 3) })) {
          if (next.members.length > 5) continue;
          expect(planTransfers(previous, next).lowerBound).to.equal(fewestMoves(previous, next));
        }
      }),
      { numRuns: 300 },
    );
  });

  it('spreads preferred coordinators evenly over equal-weight members as far as ownership allows', async () => {
    await fc.assert(
      fc.property(histories({ ...small, weight: 1 }), (history) => {
        for (const { next } of stagesOf(history)) expectCoordinatorsBalanced(next);
      }),
      { numRuns: 300 },
    );
  });

  it('assigns preferred coordinators by weight, within one, when no placement limit applies', async () => {
    await fc.assert(
      fc.property(histories({ ...small, zones: 1 }), (history) => {
        for (const { next } of stagesOf(history)) {
          const members = next.weights.map((weight) => ({ weight }));
          if (hasUncappedShares(members, next.n)) expectCoordinatorsByWeight(next);
        }
      }),
      { numRuns: 500 },
    );
  });

  it('keeps the number of partitions shared by each pair of members even after many joins', () => {
    let layout = createInitialLayout(identicalCandidates(3), 1024, 3);
    for (let nextIndex = 3; nextIndex < 10; nextIndex += 1) {
      const candidate = { id: memberId(nextIndex), weight: 1, zone: '' };
      layout = nextLayout(layout, [{ kind: 'join', candidate }], 3);
    }
    const rows = ownersByPartition(layout);
    for (let one = 0; one < 10; one += 1) {
      for (let other = 0; other < one; other += 1) {
        const shared = rows.filter((row) => row.includes(one) && row.includes(other)).length;
        expect(shared).to.be.within(60, 76);
      }
    }
  });

  it('reassigns close to the minimum number of preferred coordinators on a join or leave', () => {
    const ten = createInitialLayout(identicalCandidates(10), 1024, 3);
    const candidate = { id: memberId(10), weight: 1, zone: '' };
    const changes: readonly MembershipChange[] = [
      { kind: 'join', candidate },
      { kind: 'leave', id: memberId(3) },
    ];
    for (const change of changes) {
      const next = nextLayout(ten, [change], 3);
      const after = ownersByPartition(next).map(([first = 0]) => next.members[first]);
      const kept = ownersByPartition(ten).filter(
        ([first = 0], at) => ten.members[first] === after[at],
      );
      expect(1024 - kept.length).to.be.within(93, 140);
    }
  });

  it('gives a replacement node all partitions of its predecessor and moves nothing else', () => {
    const before = createInitialLayout(sixNodesInThreeZones, 256, 3);
    const id = memberId(2);
    const candidate = { id: memberId(9), weight: 2, zone: 'a' };
    const next = nextLayout(before, [{ kind: 'replace', id, candidate }], 3);
    const named = ({ members }: Layout, row: readonly number[]): readonly string[] =>
      row
        .map((owner) => members[owner] ?? '')
        .map((other) => (other === id ? candidate.id : other));
    for (const [partition, row] of ownersByPartition(next).entries()) {
      const old = named(before, ownersByPartition(before)[partition] ?? []);
      expect(named(next, row)[0]).to.equal(old[0]);
      expect(named(next, row)).to.have.members([...old]);
    }
    const { moves, lowerBound, transfers } = planTransfers(before, next);
    expect(moves).to.equal(lowerBound);
    for (const { from, to } of transfers) expect([from, to]).to.deep.equal([id, candidate.id]);
  });

  it('only adds replicas while the ring has fewer than N members', () => {
    let layout = createInitialLayout(identicalCandidates(1), 64, 3);
    for (const count of [2, 3]) {
      const candidate = { id: memberId(count), weight: 1, zone: '' };
      const next = nextLayout(layout, [{ kind: 'join', candidate }], 3);
      const { moves, transfers } = planTransfers(layout, next);
      expect(next.n).to.equal(count);
      expect(moves).to.equal(64);
      for (const { from, to } of transfers)
        expect([from, to]).to.deep.equal([undefined, candidate.id]);
      layout = next;
    }
  });

  it('balances three zones with nodes of weights 1 and 2, in any join order', async () => {
    await fc.assert(
      fc.property(fc.shuffledSubarray([...sixNodesInThreeZones], { minLength: 6 }), (joining) => {
        const [firstMember, ...others] = joining;
        let layout = createInitialLayout(firstMember === undefined ? [] : [firstMember], 256, 3);
        for (const candidate of others) {
          layout = nextLayout(layout, [{ kind: 'join', candidate }], 3);
          expectValid(layout);
        }
        expectSixNodesBalanced(layout);
      }),
      { numRuns: 20 },
    );
  });

  it('applies a batch of changes in order as a single layout version', () => {
    const two = createInitialLayout(identicalCandidates(2), 64, 3);
    const joins = [2, 3, 4].map((at): MembershipChange => {
      return { kind: 'join', candidate: { id: memberId(at), weight: 1, zone: '' } };
    });
    const next = nextLayout(two, [...joins, { kind: 'weight', id: memberId(4), weight: 2 }], 3);
    expect(next).to.include({ version: 2, n: 3 });
    expect(next.weights[next.members.indexOf(memberId(4))]).to.equal(2);
    const back = nextLayout(next, [{ kind: 'leave', id: memberId(4) }, ...joins.slice(2)], 3);
    expect(back.members).to.deep.equal(next.members);
    expect(back.weights).to.deep.equal([1, 1, 1, 1, 1]);
  });

  it('rejects invalid membership changes', () => {
    const [a, b, c] = [memberId(0), memberId(1), memberId(2)];
    const fresh: MemberCandidate = { id: c, weight: 1, zone: '' };
    const two = createInitialLayout(identicalCandidates(2), 8, 3);
    const without = nextLayout(two, [{ kind: 'remove', id: b }], 3);
    const invalid: readonly [Layout, readonly MembershipChange[], string][] = [
      [two, [{ kind: 'leave', id: c }], `${c} is not a member`],
      [two, [{ kind: 'weight', id: c, weight: 2 }], `${c} is not a member`],
      [two, [{ kind: 'replace', id: c, candidate: fresh }], `${c} is not a member`],
      [two, [{ kind: 'join', candidate: { ...fresh, id: a } }], `${a} is already a member`],
      [
        two,
        [{ kind: 'replace', id: a, candidate: { ...fresh, id: b } }],
        `${b} is already a member`,
      ],
      [without, [{ kind: 'join', candidate: { ...fresh, id: b } }], `${b} was removed`],
      [two, [{ kind: 'replace', id: b, candidate: { ...fresh, id: b } }], `${b} was removed`],
      [without, [{ kind: 'leave', id: a }], 'the last member cannot leave or be removed'],
      [without, [{ kind: 'remove', id: a }], 'the last member cannot leave or be removed'],
      [two, [{ kind: 'weight', id: a, weight: 0 }], 'a member has invalid weight 0'],
      [
        two,
        [{ kind: 'join', candidate: { ...fresh, id: 'x' } }],
        'a member has an invalid node ID',
      ],
      [two, [{ kind: 'join', candidate: { ...fresh, zone: 'x'.repeat(256) } }], 'longer than 255'],
    ];
    for (const [layout, changes, text] of invalid) {
      expect(() => nextLayout(layout, changes, 3)).to.throw(RangeError, text);
    }
  });
});
