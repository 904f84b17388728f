/** Memory limits of collections on a replica: replicated growth, prefetching and parallel loads. */
import { expect } from 'chai';
import { noop } from '../../../lib/base/later.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/place.ts';
import { Collection } from '../../../lib/storage/replica/collections/collection.ts';
import { largeCollectionSize } from '../../../lib/storage/replica/collections/found-keys.ts';
import { LocalBench } from '../../replication/transactions/local-bench.ts';
import { placeOf, ReplicaRig } from './replica-rig.ts';

/** Half the size of the harness's record cache. */
const budgetBytes = 512 * 1024;
const headsOf = (length: number): RecordKey[] =>
  Array.from({ length }, (_, at) => placeOf(`${at}`));

describe('collection memory budget', () => {
  const { loadRow } = Collection.prototype;
  let rig: ReplicaRig;
  let rowsRead: number;
  const cache = () => rig.replica.elements.collections;

  beforeEach(async () => {
    rig = await ReplicaRig.started(1);
    rowsRead = 0;
    Collection.prototype.loadRow = function (...row) {
      rowsRead += 1;
      loadRow.apply(this, row);
    };
  });

  afterEach(async () => {
    Collection.prototype.loadRow = loadRow;
    await rig.end();
  });

  /** Stores fields of 1 KB as if a coordinator had sent them. */
  async function replicate(head: RecordKey, length: number): Promise<void> {
    const fields = Array.from({ length }, (_, n) => {
      const dot = { actor: 1, stamp: n + 1 };
      const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.alloc(1024))] };
      return { recordKey: elementRecordKey(head, 'hash', Buffer.from(`${n}`)), record };
    });
    await rig.run(rig.replica.staging.merge(fields, noop, 'peer'));
  }

  it('stays within the memory budget when cached collections grow through replication', async () => {
    const heads = headsOf(10);
    for (const head of heads) await rig.run(cache().load(head, undefined));
    for (const head of heads) await replicate(head, 100);
    expect(cache().bytes).to.be.at.most(budgetBytes);
    for (const head of heads) await replicate(head, 101);
    for (const head of heads) expect(cache().findSummarized(head)?.size ?? 101).to.equal(101);
  });

  it('abandons an oversized preload at startup but completes a load that a command needs', async () => {
    const head = placeOf('large');
    await replicate(head, largeCollectionSize);
    await rig.crash();
    await rig.run(rig.store.verified);
    await rig.time.advance(10_000);
    expect(cache().bytes).to.be.at.most(budgetBytes);
    expect(rowsRead).to.be.within(1, 3000);
    cache().loadInBackground(head, undefined);
    expect(cache().isLoading(head), 'a second attempt').to.equal(false);
    await rig.run(cache().load(head, undefined));
    expect(cache().countOf(head)).to.equal(largeCollectionSize);
  });

  it('abandons an oversized background load triggered by a point lookup', async () => {
    const head = placeOf('large');
    await replicate(head, 3000);
    cache().loadInBackground(head, undefined);
    await rig.time.advance(10_000);
    expect(cache().bytes).to.be.at.most(budgetBytes);
  });

  it('limits the rows held by concurrent loads', async () => {
    const heads = headsOf(80);
    for (const head of heads) await replicate(head, 100);
    let rowsInFlightMax = 0;
    const load = async (head: RecordKey): Promise<void> => {
      await cache().load(head, undefined);
      rowsInFlightMax = Math.max(rowsInFlightMax, rowsRead);
      rowsRead -= 100;
    };
    await rig.run(Promise.all(heads.map(load)));
    expect(rowsInFlightMax).to.be.within(100, 2500);
  });

  it('does not count a rolled-back element of a collection evicted in mid-transaction', async () => {
    const bench = new LocalBench(rig);
    const key = Buffer.from('hash');
    const value = 'v'.repeat(20_000);
    await rig.run(bench.unit(['hash'], (unit) => unit.elements(0, key, 'hash').set('a', value)));
    const rollBack = bench.unit(['hash'], (unit) => {
      const mark = unit.mark();
      unit.elements(0, key, 'hash').set('b', value);
      for (const head of headsOf(1000)) cache().find(head, undefined);
      unit.revert(mark);
    });
    await rig.run(rollBack);
    const size = bench.unit(['hash'], (unit) => unit.elements(0, key, 'hash').size);
    expect(await rig.run(size)).to.equal(1);
  });
});
