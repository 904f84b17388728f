import { expect } from 'chai';
import fc from 'fast-check';
import { StoreError } from '../../../lib/base/errors.ts';
import { emptyRecord, putSibling, removeSiblings } from '../../../lib/model/causal/record.ts';
import { type Timestamp, timestampFromMs } from '../../../lib/model/causal/stamp-clock.ts';
import { FlushTimestamps } from '../../../lib/storage/records/flush-stamps.ts';
import { liveKeysCounter } from '../../../lib/storage/records/tallies.ts';
import { removeFlushedRecords } from '../../../lib/storage/replica/flushed-records.ts';
import { Sweeper } from '../../../lib/storage/replica/sweeper.ts';
import { failureOf } from '../../contract/storage-contract.ts';
import { siblingOf } from '../../model/causal/arbitraries.ts';
import { placeOf, ReplicaRig, setting } from './replica-rig.ts';

async function keysOf(rig: ReplicaRig, db = 0): Promise<string[]> {
  const page = await rig.run(rig.scanner.page(db, 0, 1000));
  return page.keys.map(String).sort();
}

function valueAt(actor: number, stamp: Timestamp) {
  return { ...siblingOf({ actor, stamp }), order: stamp, kind: 1 as const, expireAtMs: 0 };
}

describe('FLUSHDB on a replica', () => {
  for (const sender of ['a coordinator', 'a transaction']) {
    it(`persists a flush before acknowledging a write from ${sender} that the flush hides`, async () => {
      const rig = await ReplicaRig.started(1);
      const { replica } = rig;
      const stamp = timestampFromMs(rig.time.wallMs);
      const [place, record] = [placeOf('k'), putSibling(emptyRecord, [], valueAt(1, stamp - 1))];
      await rig.run(rig.store.sync());
      rig.disk.slowness = 1000;
      replica.observeFlush(0, stamp);
      if (sender === 'a coordinator') await rig.run(replica.merge(place, record));
      else
        await rig.run(replica.staging.merge([{ recordKey: place, record }], () => undefined, 'n2'));
      rig.disk.slowness = 1;
      await rig.crash('process');
      expect(rig.replica.flushed.of(0)).to.equal(stamp);
      await rig.end();
    });
  }

  it('keeps the highest flush timestamp regardless of the order in which flushes arrive', async () => {
    const heard = fc.array(fc.record({ db: fc.nat(2), ahead: fc.nat(2000) }), { maxLength: 12 });
    await fc.assert(
      fc.asyncProperty(fc.nat(1e6), heard, async (seed, flushes) => {
        const rig = await ReplicaRig.started(seed);
        const base = timestampFromMs(rig.time.wallMs);
        const highest = [0, 0, 0];
        for (const { db, ahead } of flushes) {
          highest[db] = Math.max(highest[db] ?? 0, base + ahead);
          const raised = rig.replica.raiseFlush(db, base + ahead);
          expect(rig.replica.flushed.of(db)).to.equal(highest[db]);
          if (rig.time.random.below(2) === 0) await rig.run(raised);
          if (rig.time.random.below(5) === 0) {
            await rig.run(rig.store.sync());
            await rig.crash('power');
          }
        }
        await rig.run(rig.store.sync());
        await rig.crash('power');
        expect([0, 1, 2].map((db) => rig.replica.flushed.of(db))).to.deep.equal(highest);
        const written = await rig.run(rig.replica.mutate(placeOf('k'), setting('1')));
        expect(written.siblings[0]?.dot.stamp).to.be.above(Math.max(...highest));
        await rig.end();
      }),
      { numRuns: 40 },
    );
  });

  it('applies a flush immediately and acknowledges it only once it is durable', async () => {
    const rig = await ReplicaRig.started(1);
    await rig.run(rig.replica.mutate(placeOf('k'), setting('1')));
    const stamp = rig.clock.last + 5;
    const first = rig.replica.raiseFlush(0, stamp);
    expect(await keysOf(rig)).to.deep.equal([]);
    const again = rig.replica.raiseFlush(0, stamp);
    await rig.run(Promise.all([first, again]));
    await rig.crash('power');
    expect(rig.replica.flushed.of(0)).to.equal(stamp);
    await rig.end();
  });

  it('rolls back a flush whose commit fails or is rejected', async () => {
    const rig = await ReplicaRig.started(2);
    await rig.run(rig.replica.mutate(placeOf('k'), setting('1')));
    rig.disk.failBatches = 1;
    rig.disk.failedBatches = 'lose';
    for (const when of ['failed', 'refused']) {
      const flushing = rig.replica.flush([0]) ?? Promise.resolve();
      expect(await failureOf(rig.run(flushing)), when).to.be.instanceOf(StoreError);
      expect([when, rig.replica.flushed.of(0)]).to.deep.equal([when, 0]);
    }
    await rig.awaitFenceLifted();
    expect(await keysOf(rig)).to.deep.equal(['k']);
    await rig.run(rig.replica.flush([0]));
    expect(await keysOf(rig)).to.deep.equal([]);
    await rig.end();
  });

  it('preserves newer writes and correct key counts when a flush arrives late', async () => {
    await fc.assert(
      fc.asyncProperty(fc.nat(1e6), async (seed) => {
        const rig = await ReplicaRig.started(seed);
        const { random } = rig.time;
        for (let key = 0; key < 10; key += 1) {
          await rig.run(rig.replica.mutate(placeOf(`old${key}`), setting('1')));
        }
        const stamp = rig.clock.last + 1;
        await rig.time.advance(5);
        for (let key = 0; key < 5; key += 1) {
          await rig.run(rig.replica.mutate(placeOf(`new${key}`), setting('1')));
        }
        if (random.below(2) === 0) await rig.run(rig.store.verified);
        const heard = rig.replica.raiseFlush(0, stamp);
        await rig.run(rig.replica.mutate(placeOf('new0'), setting('2')));
        await rig.run(rig.replica.mutate(placeOf('old0'), setting('2')));
        await rig.run(heard);
        await rig.time.advance(1000);
        const keys = await keysOf(rig);
        expect(keys).to.deep.equal(['new0', 'new1', 'new2', 'new3', 'new4', 'old0']);
        expect(rig.store.counter(liveKeysCounter(0))).to.equal(keys.length);
        await rig.crash();
        expect(await rig.run(rig.store.verified)).to.deep.equal({ intact: true });
        expect(rig.store.counter(liveKeysCounter(0))).to.equal(keys.length);
        await rig.end();
      }),
      { numRuns: 20 },
    );
  });

  it('purges a flushed record only if its whole version vector predates the flush', async () => {
    const rig = await ReplicaRig.started(4);
    const old = putSibling(emptyRecord, [], valueAt(1, 40));
    const newer = putSibling(old, [], valueAt(2, 60));
    // A post-flush write that was deleted by context, so only the version vector records it.
    const deleted = removeSiblings(newer, [{ actor: 2, stamp: 60 }]);
    const tombstone = putSibling(old, old.vv, { ...valueAt(3, 45), kind: 2 });
    const records = { old, newer, deleted, tombstone };
    for (const [name, record] of Object.entries(records)) {
      await rig.run(rig.replica.merge(placeOf(name), record));
    }
    await rig.run(rig.replica.raiseFlush(0, 50));
    expect(await rig.run(rig.replica.readRecord(placeOf('old')))).to.deep.equal(emptyRecord);
    await rig.run(removeFlushedRecords(rig.replica, rig.store, false, () => false));
    expect(rig.store.records).to.equal(2);
    expect(await keysOf(rig)).to.deep.equal(['newer']);
    const kept = await rig.run(rig.replica.readRecord(placeOf('deleted')));
    expect(kept).to.deep.equal({ vv: deleted.vv, siblings: [] });
    // Stale copies from another replica must not resurrect the values.
    await rig.run(rig.replica.merge(placeOf('deleted'), newer));
    await rig.run(rig.replica.merge(placeOf('old'), old));
    await rig.run(rig.replica.merge(placeOf('tombstone'), tombstone));
    expect(rig.store.records).to.equal(2);
    expect(await keysOf(rig)).to.deep.equal(['newer']);
    await rig.end();
  });

  it('skips a corrupt record when deleting flushed records', async () => {
    const rig = await ReplicaRig.started(5);
    for (const name of ['a', 'b', 'c']) {
      await rig.run(rig.replica.mutate(placeOf(name), setting('1')));
    }
    await rig.crash();
    rig.disk.flipBit((key) => key.equals(placeOf('b').storageKey));
    await rig.crash();
    await rig.run(rig.replica.flush([0]));
    expect(
      await rig.run(removeFlushedRecords(rig.replica, rig.store, false, () => false)),
    ).to.equal(true);
    expect(rig.store.records).to.equal(1);
    await rig.end();
  });
});

describe('Sweeper in a multi-node ring', () => {
  it('counts expired keys but neither purges nor rewrites dead records that have other owners', async () => {
    const rig = await ReplicaRig.started(6);
    const system = rig.time.system();
    const sweeper = new Sweeper(rig.replica, rig.store, system, {
      databases: 3,
      isSingleNode: () => false,
    });
    sweeper.start(FlushTimestamps.none(3));
    for (let key = 0; key < 30; key += 1) {
      const value = { ...valueAt(1, 40), expireAtMs: Math.floor(rig.time.wallMs) + 500 };
      await rig.run(rig.replica.merge(placeOf(`k${key}`), putSibling(emptyRecord, [], value)));
      const gone = { vv: [{ actor: 1, stamp: 5 }], siblings: [] };
      await rig.run(rig.replica.merge(placeOf(`d${key}`), gone));
    }
    await rig.time.advance(2000);
    const { batches } = rig.store;
    await rig.time.advance(300_000);
    expect([rig.store.records, rig.store.batches]).to.deep.equal([60, batches]);
    expect(sweeper.expiredKeys).to.equal(30);
    await rig.run(sweeper.stop());
    await rig.end();
  });
});
