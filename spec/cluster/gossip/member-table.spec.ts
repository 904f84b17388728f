/** Tests the member table and the digests that locate differences between two tables. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { gossipStates, type MemberEntry } from '../../../lib/cluster/gossip/member-entry.ts';
import { bucketIndexOf, MemberTable } from '../../../lib/cluster/gossip/member-table.ts';
import { createMemberEntry, testNodeId } from './gossip-harness.ts';

const puts = fc.array(
  fc.record({
    index: fc.nat(20),
    incarnation: fc.integer({ min: 1, max: 3 }),
    state: fc.constantFrom(...gossipStates),
  }),
);

function tableOf(entries: Iterable<MemberEntry>): MemberTable {
  const table = new MemberTable();
  for (const entry of entries) table.put(entry, 0);
  return table;
}

describe('MemberTable', () => {
  it('computes the same digests regardless of update order', async () => {
    await fc.assert(
      fc.property(puts, (changes) => {
        const entries = changes.map(({ index, ...change }) => createMemberEntry(index, change));
        const table = tableOf(entries);
        const again = tableOf([...table.entries()].reverse());
        expect(again.digest.equals(table.digest)).to.equal(true);
        expect(again.differingBuckets(table.digests)).to.deep.equal([]);
        const present = [...table.entries()].filter(({ id }) => table.isPresent(id));
        expect(table.liveCount).to.equal(present.length);
        expect([...table.ids].sort()).to.deep.equal(
          [...table.entries()].map(({ id }) => id).sort(),
        );
      }),
    );
  });

  it('identifies the single bucket in which two tables differ', () => {
    const entries = Array.from({ length: 200 }, (_, index) => createMemberEntry(index));
    const table = tableOf(entries);
    for (const [change, index] of [
      [{ state: 'down' as const }, 17],
      [{ nonce: 99 }, 44],
      [{ cloneNonces: [1, 2] }, 3],
    ] as const) {
      const other = tableOf(entries);
      other.put(createMemberEntry(index, change), 0);
      expect(other.digest.equals(table.digest)).to.equal(false);
      expect(other.differingBuckets(table.digests)).to.deep.equal([
        bucketIndexOf(testNodeId(index)),
      ]);
      expect([...other.inBucket(bucketIndexOf(testNodeId(index)))].map(({ id }) => id)).to.include(
        testNodeId(index),
      );
    }
  });

  it('keeps the same digest when a departed member is purged', () => {
    const table = tableOf([0, 1, 2].map((index) => createMemberEntry(index)));
    table.put(createMemberEntry(1, { state: 'left' }), 1000);
    const digest = Buffer.from(table.digest);
    expect(digest.equals(tableOf([0, 2].map((index) => createMemberEntry(index))).digest)).to.equal(
      true,
    );
    table.purgeLeft(1000);
    expect(table.get(testNodeId(1))?.state).to.equal('left');
    table.purgeLeft(1001);
    expect(table.get(testNodeId(1))).to.equal(undefined);
    expect([...table.ids].sort()).to.deep.equal([testNodeId(0), testNodeId(2)].sort());
    expect(table.digest.equals(digest)).to.equal(true);
  });
});
