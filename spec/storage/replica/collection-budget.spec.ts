/** Memory limits of collections on a replica: replicated growth, prefetching and parallel loads. */

import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { plainSibling, siblingKind } from '../../../lib/model/causal/record.ts';
import { Page } from '../../../lib/model/collections/pages/page.ts';
import { elementKinds } from '../../../lib/storage/engine/element-keys.ts';
import { encodeCollectionMeta } from '../../../lib/storage/records/base-snapshots.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/record-key.ts';
import { Collection } from '../../../lib/storage/replica/collections/collection.ts';
import { largeCollectionSize } from '../../../lib/storage/replica/collections/collection-discovery.ts';
import { LocalTransactionHarness } from '../../replication/transactions/local-harness.ts';
import { ReplicaHarness, recordKeyOf } from './replica-harness.ts';

/** Half the size of the harness's record cache. */
const budgetBytes = 512 * 1024;
const collectionKeys = (length: number): RecordKey[] =>
  Array.from({ length }, (_, at) => recordKeyOf(`${at}`));

describe('collection memory budget', () => {
  const { loadRow } = Collection.prototype;
  let harness: ReplicaHarness;
  let rowsRead: number;
  const cache = () => harness.replica.elements.collections;

  beforeEach(async () => {
    harness = await ReplicaHarness.started(1);
    rowsRead = 0;
    Collection.prototype.loadRow = function (...row) {
      rowsRead += 1;
      loadRow.apply(this, row);
    };
  });

  afterEach(async () => {
    Collection.prototype.loadRow = loadRow;
    await harness.end();
  });

  /** Stores the metadata of a hash without any fields. */
  async function createHash(): Promise<RecordKey> {
    const meta = recordKeyOf('large');
    const dot = { actor: 2, timestamp: 1 };
    const sibling = {
      ...plainSibling(dot, encodeCollectionMeta(elementKinds.hash, [])),
      kind: siblingKind.collection,
    };
    await harness.run(harness.replica.merge(meta, { vv: [dot], siblings: [sibling] }));
    return meta;
  }

  /** Stores fields as if a coordinator had sent them. */
  async function replicate(
    meta: RecordKey,
    length: number,
    { valueBytes = 1024, first = 0 } = {},
  ): Promise<void> {
    const fields = Array.from({ length }, (_, at) => {
      const n = first + at;
      const dot = { actor: 1, timestamp: n + 1 };
      const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.alloc(valueBytes))] };
      return { recordKey: elementRecordKey(meta, 'hash', Buffer.from(`${n}`)), record };
    });
    await harness.run(harness.replica.staging.merge(fields, noop, 'peer'));
  }

  it('stays within the memory budget when cached collections grow through replication', async () => {
    const metas = collectionKeys(10);
    for (const meta of metas) await harness.run(cache().load(meta, undefined));
    for (const meta of metas) await replicate(meta, 100);
    expect(cache().bytes).to.be.at.most(budgetBytes);
    for (const meta of metas) await replicate(meta, 101);
    for (const meta of metas) await harness.run(cache().load(meta, undefined));
    expect(metas.map((meta) => cache().countOf(meta))).to.deep.equal(metas.map(() => 101));
  });

  it('indexes a collection that exceeds the budget, and reopens it without reading its rows', async () => {
    const meta = await createHash();
    await replicate(meta, largeCollectionSize);
    for (const isRestarted of [false, true]) {
      await harness.time.advance(15_000);
      if (isRestarted) expect(rowsRead).to.equal(0);
      expect(cache().countOf(meta)).to.equal(largeCollectionSize);
      expect(cache().bytes).to.be.at.most(budgetBytes);
      rowsRead = 0;
      await harness.crash();
    }
  });

  it('indexes a collection that arrives in bulk only once it has stopped growing quickly', async () => {
    const meta = await createHash();
    for (let part = 0; part < 6; part += 1) {
      const first = part * largeCollectionSize;
      await replicate(meta, largeCollectionSize, { valueBytes: 1, first });
      await harness.time.advance(500);
    }
    expect(rowsRead).to.equal(0);
    await harness.time.advance(15_000);
    expect(cache().countOf(meta)).to.equal(6 * largeCollectionSize);
  });

  it('writes each page only a few times when it indexes rows that exceed the budget', async () => {
    const meta = recordKeyOf('large');
    harness.replica.elements.onLarge = noop;
    await replicate(meta, 30_000, { valueBytes: 20 });
    const { encode } = Page.prototype;
    let pagesWritten = 0;
    Page.prototype.encode = function (...args) {
      pagesWritten += 1;
      return encode.apply(this, args);
    };
    try {
      await harness.run(cache().load(meta, undefined));
    } finally {
      Page.prototype.encode = encode;
    }
    expect(cache().countOf(meta)).to.equal(30_000);
    // The index has about 300 pages.
    expect(pagesWritten).to.be.within(100, 1500);
  });

  it('limits the rows held by concurrent loads', async () => {
    const metas = collectionKeys(80);
    for (const meta of metas) await replicate(meta, 100);
    let maxRowsInFlight = 0;
    const load = async (meta: RecordKey): Promise<void> => {
      await cache().load(meta, undefined);
      maxRowsInFlight = Math.max(maxRowsInFlight, rowsRead);
      rowsRead -= 100;
    };
    await harness.run(Promise.all(metas.map(load)));
    expect(maxRowsInFlight).to.be.within(100, 2500);
  });

  it('does not count a rolled-back element of a collection evicted in mid-transaction', async () => {
    const transactions = new LocalTransactionHarness(harness);
    const key = Buffer.from('hash');
    const value = 'v'.repeat(20_000);
    await harness.run(
      transactions.transaction(['hash'], (txn) => txn.elements(0, key, 'hash').set('a', value)),
    );
    const rollBack = transactions.transaction(['hash'], (txn) => {
      const mark = txn.mark();
      txn.elements(0, key, 'hash').set('b', value);
      for (const meta of collectionKeys(1000)) cache().find(meta, undefined);
      txn.revert(mark);
    });
    await harness.run(rollBack);
    const size = transactions.transaction(['hash'], (txn) => txn.elements(0, key, 'hash').size);
    expect(await harness.run(size)).to.equal(1);
  });
});
