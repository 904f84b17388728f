import { expect } from 'chai';
import * as fc from 'fast-check';
import type { Record } from '../../../lib/model/causal/record.ts';
import { withoutFlushed } from '../../../lib/model/causal/visibility.ts';
import { slotCount } from '../../../lib/model/ring/slots.ts';
import { cleanupIndexRange } from '../../../lib/storage/engine/keys.ts';
import { deletedRecordsCounter, liveKeysCounter } from '../../../lib/storage/records/counters.ts';
import type { RecordKey } from '../../../lib/storage/records/record-key.ts';
import {
  type PagedRecord,
  type PageLimits,
  RecordPages,
  type SlotInterval,
} from '../../../lib/storage/replica/record-pages.ts';
import { smallRecord } from '../../model/causal/arbitraries.ts';
import { ReplicaHarness, recordKeyOf, setMutation } from './replica-harness.ts';

const everything: SlotInterval = { from: 0, to: slotCount };
const wide: PageLimits = { bytes: 1e6, rows: 1e6 };
const nonEmptyRecord = smallRecord().filter(({ vv }) => vv.length > 0);

async function walk(
  harness: ReplicaHarness,
  slots: SlotInterval,
  limits: PageLimits,
): Promise<PagedRecord[][]> {
  const pages = new RecordPages(harness.replica, harness.store);
  const found: PagedRecord[][] = [];
  let afterKey: Buffer | undefined;
  do {
    const page = await harness.run(pages.page(afterKey, slots, limits));
    found.push([...page.records]);
    afterKey = page.next;
  } while (afterKey !== undefined);
  return found;
}

async function populatedHarness(
  seed: number,
  records: readonly Record[],
): Promise<[ReplicaHarness, RecordKey[]]> {
  const harness = await ReplicaHarness.started(seed);
  const recordKeys = records.map((_, index) => recordKeyOf(`k${index}`, index % 3));
  for (const [index, recordKey] of recordKeys.entries()) {
    await harness.run(harness.replica.merge(recordKey, records[index] as Record));
  }
  return [harness, recordKeys];
}

describe('RecordPages', () => {
  it('returns each record in the slot range once and in key order for any page size', async () => {
    await fc.assert(
      fc.property(
        fc.nat(1e6),
        fc.array(nonEmptyRecord, { maxLength: 30 }),
        fc.record({
          bytes: fc.integer({ min: 1, max: 400 }),
          rows: fc.integer({ min: 1, max: 9 }),
        }),
        fc.tuple(fc.nat(slotCount - 1), fc.nat(slotCount - 1)),
        async (seed, records, limits, [a, b]) => {
          const [harness, recordKeys] = await populatedHarness(seed, records);
          const slots = { from: Math.min(a, b), to: Math.max(a, b) + 1 };
          const expected = recordKeys
            .map((recordKey, index) => ({ recordKey, record: records[index] }))
            .filter(({ recordKey: { slot } }) => slot >= slots.from && slot < slots.to)
            .sort((x, y) => x.recordKey.storageKey.compare(y.recordKey.storageKey))
            .map(({ recordKey, record }) => ({
              key: recordKey.storageKey,
              db: recordKey.db,
              record,
            }));
          const pages = await walk(harness, slots, limits);
          for (const page of pages) {
            expect(page.length).to.be.at.most(limits.rows);
            const bytes = page.reduce((sum, { row }) => sum + row.length, 0);
            if (page.length > 1) expect(bytes).to.be.at.most(limits.bytes);
          }
          const actual = pages.flat().map(({ recordKey, record }) => {
            return { key: recordKey.storageKey, db: recordKey.db, record };
          });
          expect(actual).to.deep.equal(expected);
          await harness.end();
        },
      ),
      { numRuns: 30 },
    );
  });

  it('omits flushed siblings from paged records and keeps newer ones', async () => {
    const records = await fc.sample(nonEmptyRecord, { seed: 4, numRuns: 30 });
    const [harness] = await populatedHarness(4, records);
    await harness.run(harness.replica.flush([0], 3));
    const byKey = new Map(records.map((record, index) => [`k${index}`, { record, db: index % 3 }]));
    const actual = (await walk(harness, everything, wide)).flat();
    expect(actual).to.have.length(30);
    for (const { recordKey, record } of actual) {
      const name = recordKey.storageKey.subarray(9).toString();
      const known = byKey.get(name);
      if (known === undefined) throw new Error(`${name} was never written`);
      expect(record).to.deep.equal(withoutFlushed(known.record, known.db === 0 ? 3 : 0));
    }
    await harness.end();
  });

  it('skips, counts and logs a corrupt row while paging', async () => {
    const harness = await ReplicaHarness.started(5);
    for (const name of ['a', 'b', 'c'])
      await harness.run(harness.replica.mutate(recordKeyOf(name), setMutation(name)));
    const corrupt = recordKeyOf('b');
    harness.disk.flipBit((key) => key.equals(corrupt.storageKey));
    const actual = (await walk(harness, everything, { bytes: 1e6, rows: 1 })).flat();
    const others = [recordKeyOf('a'), recordKeyOf('c')].map(({ storageKey }) => String(storageKey));
    expect(actual.map(({ recordKey }) => String(recordKey.storageKey))).to.have.members(others);
    expect(harness.store.corruptRecords).to.equal(1);
    expect(harness.warnings).to.deep.equal([['a key is corrupt', { db: 0, key: 'b' }]]);
    await harness.end();
  });
});

