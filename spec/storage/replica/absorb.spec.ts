import { expect } from 'chai';
import fc from 'fast-check';
import { StoreError } from '../../../lib/base/errors.ts';
import {
  emptyRecord,
  mergeRecords,
  putSibling,
  type Record,
  removeSiblings,
} from '../../../lib/model/causal/record.ts';
import { recordBytes, writeRecord } from '../../../lib/model/causal/record-codec.ts';
import { timestampFromMs } from '../../../lib/model/causal/stamp-clock.ts';
import { rowBodyStart } from '../../../lib/storage/engine/row.ts';
import { mergeIncoming, withBorrowedRecord } from '../../../lib/storage/records/incoming.ts';
import { liveKeysCounter } from '../../../lib/storage/records/tallies.ts';
import { failureOf } from '../../contract/storage-contract.ts';
import { closeRecord, siblingOf } from '../../model/causal/arbitraries.ts';
import { placeOf, ReplicaRig, setting } from './replica-rig.ts';

const place = placeOf('k');

/**
 * Copies a record into buffers that are overwritten on the next tick, like those of a peer message.
 */
function borrowed(record: Record): Record {
  const siblings = record.siblings.map((one) => ({ ...one, bytes: Buffer.from(one.bytes) }));
  setImmediate(() => {
    for (const { bytes } of siblings) bytes.fill('#');
  });
  return { vv: record.vv, siblings };
}

function stored(record: Record): Buffer {
  const bytes = Buffer.alloc(recordBytes(record));
  writeRecord(bytes, 0, record);
  return bytes;
}

