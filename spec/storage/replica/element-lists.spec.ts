import { expect } from 'chai';
import * as fc from 'fast-check';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { plainSibling } from '../../../lib/model/causal/record.ts';
import { elementRange } from '../../../lib/storage/engine/element-keys.ts';
import { elementRecordKey, type RecordKey } from '../../../lib/storage/records/record-key.ts';
import { DeadElementCleaner } from '../../../lib/storage/replica/dead-element-cleaner.ts';
import { maxCachedElementNames } from '../../../lib/storage/replica/rows/element-name-cache.ts';
import { readPage } from '../../../lib/storage/replica/rows/row-pages.ts';
import { ReplicaHarness, recordKeyOf } from './replica-harness.ts';

const actor = 8;

const elementOf = (key: string, name: unknown): RecordKey =>
  elementRecordKey(recordKeyOf(key), 'set', Buffer.from(`${name}`));

function write({ replica }: ReplicaHarness, key: string, name: unknown, timestamp: number) {
  const dot = { actor, timestamp };
  const record = { vv: [dot], siblings: [plainSibling(dot, Buffer.alloc(0))] };
  return replica.merge(elementOf(key, name), record);
}

const deleteUpTo = ({ replica }: ReplicaHarness, key: string, timestamp: number) =>
  replica.merge(recordKeyOf(key), { vv: [{ actor, timestamp }], siblings: [] });

const createCleaner = ({ replica, store, time }: ReplicaHarness): DeadElementCleaner =>
  new DeadElementCleaner(replica, store, time.system(), () => false);

describe('the cached element names of a replica', () => {
  it('never omits a stored element despite concurrent writes, scans and failed commits', async () => {
    const action = fc.constantFrom('add', 'add', 'drop', 'read', 'read', 'forget', 'fail', 'wait');
    const step = fc.record({ action, name: fc.nat(4), ms: fc.nat(2) });
    const meta = recordKeyOf('cart');
    const property = fc.property(fc.nat(), fc.array(step, { size: '+1' }), async (seed, steps) => {
      const harness = await ReplicaHarness.started(seed);
      const { replica, store, disk, time } = harness;
      const cleaner = createCleaner(harness);
      for (const [at, { action, name, ms }] of steps.entries()) {
        const actions = {
          add: () => write(harness, 'cart', name, at + 1),
          drop: () => replica.maintenance.remove(elementOf('cart', name)),
          read: () => cleaner.cleanKey(meta),
          forget: () => replica.rows.elementNames.clear(),
          fail: () => (name === 0 ? disk.failBatches++ : 0),
          wait: () => undefined,
        };
        (async () => actions[action]())().catch(noop);
        if (action === 'wait') await time.advance(ms);
      }
      await time.advance(100);
      await harness.awaitFenceLifted();
      const listed = replica.rows.elementNames.recordKeysOf(meta)?.map(({ id }) => id);
      const { rows } = await harness.run(readPage(store, elementRange(meta.storageKey), 10));
      const stored = rows.map(({ key }) => key.toString('latin1'));
      expect(listed ?? stored).to.include.members(stored);
      expect(replica.rows.mayHoldElements(meta) || stored.length === 0).to.equal(true);
    });
    await fc.assert(property, { numRuns: 300 });
  });
});

describe('cleanup of a long-lived queue', () => {
  it('opens no more cursors to clean up a queue after its first scan', async () => {
    const harness = await ReplicaHarness.started(1);
    const { replica, store } = harness;
    const cleaner = createCleaner(harness);
    const [each, meta] = [maxCachedElementNames + 10, recordKeyOf('queue')];
    const cursors: number[] = [];
    const cursor = store.cursor.bind(store);
    const push = (round: number) => {
      const timestamps = Array.from({ length: each }, (_, at) => round * each + at + 1);
      return harness.run(
        Promise.all(timestamps.map((timestamp) => write(harness, 'queue', timestamp, timestamp))),
      );
    };
    await push(0);
    for (const round of [1, 2, 3, 4]) {
      await push(round);
      await harness.run(deleteUpTo(harness, 'queue', round * each));
      store.cursor = (range) => {
        cursors.push(round);
        return cursor(range);
      };
      expect(await harness.run(cleaner.cleanKey(meta))).to.equal(false);
      store.cursor = cursor;
      expect([store.records, replica.rows.elementNames.countOf(meta)]).to.deep.equal([
        each + 1,
        each,
      ]);
    }
    expect(new Set(cursors)).to.deep.equal(new Set([1]));
    await harness.end();
  });
});

describe('cleanup of small deleted collections', () => {
  const keys = Array.from({ length: 100 }, (_, at) => `job ${at}`);

  /**
   * Counts the cursors and commits needed to read the keys' elements, remove them and verify that
   * none remain.
   */
  async function measureCleanup(before: (harness: ReplicaHarness) => Promise<void>) {
    const harness = await ReplicaHarness.started(1);
    await harness.time.advance(1000);
    await harness.run(
      Promise.all(keys.flatMap((key) => [1, 2, 3].map((n) => write(harness, key, n, n)))),
    );
    await before(harness);
    await harness.run(Promise.all(keys.map((key) => deleteUpTo(harness, key, 3))));
    const { replica, store, disk } = harness;
    const cost = { cursors: 0, commits: 0 };
    const cursor = store.cursor.bind(store);
    store.cursor = (range) => {
      cost.cursors += 1;
      return cursor(range);
    };
    disk.onBatch = () => {
      cost.commits += 1;
    };
    const cleaner = createCleaner(harness);
    const metas = keys.map((key) => recordKeyOf(key));
    const seen = await harness.run(
      Promise.all(metas.map((meta) => cleaner.elementVersionVector(meta))),
    );
    expect(seen).to.deep.equal(metas.map(() => [{ actor, timestamp: 3 }]));
    for (const meta of metas) replica.elements.markCleared(meta);
    await harness.run(cleaner.removeAll(() => false, noop));
    expect(store.records).to.equal(keys.length);
    for (const meta of [...metas, ...metas]) expect(await cleaner.cleanKey(meta)).to.equal(true);
    await harness.end();
    return cost;
  }

  it('cleans up recently created collections without cursors and in shared commits', async () => {
    const { cursors, commits } = await measureCleanup(async () => undefined);
    expect(cursors).to.equal(0);
    expect(commits).to.be.below(5);
  });

  it('uses one cursor to clean up each collection created before the last restart', async () => {
    const { cursors } = await measureCleanup((harness) => harness.crash());
    expect(cursors).to.equal(keys.length);
  });
});
