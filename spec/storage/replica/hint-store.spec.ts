import { expect } from 'chai';
import * as fc from 'fast-check';
import { StoreError } from '../../../lib/base/errors.ts';
import { emptyRecord, mergeRecords, type Record } from '../../../lib/model/causal/record.ts';
import { familyRange } from '../../../lib/storage/engine/keys.ts';
import type { HintKind } from '../../../lib/storage/records/record-state.ts';
import { captureError } from '../../contract/storage-contract.ts';
import { smallRecord } from '../../model/causal/arbitraries.ts';
import { nodeId, ReplicaHarness, recordKeyOf, setMutation } from './replica-harness.ts';

const a = nodeId(1);
const b = nodeId(255);
const recordKey = recordKeyOf('k');
const kinds: readonly HintKind[] = ['courtesy', 'load-bearing'];
const nonEmptyRecord = smallRecord().filter(({ vv }) => vv.length > 0);

/**
 * Scans the hint rows and returns their count, the number that counted toward W, and their total
 * size.
 */
async function countOnDisk(harness: ReplicaHarness): Promise<readonly number[]> {
  const cursor = harness.store.cursor(familyRange('hint'));
  const rows = await harness.run(cursor.next(10_000));
  await harness.run(cursor.close());
  const bytes = rows.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  return [rows.length, rows.filter(({ value }) => value[1] === 5).length, bytes];
}