describe('merging a record from a peer', () => {
  it('gives the same result as a full merge when the fast path skips decoding', () => {
    fc.assert(
      fc.property(closeRecord(), closeRecord(), (held, incoming) => {
        const merged = mergeIncoming({ vv: held.vv, record: held }, incoming);
        expect(merged ?? held).to.deep.equal(mergeRecords(held, incoming));
      }),
      { numRuns: 2000 },
    );
  });

  it('does not resurrect a value that was deleted without a tombstone', () => {
    const dot = { actor: 1, stamp: 5 };
    const written = putSibling(emptyRecord, [], siblingOf(dot));
    const deleted = removeSiblings(written, written.vv);
    const other = { actor: 2, stamp: 9 };
    const stale = putSibling(written, [], siblingOf(other));
    const merged = mergeIncoming({ vv: deleted.vv, record: deleted }, stale);
    expect(merged?.siblings.map((sibling) => sibling.dot)).to.deep.equal([other]);
  });

  it('stores identical bytes through the replication fast path and the general merge', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.nat(1e6),
        fc.array(closeRecord(), { minLength: 1, maxLength: 6 }),
        async (seed, records) => {
          const rig = await ReplicaRig.started(seed);
          const other = await ReplicaRig.started(seed);
          let expected = emptyRecord;
          for (const record of records) {
            // About half of the records come from a node that has seen the local state.
            const next = record.vv.length % 2 === 0 ? record : mergeRecords(expected, record);
            expected = mergeRecords(expected, next);
            await rig.run(rig.replica.merge(place, next));
            const succeeded = other.replica.applySuccessor(place, stored(next));
            if (succeeded !== undefined) {
              await other.run(succeeded.afterCommit(true));
              expect(expected).to.deep.equal(next);
            } else {
              const told = await other.run(other.replica.merge(place, next));
              expect(told.vv).to.deep.equal(expected.vv);
            }
          }
          const left = async ({ store }: ReplicaRig): Promise<unknown> => [
            (await store.get(place.storageKey))?.toString('hex'),
            store.sums,
            store.counter(liveKeysCounter(place.db)),
          ];
          expect(await other.run(left(other))).to.deep.equal(await rig.run(left(rig)));
          await rig.end();
          await other.end();
        },
      ),
      { numRuns: 60 },
    );
  });

  it('converges to the same record regardless of delivery order and duplicates', async () => {
    await fc.assert(
      fc.asyncProperty(
        fc.nat(1e6),
        fc.array(closeRecord(), { minLength: 1, maxLength: 6 }),
        fc.array(fc.nat(5), { maxLength: 6 }),
        async (seed, records, again) => {
          const rig = await ReplicaRig.started(seed);
          const repeated = again.map((index) => records[index % records.length] ?? emptyRecord);
          let expected = emptyRecord;
          const answers = [...records, ...repeated].map((record) => {
            expected = mergeRecords(expected, record);
            return [rig.replica.merge(place, borrowed(record)), expected] as const;
          });
          for (const [answer, now] of answers) {
            const told = await rig.run(answer);
            expect(told.vv).to.deep.equal(now.vv);
            expect(told.siblings.map(({ dot }) => dot)).to.deep.equal(
              now.siblings.map(({ dot }) => dot),
            );
          }
          expect(await rig.run(rig.replica.readRecord(place))).to.deep.equal(expected);
          await rig.crash();
          expect(await rig.run(rig.replica.readRecord(place))).to.deep.equal(expected);
          const backwards = await ReplicaRig.started(seed + 1);
          for (const record of records.toReversed()) {
            await backwards.run(backwards.replica.merge(place, borrowed(record)));
          }
          const found = await backwards.run(backwards.replica.readRecord(place));
          expect(found).to.deep.equal(expected);
          await rig.end();
          await backwards.end();
        },
      ),
      { numRuns: 40 },
    );
  });

  it('returns copied values when the local record has siblings that the peer did not send', async () => {
    const rig = await ReplicaRig.started(3);
    const first = putSibling(emptyRecord, [], siblingOf({ actor: 1, stamp: 5 }));
    const second = putSibling(emptyRecord, [], siblingOf({ actor: 2, stamp: 5 }));
    // Incoming buffers are reused only if the local row needs no asynchronous disk read.
    rig.disk.get = () => undefined;
    const one = await rig.run(rig.replica.merge(place, first));
    expect(one.siblings[0]?.bytes).to.equal(first.siblings[0]?.bytes);
    const both = await rig.run(rig.replica.merge(place, second));
    await rig.run(rig.replica.mutate(place, setting('x'.repeat(20))));
    expect(both).to.deep.equal(mergeRecords(first, second));
    await rig.end();
  });

  it('copies a borrowed record only when it is used asynchronously', () => {
    const record = putSibling(emptyRecord, [], siblingOf({ actor: 1, stamp: 5 }));
    let take = (): Record => emptyRecord;
    const begun = withBorrowedRecord(record, (later) => {
      take = later;
      return 'begun';
    });
    expect(begun).to.equal('begun');
    const bytes = record.siblings[0]?.bytes;
    bytes?.fill('#');
    expect(take().siblings[0]?.bytes.toString()).to.equal('1/5/0');
    expect(withBorrowedRecord(record, (now) => now())).to.equal(record);
  });

  it('waits for the pending commit of a duplicate record instead of writing it again', async () => {
    const rig = await ReplicaRig.started(4);
    const record = putSibling(emptyRecord, [], siblingOf({ actor: 1, stamp: 5 }));
    let first = false;
    const writing = rig.run(rig.replica.merge(place, record)).then(() => {
      first = true;
    });
    const before = rig.store.batches;
    await rig.run(rig.replica.merge(place, record));
    await writing;
    expect([first, rig.store.batches - before]).to.deep.equal([true, 1]);
    await rig.end();
  });

  it('keeps the local actor of a key after merging a remote write', async () => {
    const rig = await ReplicaRig.started(5);
    const own = await rig.run(rig.replica.mutate(place, setting('1')));
    const foreign = putSibling(
      own,
      own.vv,
      siblingOf({ actor: 1, stamp: timestampFromMs(rig.time.wallMs) }),
    );
    await rig.run(rig.replica.merge(place, foreign));
    const next = await rig.run(rig.replica.mutate(place, setting('2')));
    expect(next.siblings[0]?.dot.actor).to.equal(own.siblings[0]?.dot.actor);
    expect(next.vv).to.have.length(2);
    await rig.end();
  });

  it('replaces a corrupt local row with the record from a peer', async () => {
    const rig = await ReplicaRig.started(6);
    const own = await rig.run(rig.replica.mutate(place, setting('1')));
    await rig.crash();
    rig.disk.flipBit((key) => key.equals(place.storageKey));
    await rig.crash();
    const failure = await failureOf((async () => rig.run(rig.replica.readRecord(place)))());
    expect(failure).to.be.instanceOf(StoreError);
    await rig.run(rig.replica.merge(place, own));
    expect(await rig.run(rig.replica.readRecord(place))).to.deep.equal(own);
    await rig.crash();
    expect(await rig.run(rig.store.verified)).to.deep.equal({ intact: true });
    await rig.end();
  });

  it('deletes a corrupt local row when the incoming record is empty or flushed', async () => {
    for (const flushed of [false, true]) {
      const rig = await ReplicaRig.started(10);
      const own = await rig.run(rig.replica.mutate(place, setting('1')));
      await rig.run(rig.replica.mutate(placeOf('l'), setting('1')));
      if (flushed) await rig.run(rig.replica.flush([0]));
      await rig.crash();
      rig.disk.flipBit((key) => key.equals(place.storageKey));
      await rig.crash();
      const brought = flushed ? own : emptyRecord;
      const told = await rig.run(rig.replica.merge(place, brought));
      expect(told).to.deep.equal(emptyRecord);
      expect(await rig.run(rig.replica.readRecord(place))).to.deep.equal(emptyRecord);
      expect(await rig.run(rig.store.get(place.storageKey))).to.equal(undefined);
      await rig.time.advance(200);
      expect(rig.store.counter(liveKeysCounter(0))).to.equal(flushed ? 0 : 1);
      await rig.run(rig.replica.mutate(place, setting('2')));
      expect(rig.store.counter(liveKeysCounter(0))).to.equal(flushed ? 1 : 2);
      await rig.crash();
      expect(await rig.run(rig.store.verified)).to.deep.equal({ intact: true });
      await rig.end();
    }
  });

  it('writes nothing when an empty record is merged into an absent key', async () => {
    const rig = await ReplicaRig.started(11);
    const { batches } = rig.store;
    await rig.run(rig.replica.merge(place, emptyRecord));
    await rig.run(rig.store.verified);
    expect(rig.store.batches - batches, 'only the batch of the integrity check').to.be.at.most(1);
    expect(rig.store.records).to.equal(0);
    await rig.end();
  });

  it('counts a key once when a merge finds and replaces its corrupt row', async () => {
    const rig = await ReplicaRig.started(12);
    // The value is too large to cache, so the row is read from disk.
    const own = await rig.run(rig.replica.mutate(place, setting('x'.repeat(2 ** 20))));
    await rig.run(rig.store.verified);
    rig.disk.flipBit((key) => key.equals(place.storageKey));
    await rig.run(rig.replica.merge(place, own));
    await rig.time.advance(200);
    expect(rig.store.corruptRecords).to.equal(1);
    expect(rig.store.counter(liveKeysCounter(0))).to.equal(1);
    await rig.end();
  });

  it('rolls back a merged record when its commit fails', async () => {
    const rig = await ReplicaRig.started(7);
    const held = await rig.run(rig.replica.mutate(place, setting('1')));
    await rig.run(rig.store.verified);
    rig.disk.failBatches = 1;
    rig.disk.failedBatches = 'lose';
    const record = putSibling(held, held.vv, siblingOf({ actor: 1, stamp: 5 }));
    expect(await failureOf(rig.run(rig.replica.merge(place, record)))).to.be.instanceOf(StoreError);
    // Use a key known to be absent, because a disk read could last until the write fence is lifted.
    const refused = rig.replica.merge(placeOf('absent'), record);
    expect(await failureOf(rig.run(refused)), 'fenced').to.be.instanceOf(StoreError);
    expect(await rig.run(rig.replica.readRecord(place))).to.deep.equal(held);
    await rig.awaitFenceLifted();
    expect(await rig.run(rig.replica.readRecord(place))).to.deep.equal(held);
    await rig.run(rig.replica.merge(place, record));
    expect(await rig.run(rig.replica.readRecord(place))).to.deep.equal(mergeRecords(held, record));
    await rig.end();
  });

  it('advances the clock to peer timestamps, but only counts those far in the future', async () => {
    const rig = await ReplicaRig.started(8);
    const near = timestampFromMs(rig.time.wallMs + 900);
    const wild = timestampFromMs(rig.time.wallMs + 60_000);
    const record = [
      { actor: 1, stamp: near },
      { actor: 2, stamp: wild },
    ].reduce((all, dot) => putSibling(all, [], siblingOf(dot)), emptyRecord);
    await rig.run(rig.replica.merge(place, record));
    expect([rig.clock.last, rig.replica.peerTimestamps.skewedRecords]).to.deep.equal([near, 1]);
    expect(await rig.run(rig.replica.readRecord(place))).to.deep.equal(record);
    const own = await rig.run(rig.replica.mutate(placeOf('l'), setting('1')));
    expect(own.siblings[0]?.dot.stamp).to.equal(near + 1);
    await rig.end();
  });

  it('raises the flush timestamp for peer clock skew only as far as a restart can explain', async () => {
    const rig = await ReplicaRig.started(8);
    const { peerTimestamps } = rig.replica;
    const restarted = timestampFromMs(rig.time.wallMs + 9_000);
    const wild = timestampFromMs(rig.time.wallMs + 3_600_000);
    const from = (stamp: number) => putSibling(emptyRecord, [], siblingOf({ actor: 1, stamp }));
    await rig.run(rig.replica.merge(place, from(restarted)));
    expect(rig.clock.last).to.be.below(restarted);
    expect(peerTimestamps.newestPlausible).to.equal(restarted);
    await rig.run(rig.replica.merge(place, from(wild)));
    expect(peerTimestamps.newestPlausible).to.be.within(
      restarted + 1,
      timestampFromMs(rig.time.wallMs + 15_000),
    );
    await rig.end();
  });

  it('stores a replicated record in the normal row format with no local actors', async () => {
    const rig = await ReplicaRig.started(9);
    const record = putSibling(emptyRecord, [], siblingOf({ actor: 1, stamp: 5 }));
    await rig.run(rig.replica.merge(place, record));
    const row = await rig.run(rig.store.get(place.storageKey));
    // An all-zero header: live, with no cleanup time, epoch or actors.
    expect(row?.subarray(rowBodyStart, rowBodyStart + 14)).to.deep.equal(Buffer.alloc(14));
    await rig.end();
  });
});
