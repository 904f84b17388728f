import { expect } from 'chai';
import * as fc from 'fast-check';
import { StoreError } from '../../../lib/base/errors.ts';
import { timestampFromMs } from '../../../lib/model/causal/hybrid-clock.ts';
import {
  emptyRecord,
  mergeRecords,
  plainSibling,
  putCoveringAll,
  putSibling,
  type Record,
  removeSiblings,
  type SiblingKind,
  siblingKind,
} from '../../../lib/model/causal/record.ts';
import { recordBytes, writeRecord } from '../../../lib/model/causal/record-codec.ts';
import { rowBodyStart } from '../../../lib/storage/engine/row.ts';
import { liveKeysCounter } from '../../../lib/storage/records/counters.ts';
import { mergeIncoming, withBorrowedRecord } from '../../../lib/storage/records/incoming.ts';
import { captureError } from '../../contract/storage-contract.ts';
import { siblingForDot, smallRecord } from '../../model/causal/arbitraries.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from './replica-harness.ts';

const recordKey = recordKeyOf('k');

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
  it('gives the same result as a full merge when the fast path skips decoding', async () => {
    await fc.assert(
      fc.property(smallRecord(), smallRecord(), (local, incoming) => {
        const merged = mergeIncoming({ vv: local.vv, record: local }, incoming);
        expect(merged ?? local).to.deep.equal(mergeRecords(local, incoming));
      }),
      { numRuns: 2000 },
    );
  });

  it('does not resurrect a value that was deleted without a tombstone', () => {
    const dot = { actor: 1, timestamp: 5 };
    const written = putSibling(emptyRecord, [], siblingForDot(dot));
    const deleted = removeSiblings(written, written.vv);
    const other = { actor: 2, timestamp: 9 };
    const stale = putSibling(written, [], siblingForDot(other));
    const merged = mergeIncoming({ vv: deleted.vv, record: deleted }, stale);
    expect(merged?.siblings.map((sibling) => sibling.dot)).to.deep.equal([other]);
  });

  it('stores identical bytes through the replication fast path and the general merge', async () => {
    await fc.assert(
      fc.property(
        fc.nat(1e6),
        fc.array(smallRecord(), { minLength: 1, maxLength: 6 }),
        async (seed, records) => {
          const harness = await ReplicaHarness.started(seed);
          const other = await ReplicaHarness.started(seed);
          let expected = emptyRecord;
          for (const record of records) {
            // About half of the records come from a node that has seen the local state.
            const next = record.vv.length % 2 === 0 ? record : mergeRecords(expected, record);
            expected = mergeRecords(expected, next);
            await harness.run(harness.replica.merge(recordKey, next));
            const rows = other.replica.staging.stageSuccessors([
              { recordKey, bytes: stored(next) },
            ]);
            if (rows !== undefined) {
              await other.write(rows);
              expect(expected).to.deep.equal(next);
            } else {
              const result = await other.run(other.replica.merge(recordKey, next));
              expect(result.vv).to.deep.equal(expected.vv);
            }
          }
          const storedState = async ({ store }: ReplicaHarness): Promise<unknown> => [
            (await store.get(recordKey.storageKey))?.toString('hex'),
            store.sums,
            store.counter(liveKeysCounter(recordKey.db)),
          ];
          expect(await other.run(storedState(other))).to.deep.equal(
            await harness.run(storedState(harness)),
          );
          await harness.end();
          await other.end();
        },
      ),
      { numRuns: 60 },
    );
  });

  it('stores metadata, tombstones and removals without a merge, unless they are outdated', async () => {
    const harness = await ReplicaHarness.started(1);
    const stage = (record: Record) =>
      harness.replica.staging.stageSuccessors([{ recordKey, bytes: stored(record) }]);
    const write = (before: Record, timestamp: number, kind: SiblingKind, bytes: Buffer) =>
      putCoveringAll(before, { ...plainSibling({ actor: 1, timestamp }, bytes), kind });
    const value = write(emptyRecord, 1, siblingKind.value, Buffer.from('v'));
    const removal = removeSiblings(value, value.vv);
    const metadata = write(removal, 2, siblingKind.collection, Buffer.of(1));
    const tombstone = write(metadata, 3, siblingKind.tombstone, Buffer.alloc(0));
    await harness.run(harness.replica.merge(recordKey, value));
    const applied = [value];
    for (const [record, state] of [
      [removal, 'deleted'],
      [metadata, 'live'],
      [tombstone, 'deleted'],
    ] as const) {
      const rows = stage(record) ?? [];
      expect(rows.map(({ status }) => status?.state)).to.deep.equal([state]);
      await harness.write(rows);
      expect(await harness.run(harness.replica.readRecord(recordKey))).to.deep.equal(record);
      applied.push(record);
      for (const outdated of applied) expect(stage(outdated)).to.equal(undefined);
    }
    await harness.run(harness.replica.flush([recordKey.db], 10));
    expect(stage(write(tombstone, 4, siblingKind.collection, Buffer.of(1)))).to.equal(undefined);
    await harness.end();
  });

  it('converges to the same record regardless of delivery order and duplicates', async () => {
    await fc.assert(
      fc.property(
        fc.nat(1e6),
        fc.array(smallRecord(), { minLength: 1, maxLength: 6 }),
        fc.array(fc.nat(5), { maxLength: 6 }),
        async (seed, records, again) => {
          const harness = await ReplicaHarness.started(seed);
          const repeated = again.map((index) => records[index % records.length] ?? emptyRecord);
          let expected = emptyRecord;
          const results = [...records, ...repeated].map((record) => {
            expected = mergeRecords(expected, record);
            return [harness.replica.merge(recordKey, borrowed(record)), expected] as const;
          });
          for (const [pending, now] of results) {
            const result = await harness.run(pending);
            expect(result.vv).to.deep.equal(now.vv);
            expect(result.siblings.map(({ dot }) => dot)).to.deep.equal(
              now.siblings.map(({ dot }) => dot),
            );
          }
          expect(await harness.run(harness.replica.readRecord(recordKey))).to.deep.equal(expected);
          await harness.crash();
          expect(await harness.run(harness.replica.readRecord(recordKey))).to.deep.equal(expected);
          const backwards = await ReplicaHarness.started(seed + 1);
          for (const record of records.toReversed()) {
            await backwards.run(backwards.replica.merge(recordKey, borrowed(record)));
          }
          const found = await backwards.run(backwards.replica.readRecord(recordKey));
          expect(found).to.deep.equal(expected);
          await harness.end();
          await backwards.end();
        },
      ),
      { numRuns: 40 },
    );
  });

  it('returns copied values when the local record has siblings that the peer did not send', async () => {
    const harness = await ReplicaHarness.started(3);
    const first = putSibling(emptyRecord, [], siblingForDot({ actor: 1, timestamp: 5 }));
    const second = putSibling(emptyRecord, [], siblingForDot({ actor: 2, timestamp: 5 }));
    // Incoming buffers are reused only if the local row needs no asynchronous disk read.
    harness.disk.get = () => undefined;
    const one = await harness.run(harness.replica.merge(recordKey, first));
    expect(one.siblings[0]?.bytes).to.equal(first.siblings[0]?.bytes);
    const both = await harness.run(harness.replica.merge(recordKey, second));
    await harness.run(harness.replica.mutate(recordKey, setMutation('x'.repeat(20))));
    expect(both).to.deep.equal(mergeRecords(first, second));
    await harness.end();
  });

  it('copies a borrowed record only when it is used asynchronously', () => {
    const record = putSibling(emptyRecord, [], siblingForDot({ actor: 1, timestamp: 5 }));
    let take = (): Record => emptyRecord;
    const result = withBorrowedRecord(record, (later) => {
      take = later;
      return 'begun';
    });
    expect(result).to.equal('begun');
    const bytes = record.siblings[0]?.bytes;
    bytes?.fill('#');
    expect(take().siblings[0]?.bytes.toString()).to.equal('1/5/0');
    expect(withBorrowedRecord(record, (now) => now())).to.equal(record);
  });

  it('waits for the pending commit of a duplicate record instead of writing it again', async () => {
    const harness = await ReplicaHarness.started(4);
    const record = putSibling(emptyRecord, [], siblingForDot({ actor: 1, timestamp: 5 }));
    let first = false;
    const writing = harness.run(harness.replica.merge(recordKey, record)).then(() => {
      first = true;
    });
    const before = harness.store.batches;
    await harness.run(harness.replica.merge(recordKey, record));
    await writing;
    expect([first, harness.store.batches - before]).to.deep.equal([true, 1]);
    await harness.end();
  });

  it('keeps the local actor of a key after merging a remote write', async () => {
    const harness = await ReplicaHarness.started(5);
    const own = await harness.run(harness.replica.mutate(recordKey, setMutation('1')));
    const foreign = putSibling(
      own,
      own.vv,
      siblingForDot({ actor: 1, timestamp: timestampFromMs(harness.time.wallMs) }),
    );
    await harness.run(harness.replica.merge(recordKey, foreign));
    const next = await harness.run(harness.replica.mutate(recordKey, setMutation('2')));
    expect(next.siblings[0]?.dot.actor).to.equal(own.siblings[0]?.dot.actor);
    expect(next.vv).to.have.length(2);
    await harness.end();
  });

  it('replaces a corrupt local row with the record from a peer', async () => {
    const harness = await ReplicaHarness.started(6);
    const own = await harness.run(harness.replica.mutate(recordKey, setMutation('1')));
    await harness.crash();
    harness.disk.flipBit((key) => key.equals(recordKey.storageKey));
    await harness.crash();
    const failure = await captureError(
      (async () => harness.run(harness.replica.readRecord(recordKey)))(),
    );
    expect(failure).to.be.instanceOf(StoreError);
    await harness.run(harness.replica.merge(recordKey, own));
    expect(await harness.run(harness.replica.readRecord(recordKey))).to.deep.equal(own);
    await harness.crash();
    expect(await harness.run(harness.store.verified)).to.deep.equal({ intact: true });
    await harness.end();
  });

  it('deletes a corrupt local row when the incoming record is empty or flushed', async () => {
    for (const flushed of [false, true]) {
      const harness = await ReplicaHarness.started(10);
      const own = await harness.run(harness.replica.mutate(recordKey, setMutation('1')));
      await harness.run(harness.replica.mutate(recordKeyOf('l'), setMutation('1')));
      if (flushed) await harness.run(harness.replica.flush([0]));
      await harness.crash();
      harness.disk.flipBit((key) => key.equals(recordKey.storageKey));
      await harness.crash();
      const incoming = flushed ? own : emptyRecord;
      const result = await harness.run(harness.replica.merge(recordKey, incoming));
      expect(result).to.deep.equal(emptyRecord);
      expect(await harness.run(harness.replica.readRecord(recordKey))).to.deep.equal(emptyRecord);
      expect(await harness.run(harness.store.get(recordKey.storageKey))).to.equal(undefined);
      await harness.time.advance(200);
      expect(harness.store.counter(liveKeysCounter(0))).to.equal(flushed ? 0 : 1);
      await harness.run(harness.replica.mutate(recordKey, setMutation('2')));
      expect(harness.store.counter(liveKeysCounter(0))).to.equal(flushed ? 1 : 2);
      await harness.crash();
      expect(await harness.run(harness.store.verified)).to.deep.equal({ intact: true });
      await harness.end();
    }
  });

  it('writes nothing when an empty record is merged into an absent key', async () => {
    const harness = await ReplicaHarness.started(11);
    const { batches } = harness.store;
    await harness.run(harness.replica.merge(recordKey, emptyRecord));
    await harness.run(harness.store.verified);
    expect(harness.store.batches - batches, 'only the batch of the integrity check').to.be.at.most(
      1,
    );
    expect(harness.store.records).to.equal(0);
    await harness.end();
  });

  it('counts a key once when a merge finds and replaces its corrupt row', async () => {
    const harness = await ReplicaHarness.started(12);
    // The value is too large to cache, so the row is read from disk.
    const own = await harness.run(
      harness.replica.mutate(recordKey, setMutation('x'.repeat(2 ** 20))),
    );
    await harness.run(harness.store.verified);
    harness.disk.flipBit((key) => key.equals(recordKey.storageKey));
    await harness.run(harness.replica.merge(recordKey, own));
    await harness.time.advance(200);
    expect(harness.store.corruptRecords).to.equal(1);
    expect(harness.store.counter(liveKeysCounter(0))).to.equal(1);
    await harness.end();
  });

  it('rolls back a merged record when its commit fails', async () => {
    const harness = await ReplicaHarness.started(7);
    const local = await harness.run(harness.replica.mutate(recordKey, setMutation('1')));
    await harness.run(harness.store.verified);
    harness.disk.failBatches = 1;
    harness.disk.failedBatches = 'lose';
    const record = putSibling(local, local.vv, siblingForDot({ actor: 1, timestamp: 5 }));
    expect(
      await captureError(harness.run(harness.replica.merge(recordKey, record))),
    ).to.be.instanceOf(StoreError);
    // Use a key known to be absent, because a disk read could last until the write fence is lifted.
    const refused = harness.replica.merge(recordKeyOf('absent'), record);
    expect(await captureError(harness.run(refused)), 'fenced').to.be.instanceOf(StoreError);
    expect(await harness.run(harness.replica.readRecord(recordKey))).to.deep.equal(local);
    await harness.awaitFenceLifted();
    expect(await harness.run(harness.replica.readRecord(recordKey))).to.deep.equal(local);
    await harness.run(harness.replica.merge(recordKey, record));
    expect(await harness.run(harness.replica.readRecord(recordKey))).to.deep.equal(
      mergeRecords(local, record),
    );
    await harness.end();
  });

  it('advances the clock to peer timestamps, but only counts those far in the future', async () => {
    const harness = await ReplicaHarness.started(8);
    const near = timestampFromMs(harness.time.wallMs + 900);
    const skewed = timestampFromMs(harness.time.wallMs + 60_000);
    const record = [
      { actor: 1, timestamp: near },
      { actor: 2, timestamp: skewed },
    ].reduce((all, dot) => putSibling(all, [], siblingForDot(dot)), emptyRecord);
    await harness.run(harness.replica.merge(recordKey, record));
    expect([harness.clock.last, harness.replica.peerTimestamps.skewedRecords]).to.deep.equal([
      near,
      1,
    ]);
    expect(await harness.run(harness.replica.readRecord(recordKey))).to.deep.equal(record);
    const own = await harness.run(harness.replica.mutate(recordKeyOf('l'), setMutation('1')));
    expect(own.siblings[0]?.dot.timestamp).to.equal(near + 1);
    await harness.end();
  });

  it('raises the flush timestamp for peer clock skew only as far as a restart can explain', async () => {
    const harness = await ReplicaHarness.started(8);
    const { peerTimestamps } = harness.replica;
    const restarted = timestampFromMs(harness.time.wallMs + 9_000);
    const skewed = timestampFromMs(harness.time.wallMs + 3_600_000);
    const from = (timestamp: number) =>
      putSibling(emptyRecord, [], siblingForDot({ actor: 1, timestamp }));
    await harness.run(harness.replica.merge(recordKey, from(restarted)));
    expect(harness.clock.last).to.be.below(restarted);
    expect(peerTimestamps.newestPlausible).to.equal(restarted);
    await harness.run(harness.replica.merge(recordKey, from(skewed)));
    expect(peerTimestamps.newestPlausible).to.be.within(
      restarted + 1,
      timestampFromMs(harness.time.wallMs + 15_000),
    );
    await harness.end();
  });

  it('stores a replicated record in the normal row format with no local actors', async () => {
    const harness = await ReplicaHarness.started(9);
    const record = putSibling(emptyRecord, [], siblingForDot({ actor: 1, timestamp: 5 }));
    await harness.run(harness.replica.merge(recordKey, record));
    const row = await harness.run(harness.store.get(recordKey.storageKey));
    // An all-zero header: live, with no cleanup time, epoch or actors.
    expect(row?.subarray(rowBodyStart, rowBodyStart + 14)).to.deep.equal(Buffer.alloc(14));
    await harness.end();
  });
});