describe('dropIfUnchanged', () => {
  const recordKey = recordKeyOf('k');

  async function rowOf(harness: ReplicaHarness): Promise<Buffer> {
    const [found] = (await walk(harness, everything, wide)).flat();
    if (found === undefined) throw new Error('nothing is stored');
    return found.row;
  }

  it('deletes a record with its cleanup index entry and updates the counters', async () => {
    const harness = await ReplicaHarness.started(1);
    await harness.run(harness.replica.mutate(recordKey, setMutation('v')));
    const expiring = recordKeyOf('e');
    const { clock } = harness;
    const dot = { actor: 5, timestamp: clock.tick(harness.time.wallMs) };
    const expireAtMs = harness.time.wallMs + 1e6;
    const sibling = {
      dot,
      order: dot.timestamp,
      kind: 1,
      expireAtMs,
      bytes: Buffer.from('x'),
    } as const;
    await harness.run(harness.replica.merge(expiring, { vv: [dot], siblings: [sibling] }));
    for (const { recordKey: at, row } of (await walk(harness, everything, wide)).flat()) {
      expect(await harness.run(harness.replica.maintenance.dropIfUnchanged(at, row))).to.equal(
        true,
      );
    }
    expect(harness.store.counter(liveKeysCounter(0))).to.equal(0);
    expect(harness.store.counter(deletedRecordsCounter)).to.equal(0);
    expect(harness.store.records).to.equal(0);
    const indexCursor = harness.store.cursor(cleanupIndexRange('expires', expireAtMs));
    expect(await harness.run(indexCursor.next(10))).to.deep.equal([]);
    await harness.run(indexCursor.close());
    expect((await harness.run(harness.replica.readRecord(recordKey))).vv).to.deep.equal([]);
    await harness.end();
  });

  it('uses a new actor for writes after the record was dropped', async () => {
    const harness = await ReplicaHarness.started(2);
    const before = await harness.run(harness.replica.mutate(recordKey, setMutation('v')));
    await harness.run(harness.replica.maintenance.dropIfUnchanged(recordKey, await rowOf(harness)));
    await harness.run(harness.replica.merge(recordKey, before));
    const after = await harness.run(harness.replica.mutate(recordKey, setMutation('w')));
    expect(after.vv).to.have.length(2);
    await harness.end();
  });

  it('does not drop a record that has changed, even if the change is uncommitted', async () => {
    const harness = await ReplicaHarness.started(3);
    await harness.run(harness.replica.mutate(recordKey, setMutation('v')));
    const row = await rowOf(harness);
    const writing = harness.replica.mutate(recordKey, setMutation('w'));
    expect(await harness.run(harness.replica.maintenance.dropIfUnchanged(recordKey, row))).to.equal(
      false,
    );
    await harness.run(writing);
    expect(await harness.run(harness.replica.maintenance.dropIfUnchanged(recordKey, row))).to.equal(
      false,
    );
    const visible = await harness.run(harness.replica.readVisible(recordKey));
    expect(String(visible?.bytes)).to.equal('w');
    await harness.end();
  });

  it('returns false when the record to drop does not exist', async () => {
    const harness = await ReplicaHarness.started(4);
    expect(
      await harness.run(harness.replica.maintenance.dropIfUnchanged(recordKey, Buffer.from('row'))),
    ).to.equal(false);
    await harness.end();
  });
});
