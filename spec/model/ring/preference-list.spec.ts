/** Tests the order of owners and fallbacks, both in a stable ring and during a layout change. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { createInitialLayout } from '../../../lib/model/ring/claim.ts';
import type { Layout } from '../../../lib/model/ring/layout.ts';
import { type MembershipChange, nextLayout } from '../../../lib/model/ring/layout-changes.ts';
import {
  type ActiveLayouts,
  countPartitions,
  PreferenceLists,
  partitionsOwned,
} from '../../../lib/model/ring/preference-list.ts';
import { anyRingConfig, identicalCandidates, memberId } from './arbitraries.ts';

/** Recovers the index that was passed to `memberId`, which is stable across layouts. */
function numberOf(id: string): number {
  return Number.parseInt(id.slice(8), 16);
}

function numbersAt({ n, members, owners }: Layout, partition: number): readonly number[] {
  const row = owners.subarray(partition * n, (partition + 1) * n);
  return [...row].map((index) => numberOf(members[index] ?? ''));
}

function stableLayouts(layout: Layout): ActiveLayouts {
  return { layouts: [layout], reading: layout };
}

function joinChange(index: number): MembershipChange {
  return { kind: 'join', candidate: { id: memberId(index), weight: 1, zone: '' } };
}

describe('preference lists', () => {
  it('lists each member once, with the owners in layout order before the fallbacks', async () => {
    await fc.assert(
      fc.property(anyRingConfig(fc.constant(1)), ({ candidates, partitions, n }) => {
        const layout = createInitialLayout(candidates, partitions, n);
        const lists = new PreferenceLists(stableLayouts(layout), numberOf);
        for (let partition = 0; partition < partitions; partition += 1) {
          const owners = lists.owners(partition);
          expect(owners).to.deep.equal(numbersAt(layout, partition));
          expect(lists.writeSets(partition)).to.deep.equal([owners]);
          expect(lists.coordinators(partition)).to.deep.equal(owners);
          const all = [...owners, ...lists.fallbacks(partition)].sort((a, b) => a - b);
          expect(all).to.deep.equal(candidates.map((_, index) => index));
        }
      }),
    );
  });

  it('includes the owners of both layouts during a change and excludes them from the fallbacks', async () => {
    const anyChange = fc.constantFrom<readonly MembershipChange[]>(
      [joinChange(50)],
      [joinChange(50), joinChange(51)],
      [{ kind: 'weight', id: memberId(0), weight: 3 }],
    );
    await fc.assert(
      fc.property(
        anyRingConfig(fc.constant(1)),
        anyChange,
        fc.boolean(),
        (before, changes, isRead) => {
          const older = createInitialLayout(before.candidates, before.partitions, before.n);
          const newest = nextLayout(older, changes, before.n);
          const layouts = [older, newest];
          const reading = isRead ? newest : older;
          const lists = new PreferenceLists({ layouts, reading }, numberOf);
          for (let partition = 0; partition < older.partitions; partition += 1) {
            const [was, newOwners] = [numbersAt(older, partition), numbersAt(newest, partition)];
            expect(lists.coordinators(partition)).to.deep.equal(was);
            expect(lists.owners(partition)).to.deep.equal(isRead ? newOwners : was);
            const isSame = [...was].sort().join() === [...newOwners].sort().join();
            expect(lists.writeSets(partition)).to.deep.equal(isSame ? [was] : [was, newOwners]);
            const all = [...was, ...newOwners, ...lists.fallbacks(partition)];
            const ids = new Set(layouts.flatMap(({ members }) => members));
            expect(new Set(all)).to.deep.equal(new Set([...ids].map(numberOf)));
            expect(all).to.have.length(
              ids.size + was.filter((one) => newOwners.includes(one)).length,
            );
          }
        },
      ),
    );
  });

  it('preserves the order of fallbacks across a layout change', () => {
    const older = createInitialLayout(identicalCandidates(9), 64, 3);
    const newest = nextLayout(older, [{ kind: 'leave', id: memberId(4) }], 3);
    const [before, later] = [older, newest].map(
      (layout) => new PreferenceLists(stableLayouts(layout), numberOf),
    );
    for (let partition = 0; partition < 64; partition += 1) {
      const [was, is] = [before, later].map((lists) => lists?.fallbacks(partition) ?? []);
      const both = was?.filter((one) => is?.includes(one));
      expect(is?.filter((one) => was?.includes(one))).to.deep.equal(both);
    }
  });

  it('lets outgoing owners hold hints for incoming owners', () => {
    const older = createInitialLayout(identicalCandidates(3), 64, 3);
    const joins = identicalCandidates(5)
      .slice(3)
      .map((candidate) => ({ kind: 'join', candidate }) as const);
    const newest = nextLayout(older, joins, 3);
    const during = new PreferenceLists({ layouts: [older, newest], reading: older }, numberOf);
    const later = new PreferenceLists(stableLayouts(newest), numberOf);
    for (let partition = 0; partition < 64; partition += 1) {
      const [was, newOwners] = [numbersAt(older, partition), numbersAt(newest, partition)];
      const outgoing = was.filter((one) => !newOwners.includes(one));
      for (const owner of [...was, ...newOwners]) {
        const more = was.includes(owner) ? [] : outgoing;
        const others = [...during.fallbacks(partition), ...more];
        expect(during.hintHolders(partition, owner)).to.deep.equal(others);
      }
      for (const owner of newOwners) {
        expect(later.hintHolders(partition, owner)).to.deep.equal(later.fallbacks(partition));
      }
    }
  });

  it('never lets a former owner hold a hint for itself', () => {
    const older = createInitialLayout(identicalCandidates(3), 64, 3);
    const joins = identicalCandidates(6)
      .slice(3)
      .map((candidate) => ({ kind: 'join', candidate }) as const);
    const later = new PreferenceLists(stableLayouts(nextLayout(older, joins, 3)), numberOf);
    let formerOwners = 0;
    for (let partition = 0; partition < 64; partition += 1) {
      for (const owner of numbersAt(older, partition)) {
        if (later.fallbacks(partition).includes(owner)) formerOwners += 1;
        expect(later.hintHolders(partition, owner)).not.to.include(owner);
      }
    }
    expect(formerOwners).to.be.above(0);
  });

  it('returns the same cached arrays on repeated lookups', () => {
    const lists = new PreferenceLists(
      stableLayouts(createInitialLayout(identicalCandidates(6), 16, 3)),
      numberOf,
    );
    expect(lists.owners(7)).to.equal(lists.owners(7));
    expect(lists.writeSets(7)).to.equal(lists.writeSets(7));
    expect(lists.fallbacks(7)).to.equal(lists.fallbacks(7));
  });

  it('spreads the fallback load for a failed member over all other members', () => {
    const layout = createInitialLayout(identicalCandidates(10), 1024, 3);
    const lists = new PreferenceLists(stableLayouts(layout), numberOf);
    const fallbackCounts = new Array<number>(10).fill(0);
    for (let partition = 0; partition < 1024; partition += 1) {
      if (!lists.owners(partition).includes(0)) continue;
      const fallback = lists.fallbacks(partition)[0] ?? 0;
      fallbackCounts[fallback] = (fallbackCounts[fallback] ?? 0) + 1;
    }
    const even = 1024 * 0.3 * (1 / 9);
    for (const count of fallbackCounts.slice(1)) expect(count).to.be.within(even * 0.5, even * 1.5);
  });
});

describe('partitions owned by a member', () => {
  it('lists owned partitions in ascending order, and none for a non-member', () => {
    const layout = createInitialLayout(identicalCandidates(5), 64, 3);
    const { owned, first } = countPartitions(layout);
    for (const [index, id] of layout.members.entries()) {
      const partitions = partitionsOwned(layout, id);
      expect(partitions).to.have.length(owned[index] ?? 0);
      expect([...partitions].sort((a, b) => a - b)).to.deep.equal(partitions);
    }
    expect(first.reduce((sum, count) => sum + count)).to.equal(64);
    expect(partitionsOwned(layout, memberId(77))).to.deep.equal([]);
  });
});
