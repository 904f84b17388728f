import { expect } from 'chai';
import type { MaybePromise } from '../../../lib/base/maybe-promise.ts';
import {
  type BloomFilterKey,
  KeyBloomFilter,
} from '../../../lib/storage/replica/rows/key-filter.ts';
import { SeededRandom } from '../../sim/seeded-random.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from './replica-harness.ts';

const seed = 20260;

function randomKeys(count: number, random: SeededRandom) {
  return Array.from({ length: count }, () => ({
    memoryHash: random.u48() % 2 ** 32,
    slot: random.below(16384),
    db: random.below(16),
  }));
}

/** Returns a filter built by a completed recount scan over these keys. */
function filterOf(found: readonly BloomFilterKey[]): KeyBloomFilter {
  const filter = new KeyBloomFilter();
  filter.beginRecount();
  for (const filterKey of found) filter.found(filterKey);
  filter.endRecount(true);
  return filter;
}

describe('KeyBloomFilter', () => {
  it('reports every key as possibly present until a full scan completes', () => {
    const filter = new KeyBloomFilter();
    const key = { memoryHash: 1, slot: 1, db: 0 };
    expect(filter.mayHold(key)).to.equal(true);
    filter.beginRecount();
    expect(filter.mayHold(key)).to.equal(true);
    filter.endRecount(false);
    expect(filter.mayHold(key)).to.equal(true);
    filter.beginRecount();
    filter.endRecount(true);
    expect(filter.mayHold(key)).to.equal(false);
  });

  it('has no false negatives after the Bloom filter grows to several layers', () => {
    const added = randomKeys(300_000, new SeededRandom(seed));
    const filter = filterOf(added.slice(0, 150_000));
    for (const filterKey of added.slice(150_000)) filter.add(filterKey);
    expect(added.every((filterKey) => filter.mayHold(filterKey))).to.equal(true);
  });

  it('keeps the Bloom filter false positive rate below 3%', () => {
    const random = new SeededRandom(seed);
    const filter = filterOf(randomKeys(300_000, random));
    const falsePositives = randomKeys(50_000, random).filter((filterKey) =>
      filter.mayHold(filterKey),
    ).length;
    expect(falsePositives).to.be.below(1500);
  });

  it('does not mistake plain keys for collections, even with 300,000 keys', () => {
    const random = new SeededRandom(seed);
    const keys = randomKeys(300_000, random).map((filterKey) => ({
      ...filterKey,
      hash32: filterKey.memoryHash,
    }));
    const filter = filterOf(keys);
    const [{ slot, db, hash32 }] = keys as [(typeof keys)[0]];
    filter.addElement({ slot, db, hash32, memoryHash: 1 });
    expect(keys.filter((key) => filter.mayHoldElements(key)).length).to.equal(1);
    expect(filter.mayHoldElements({ slot, db, hash32 })).to.equal(true);
  });

  it('requests a rebuild when most keys are deleted and keeps keys added during the rebuild', () => {
    const random = new SeededRandom(seed);
    const [gone, kept, late] = [
      randomKeys(1_300_000, random),
      randomKeys(1000, random),
      randomKeys(10, random),
    ];
    const filter = filterOf(gone);
    expect([filter.needsRebuild(1_300_000), filter.needsRebuild(50_000)]).to.deep.equal([
      false,
      true,
    ]);
    filter.beginRecount();
    for (const filterKey of kept) filter.found(filterKey);
    for (const filterKey of late) filter.add(filterKey);
    expect(late.every((filterKey) => filter.mayHold(filterKey))).to.equal(true);
    filter.endRecount(true);
    expect([...kept, ...late].every((filterKey) => filter.mayHold(filterKey))).to.equal(true);
    expect(gone.filter((filterKey) => filter.mayHold(filterKey)).length).to.be.below(20_000);
    expect(filter.needsRebuild(0)).to.equal(false);
  });

  it('includes keys whose writes were in flight when the filter rebuild started', async () => {
    const harness = await ReplicaHarness.started(1);
    await harness.time.advance(1000);
    for (let round = 0; round < 20; round += 1) {
      // Some of these writes are submitted but uncommitted when the snapshot is taken.
      const writes: MaybePromise<unknown>[] = [];
      for (let index = 0; index < 40; index += 1) {
        if (index === 10) harness.store.recount();
        writes.push(harness.replica.mutate(recordKeyOf(`k${round}.${index}`), setMutation('v')));
        await harness.time.advance(0.05 * round);
      }
      await harness.run(Promise.all(writes));
      await harness.time.advance(100);
      for (let index = 0; index < 40; index += 1) {
        harness.replica.rows.clearCache();
        const held = await harness.run(
          harness.replica.readVisible(recordKeyOf(`k${round}.${index}`)),
        );
        expect(held?.bytes.toString(), `${round}.${index}`).to.equal('v');
      }
    }
    expect(harness.replica.rows.peekForUpdate(recordKeyOf('never'))).to.have.length(0);
    await harness.end();
  });
});