describe('HintStore', () => {
  it('merges writes into a single hint per target and key', async () => {
    await fc.assert(
      fc.property(
        fc.nat(1e6),
        fc.array(nonEmptyRecord, { minLength: 1 }),
        async (seed, records) => {
          const harness = await ReplicaHarness.started(seed);
          let expected: Record = emptyRecord;
          const stored = records.map((record) => {
            const before = expected;
            expected = mergeRecords(before, record);
            return harness.hints.put(a, recordKey, record, 'load-bearing');
          });
          expect(await harness.run(Promise.all(stored).then((all) => all.at(-1)))).to.deep.equal(
            expected,
          );
          expect(await harness.run(harness.hints.read([a], recordKey))).to.deep.equal(expected);
          expect(await harness.run(harness.hints.read([b], recordKey))).to.equal(undefined);
          expect(await harness.run(harness.hints.read([b], recordKeyOf('other')))).to.equal(
            undefined,
          );
          await harness.end();
        },
      ),
      { numRuns: 40 },
    );
  });

  it('merges the hints of several targets when reading a key', async () => {
    await fc.assert(
      fc.property(fc.nat(1e6), nonEmptyRecord, nonEmptyRecord, async (seed, first, second) => {
        const harness = await ReplicaHarness.started(seed);
        await harness.run(harness.hints.put(a, recordKey, first, 'load-bearing'));
        await harness.run(harness.hints.put(b, recordKey, second, 'courtesy'));
        const read = await harness.run(harness.hints.read([a, nodeId(2), b], recordKey));
        expect(read).to.deep.equal(mergeRecords(first, second));
        expect(await harness.run(harness.hints.list(recordKey, [b, nodeId(2), a]))).to.deep.equal([
          [b, 'courtesy'],
          [a, 'load-bearing'],
        ]);
        await harness.end();
      }),
      { numRuns: 20 },
    );
  });

  it('never downgrades a hint that counted toward W to best effort', async () => {
    const harness = await ReplicaHarness.started(1);
    const [first, second] = await fc.sample(nonEmptyRecord, { numRuns: 2, seed: 3 });
    for (const kind of ['courtesy', 'load-bearing', 'courtesy'] as const) {
      await harness.run(harness.hints.put(a, recordKey, first ?? emptyRecord, kind));
    }
    await harness.run(harness.hints.put(a, recordKey, second ?? emptyRecord, 'courtesy'));
    expect(harness.hintCounters.slice(0, 2)).to.deep.equal([1, 1]);
    await harness.end();
  });

  it('preserves hints and their counters across crashes and power failures', async () => {
    await fc.assert(
      fc.property(
        fc.nat(1e6),
        fc.array(nonEmptyRecord, { minLength: 6 }),
        async (seed, records) => {
          const harness = await ReplicaHarness.started(seed);
          const acknowledged = new Map<number, Record>();
          const { random } = harness.time;
          for (const record of records) {
            const key = random.below(3);
            const target = random.below(2) === 0 ? a : b;
            const kind = kinds[random.below(2)] ?? 'courtesy';
            const hint = target === a ? key : key + 3;
            const stored = harness.run(
              harness.hints.put(target, recordKeyOf(`k${key}`), record, kind),
            );
            acknowledged.set(hint, await stored);
            if (random.below(4) === 0)
              await harness.crash(random.below(2) === 0 ? 'power' : 'process');
            expect(harness.hintCounters).to.deep.equal(await countOnDisk(harness));
          }
          const before = harness.hintCounters;
          await harness.crash('power');
          expect(harness.hintCounters).to.deep.equal(before);
          expect(await harness.run(harness.store.verified)).to.deep.equal({ intact: true });
          await harness.run(harness.store.sync());
          expect(harness.hintCounters, 'after the check').to.deep.equal(before);
          for (const [hint, record] of acknowledged) {
            const read = harness.hints.find(hint < 3 ? a : b, recordKeyOf(`k${hint % 3}`));
            expect((await harness.run(read))?.record).to.deep.equal(record);
          }
          await harness.end();
        },
      ),
      { numRuns: 25 },
    );
  });

  it('corrects the hint counters when the integrity scan finds a missing row', async () => {
    const harness = await ReplicaHarness.started(5);
    const [record = emptyRecord] = await fc.sample(nonEmptyRecord, { numRuns: 1, seed: 1 });
    for (const name of ['x', 'y', 'z']) {
      await harness.run(harness.hints.put(a, recordKeyOf(name), record, 'load-bearing'));
    }
    const lost = (await harness.run(harness.hints.page(a, undefined, 9)))[0];
    const hintKeys = harness.store.cursor(familyRange('hint'));
    const [first] = await harness.run(hintKeys.next(1));
    await harness.crash();
    harness.disk.revert(first?.key ?? Buffer.alloc(0), undefined);
    await harness.crash();
    expect((await harness.run(harness.store.verified)).intact).to.equal(false);
    await harness.time.advance(100);
    expect(harness.hintCounters).to.deep.equal(await countOnDisk(harness));
    expect(harness.hints.pending).to.equal(2);
    expect(await harness.run(harness.hints.read([a], lost?.recordKey ?? recordKey))).to.equal(
      undefined,
    );
    await harness.end();
  });

  it('rejects new hints at the quota but accepts an update that shrinks a hint', async () => {
    const harness = await ReplicaHarness.started(7);
    const value = setMutation('x'.repeat(100));
    const held = await harness.run(harness.replica.mutate(recordKey, value));
    await harness.run(harness.hints.put(a, recordKey, held, 'load-bearing'));
    harness.quotaBytes = harness.hints.bytes;
    const { hintCounters } = harness;
    const attempts = [
      () => harness.hints.put(b, recordKey, held, 'load-bearing'),
      () => harness.hints.put(a, recordKeyOf('other'), held, 'courtesy'),
      () => harness.hints.admitFallbackWrite(1),
    ];
    for (const attempt of attempts) {
      const failure = await captureError(harness.run((async () => attempt())()));
      expect(String(failure)).to.equal('RedisError: ERR hint quota reached');
    }
    expect(harness.hintCounters).to.deep.equal(hintCounters);
    const newer = await harness.run(harness.replica.mutate(recordKey, setMutation('x')));
    expect(await harness.run(harness.hints.put(a, recordKey, newer, 'courtesy'))).to.deep.equal(
      newer,
    );
    expect(harness.hints.bytes).to.be.below(harness.quotaBytes);
    await harness.end();
  });

  it('counts uncommitted hints toward the quota', async () => {
    const harness = await ReplicaHarness.started(8);
    const [record = emptyRecord] = await fc.sample(nonEmptyRecord, { numRuns: 1, seed: 1 });
    await harness.run(harness.hints.put(a, recordKey, record, 'courtesy'));
    const each = harness.hints.bytes;
    harness.quotaBytes = each * 3;
    const stored = ['p', 'q', 'r', 's'].map((name) =>
      captureError((async () => harness.hints.put(a, recordKeyOf(name), record, 'courtesy'))()),
    );
    const failures = (await harness.run(Promise.all(stored))).filter(
      (failure) => failure !== undefined,
    );
    expect(failures).to.have.length(2);
    expect(harness.hints.bytes).to.equal(harness.quotaBytes);
    await harness.end();
  });

  it('removes a delivered hint only if it has not changed since it was read', async () => {
    await fc.assert(
      fc.property(fc.nat(1e6), nonEmptyRecord, nonEmptyRecord, async (seed, first, second) => {
        const harness = await ReplicaHarness.started(seed);
        await harness.run(harness.hints.put(a, recordKey, first, 'load-bearing'));
        const [hint] = await harness.run(harness.hints.page(a, undefined, 1));
        const row = hint?.row ?? Buffer.alloc(0);
        const stored = harness.hints.put(a, recordKey, second, 'courtesy');
        const removed = harness.hints.removeIfUnchanged(a, recordKey, row);
        const merged = mergeRecords(first, second);
        const unchanged = merged === first;
        expect(await harness.run(removed)).to.equal(unchanged);
        await harness.run(stored);
        const remaining = await harness.run(harness.hints.read([a], recordKey));
        expect(remaining).to.deep.equal(unchanged ? undefined : merged);
        expect(harness.hintCounters).to.deep.equal(await countOnDisk(harness));
        await harness.end();
      }),
      { numRuns: 40 },
    );
  });

  it('keeps a new hint written while the delivered one is being removed', async () => {
    const harness = await ReplicaHarness.started(9);
    const [first = emptyRecord, second = emptyRecord] = await fc.sample(nonEmptyRecord, {
      numRuns: 2,
      seed: 3,
    });
    await harness.run(harness.hints.put(a, recordKey, first, 'load-bearing'));
    const [hint] = await harness.run(harness.hints.page(a, undefined, 1));
    const removed = harness.hints.removeIfUnchanged(a, recordKey, hint?.row ?? Buffer.alloc(0));
    const stored = harness.hints.put(a, recordKey, second, 'courtesy');
    expect(await harness.run(removed)).to.equal(true);
    expect(await harness.run(stored)).to.deep.equal(second);
    expect(await harness.run(harness.hints.list(recordKey, [a]))).to.deep.equal([[a, 'courtesy']]);
    await harness.end();
  });

  it('reads other hints only together with one that counts toward R', async () => {
    const harness = await ReplicaHarness.started(10);
    const whole = await harness.run(harness.replica.mutate(recordKey, setMutation('1')));
    const partial = await harness.run(harness.replica.mutate(recordKey, setMutation('2')));
    await harness.run(harness.hints.put(a, recordKey, partial, 'partial'));
    expect(harness.hints.mayHoldPartial).to.equal(true);
    expect(harness.hints.loadBearing).to.equal(1);
    expect(await harness.run(harness.hints.read([a, b], recordKey))).to.equal(undefined);
    for (const target of [a, b])
      await harness.run(harness.hints.put(target, recordKey, whole, 'courtesy'));
    expect(await harness.run(harness.hints.read([a, b], recordKey))).to.equal(undefined);
    await harness.run(harness.hints.put(b, recordKey, whole, 'load-bearing'));
    expect(await harness.run(harness.hints.read([a, b], recordKey))).to.deep.equal(partial);
    for (const target of [a, b]) await harness.run(harness.hints.removeAll(target));
    expect(harness.hints.mayHoldPartial).to.equal(false);
    await harness.end();
  });

  it('rolls back hints and their counters when the commit fails', async () => {
    const harness = await ReplicaHarness.started(12);
    const first = await harness.run(harness.replica.mutate(recordKey, setMutation('1')));
    const second = await harness.run(harness.replica.mutate(recordKey, setMutation('2')));
    await harness.run(harness.hints.put(a, recordKey, first, 'load-bearing'));
    const { hintCounters } = harness;
    harness.disk.failBatches = 1;
    harness.disk.failedBatches = 'lose';
    const failed = harness.hints.put(a, recordKey, second, 'load-bearing');
    const stored = harness.hints.put(b, recordKey, first, 'load-bearing');
    for (const work of [failed, stored]) {
      expect(await captureError(harness.run(work))).to.be.instanceOf(StoreError);
    }
    await harness.awaitFenceLifted();
    expect(harness.hintCounters).to.deep.equal(hintCounters);
    expect(await harness.run(harness.hints.read([a, b], recordKey))).to.deep.equal(first);
    harness.quotaBytes = harness.hints.bytes + 1000;
    await harness.run(harness.hints.put(b, recordKey, first, 'load-bearing'));
    await harness.end();
  });

  it('pages through the hints of each target in key order', async () => {
    const harness = await ReplicaHarness.started(13);
    const [record = emptyRecord] = await fc.sample(nonEmptyRecord, { numRuns: 1, seed: 1 });
    expect(await harness.run(harness.hints.targets())).to.deep.equal([]);
    const names = Array.from({ length: 20 }, (_, index) => `k${index}`);
    const targets = [nodeId(0), a, b];
    for (const name of names) {
      for (const target of targets) {
        await harness.run(harness.hints.put(target, recordKeyOf(name, 2), record, 'courtesy'));
      }
    }
    expect(await harness.run(harness.hints.targets())).to.deep.equal(targets);
    for (const target of targets) {
      const found: string[] = [];
      let afterKey: Buffer | undefined;
      for (;;) {
        const page = await harness.run(harness.hints.page(target, afterKey, 7));
        if (page.length === 0) break;
        for (const hint of page) {
          expect(hint.record).to.deep.equal(record);
          expect(hint.recordKey.db).to.equal(2);
          found.push(hint.recordKey.id);
        }
        afterKey = page.at(-1)?.recordKey.storageKey;
      }
      expect(found).to.deep.equal(names.map((name) => recordKeyOf(name, 2).id).sort());
    }
    await harness.end();
  });

  it('reports the creation time of the oldest hint, including after a restart', async () => {
    const harness = await ReplicaHarness.started(15);
    const [record = emptyRecord] = await fc.sample(nonEmptyRecord, { numRuns: 1, seed: 1 });
    expect(harness.hints.oldestAtMs).to.equal(0);
    await harness.run(harness.hints.put(a, recordKeyOf('x'), record, 'courtesy'));
    const firstAtMs = harness.hints.oldestAtMs;
    expect(firstAtMs).to.be.above(0);
    await harness.time.advance(5000);
    await harness.run(harness.hints.put(a, recordKeyOf('y'), record, 'courtesy'));
    await harness.run(harness.hints.put(a, recordKeyOf('x'), record, 'load-bearing'));
    expect(harness.hints.oldestAtMs, 'a merge keeps the original creation time').to.equal(
      firstAtMs,
    );
    await harness.crash();
    await harness.time.advance(100);
    expect(harness.hints.oldestAtMs).to.equal(firstAtMs);
    const remove = async (name: string): Promise<void> => {
      const hints = await harness.run(harness.hints.page(a, undefined, 9));
      const hint = hints.find((found) => found.recordKey.id === recordKeyOf(name).id);
      const removed = harness.hints.removeIfUnchanged(a, recordKeyOf(name), hint?.row ?? a);
      expect(await harness.run(removed)).to.equal(true);
    };
    await remove('x');
    await harness.time.advance(20_000);
    expect(harness.hints.oldestAtMs).to.be.at.least(firstAtMs);
    await harness.time.advance(100);
    expect(harness.hints.oldestAtMs - firstAtMs).to.be.within(4900, 5100);
    await remove('y');
    expect(harness.hints.oldestAtMs).to.equal(0);
    await harness.end();
  });
});
