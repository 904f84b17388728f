import { expect } from 'chai';
import * as fc from 'fast-check';
import { StoreError } from '../../../lib/base/errors.ts';
import { type Timestamp, timestampFromMs } from '../../../lib/model/causal/hybrid-clock.ts';
import { emptyRecord, putSibling, removeSiblings } from '../../../lib/model/causal/record.ts';
import { liveKeysCounter } from '../../../lib/storage/records/counters.ts';
import { FlushTimestamps } from '../../../lib/storage/records/flush-timestamps.ts';
import { removeFlushedRecords } from '../../../lib/storage/replica/flushed-records.ts';
import { Sweeper } from '../../../lib/storage/replica/sweeper.ts';
import { captureError } from '../../contract/storage-contract.ts';
import { siblingForDot } from '../../model/causal/arbitraries.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from './replica-harness.ts';

async function keysOf(harness: ReplicaHarness, db = 0): Promise<string[]> {
  const page = await harness.run(harness.scanner.page(db, 0, 1000));
  return page.keys.map(String).sort();
}

function valueAt(actor: number, timestamp: Timestamp) {
  return {
    ...siblingForDot({ actor, timestamp }),
    order: timestamp,
    kind: 1 as const,
    expireAtMs: 0,
  };
}

describe('FLUSHDB on a replica', () => {
  for (const sender of ['a coordinator', 'a transaction']) {
    it(`persists a flush before acknowledging a write from ${sender} that the flush hides`, async () => {
      const harness = await ReplicaHarness.started(1);
      const { replica } = harness;
      const timestamp = timestampFromMs(harness.time.wallMs);
      const [recordKey, record] = [
        recordKeyOf('k'),
        putSibling(emptyRecord, [], valueAt(1, timestamp - 1)),
      ];
      await harness.run(harness.store.sync());
      harness.disk.slowness = 1000;
      replica.observeFlush(0, timestamp);
      if (sender === 'a coordinator') await harness.run(replica.merge(recordKey, record));
      else await harness.run(replica.staging.merge([{ recordKey, record }], () => undefined, 'n2'));
      harness.disk.slowness = 1;
      await harness.crash('process');
      expect(harness.replica.flushed.of(0)).to.equal(timestamp);
      await harness.end();
    });
  }

  it('keeps the highest flush timestamp regardless of the order in which flushes arrive', async () => {
    const remoteFlush = fc.array(fc.record({ db: fc.nat(2), ahead: fc.nat(2000) }), {
      maxLength: 12,
    });
    await fc.assert(
      fc.property(fc.nat(1e6), remoteFlush, async (seed, flushes) => {
        const harness = await ReplicaHarness.started(seed);
        const base = timestampFromMs(harness.time.wallMs);
        const highest = [0, 0, 0];
        for (const { db, ahead } of flushes) {
          highest[db] = Math.max(highest[db] ?? 0, base + ahead);
          const raised = harness.replica.raiseFlush(db, base + ahead);
          expect(harness.replica.flushed.of(db)).to.equal(highest[db]);
          if (harness.time.random.below(2) === 0) await harness.run(raised);
          if (harness.time.random.below(5) === 0) {
            await harness.run(harness.store.sync());
            await harness.crash('power');
          }
        }
        await harness.run(harness.store.sync());
        await harness.crash('power');
        expect([0, 1, 2].map((db) => harness.replica.flushed.of(db))).to.deep.equal(highest);
        const written = await harness.run(
          harness.replica.mutate(recordKeyOf('k'), setMutation('1')),
        );
        expect(written.siblings[0]?.dot.timestamp).to.be.above(Math.max(...highest));
        await harness.end();
      }),
      { numRuns: 40 },
    );
  });

  it('applies a flush immediately and acknowledges it only once it is durable', async () => {
    const harness = await ReplicaHarness.started(1);
    await harness.run(harness.replica.mutate(recordKeyOf('k'), setMutation('1')));
    const timestamp = harness.clock.last + 5;
    const first = harness.replica.raiseFlush(0, timestamp);
    expect(await keysOf(harness)).to.deep.equal([]);
    const again = harness.replica.raiseFlush(0, timestamp);
    await harness.run(Promise.all([first, again]));
    await harness.crash('power');
    expect(harness.replica.flushed.of(0)).to.equal(timestamp);
    await harness.end();
  });

  it('rolls back a flush whose commit fails or is rejected', async () => {
    const harness = await ReplicaHarness.started(2);
    await harness.run(harness.replica.mutate(recordKeyOf('k'), setMutation('1')));
    harness.disk.failBatches = 1;
    harness.disk.failedBatches = 'lose';
    for (const when of ['failed', 'refused']) {
      const flushing = harness.replica.flush([0]) ?? Promise.resolve();
      expect(await captureError(harness.run(flushing)), when).to.be.instanceOf(StoreError);
      expect([when, harness.replica.flushed.of(0)]).to.deep.equal([when, 0]);
    }
    await harness.awaitFenceLifted();
    expect(await keysOf(harness)).to.deep.equal(['k']);
    await harness.run(harness.replica.flush([0]));
    expect(await keysOf(harness)).to.deep.equal([]);
    await harness.end();
  });

  it('preserves newer writes and correct key counts when a flush arrives late', async () => {
    await fc.assert(
      fc.property(fc.nat(1e6), async (seed) => {
        const harness = await ReplicaHarness.started(seed);
        const { random } = harness.time;
        for (let key = 0; key < 10; key += 1) {
          await harness.run(harness.replica.mutate(recordKeyOf(`old${key}`), setMutation('1')));
        }
        const timestamp = harness.clock.last + 1;
        await harness.time.advance(5);
        for (let key = 0; key < 5; key += 1) {
          await harness.run(harness.replica.mutate(recordKeyOf(`new${key}`), setMutation('1')));
        }
        if (random.below(2) === 0) await harness.run(harness.store.verified);
        const remoteFlush = harness.replica.raiseFlush(0, timestamp);
        await harness.run(harness.replica.mutate(recordKeyOf('new0'), setMutation('2')));
        await harness.run(harness.replica.mutate(recordKeyOf('old0'), setMutation('2')));
        await harness.run(remoteFlush);
        await harness.time.advance(1000);
        const keys = await keysOf(harness);
        expect(keys).to.deep.equal(['new0', 'new1', 'new2', 'new3', 'new4', 'old0']);
        expect(harness.store.counter(liveKeysCounter(0))).to.equal(keys.length);
        await harness.crash();
        expect(await harness.run(harness.store.verified)).to.deep.equal({ intact: true });
        expect(harness.store.counter(liveKeysCounter(0))).to.equal(keys.length);
        await harness.end();
      }),
      { numRuns: 20 },
    );
  });

  it('purges a flushed record only if its whole version vector predates the flush', async () => {
    const harness = await ReplicaHarness.started(4);
    const old = putSibling(emptyRecord, [], valueAt(1, 40));
    const newer = putSibling(old, [], valueAt(2, 60));
    // A post-flush write that was deleted by context, so only the version vector records it.
    const deleted = removeSiblings(newer, [{ actor: 2, timestamp: 60 }]);
    const tombstone = putSibling(old, old.vv, { ...valueAt(3, 45), kind: 2 });
    const records = { old, newer, deleted, tombstone };
    for (const [name, record] of Object.entries(records)) {
      await harness.run(harness.replica.merge(recordKeyOf(name), record));
    }
    await harness.run(harness.replica.raiseFlush(0, 50));
    expect(await harness.run(harness.replica.readRecord(recordKeyOf('old')))).to.deep.equal(
      emptyRecord,
    );
    await harness.run(removeFlushedRecords(harness.replica, harness.store, false, () => false));
    expect(harness.store.records).to.equal(2);
    expect(await keysOf(harness)).to.deep.equal(['newer']);
    const remaining = await harness.run(harness.replica.readRecord(recordKeyOf('deleted')));
    expect(remaining).to.deep.equal({ vv: deleted.vv, siblings: [] });
    // Stale copies from another replica must not resurrect the values.
    await harness.run(harness.replica.merge(recordKeyOf('deleted'), newer));
    await harness.run(harness.replica.merge(recordKeyOf('old'), old));
    await harness.run(harness.replica.merge(recordKeyOf('tombstone'), tombstone));
    expect(harness.store.records).to.equal(2);
    expect(await keysOf(harness)).to.deep.equal(['newer']);
    await harness.end();
  });

  it('skips a corrupt record when deleting flushed records', async () => {
    const harness = await ReplicaHarness.started(5);
    for (const name of ['a', 'b', 'c']) {
      await harness.run(harness.replica.mutate(recordKeyOf(name), setMutation('1')));
    }
    await harness.crash();
    harness.disk.flipBit((key) => key.equals(recordKeyOf('b').storageKey));
    await harness.crash();
    await harness.run(harness.replica.flush([0]));
    expect(
      await harness.run(removeFlushedRecords(harness.replica, harness.store, false, () => false)),
    ).to.equal(true);
    expect(harness.store.records).to.equal(1);
    await harness.end();
  });
});

describe('Sweeper in a multi-node ring', () => {
  it('counts expired keys but neither purges nor rewrites dead records that have other owners', async () => {
    const harness = await ReplicaHarness.started(6);
    const system = harness.time.system();
    const sweeper = new Sweeper(harness.replica, harness.store, system, {
      databases: 3,
      isSingleNode: () => false,
    });
    sweeper.start(FlushTimestamps.none(3));
    for (let key = 0; key < 30; key += 1) {
      const value = { ...valueAt(1, 40), expireAtMs: Math.floor(harness.time.wallMs) + 500 };
      await harness.run(
        harness.replica.merge(recordKeyOf(`k${key}`), putSibling(emptyRecord, [], value)),
      );
      const gone = { vv: [{ actor: 1, timestamp: 5 }], siblings: [] };
      await harness.run(harness.replica.merge(recordKeyOf(`d${key}`), gone));
    }
    await harness.time.advance(2000);
    const { batches } = harness.store;
    await harness.time.advance(300_000);
    expect([harness.store.records, harness.store.batches]).to.deep.equal([60, batches]);
    expect(sweeper.expiredKeys).to.equal(30);
    await harness.run(sweeper.stop());
    await harness.end();
  });
});
