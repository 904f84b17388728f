import { expect } from 'chai';
import fc from 'fast-check';
import { StoreError } from '../../../lib/base/errors.ts';
import { emptyRecord, mergeRecords, type Record } from '../../../lib/model/causal/record.ts';
import { familyRange } from '../../../lib/storage/engine/keys.ts';
import type { HintKind } from '../../../lib/storage/records/standing.ts';
import { failureOf } from '../../contract/storage-contract.ts';
import { closeRecord } from '../../model/causal/arbitraries.ts';
import { nodeId, placeOf, ReplicaRig, setting } from './replica-rig.ts';

const a = nodeId(1);
const b = nodeId(255);
const place = placeOf('k');
const kinds: readonly HintKind[] = ['courtesy', 'load-bearing'];
const full = closeRecord().filter(({ vv }) => vv.length > 0);

/**
 * Scans the hint rows and returns their count, the number that counted toward W, and their total
 * size.
 */
async function counted(rig: ReplicaRig): Promise<readonly number[]> {
  const cursor = rig.store.cursor(familyRange('hint'));
  const rows = await rig.run(cursor.next(10_000));
  await rig.run(cursor.close());
  const bytes = rows.reduce((sum, { key, value }) => sum + key.length + value.length, 0);
  return [rows.length, rows.filter(({ value }) => value[1] === 5).length, bytes];
}

describe('HintStore', () => {
  it('merges writes into a single hint per target and key', async () => {
    await fc.assert(
      fc.asyncProperty(fc.nat(1e6), fc.array(full, { minLength: 1 }), async (seed, records) => {
        const rig = await ReplicaRig.started(seed);
        let expected: Record = emptyRecord;
        const kept = records.map((record) => {
          const before = expected;
          expected = mergeRecords(before, record);
          return rig.hints.put(a, place, record, 'courtesy');
        });
        expect(await rig.run(Promise.all(kept).then((all) => all.at(-1)))).to.deep.equal(expected);
        expect(await rig.run(rig.hints.read([a], place))).to.deep.equal(expected);
        expect(await rig.run(rig.hints.read([b], place))).to.equal(undefined);
        expect(await rig.run(rig.hints.read([b], placeOf('other')))).to.equal(undefined);
        await rig.end();
      }),
      { numRuns: 40 },
    );
  });

  it('merges the hints of several targets when reading a key', async () => {
    await fc.assert(
      fc.asyncProperty(fc.nat(1e6), full, full, async (seed, first, second) => {
        const rig = await ReplicaRig.started(seed);
        await rig.run(rig.hints.put(a, place, first, 'load-bearing'));
        await rig.run(rig.hints.put(b, place, second, 'courtesy'));
        const read = await rig.run(rig.hints.read([a, nodeId(2), b], place));
        expect(read).to.deep.equal(mergeRecords(first, second));
        expect(await rig.run(rig.hints.list(place, [b, nodeId(2), a]))).to.deep.equal([
          [b, 'courtesy'],
          [a, 'load-bearing'],
        ]);
        await rig.end();
      }),
      { numRuns: 20 },
    );
  });

  it('never downgrades a hint that counted toward W to best effort', async () => {
    const rig = await ReplicaRig.started(1);
    const [first, second] = fc.sample(full, { numRuns: 2, seed: 3 });
    for (const kind of ['courtesy', 'load-bearing', 'courtesy'] as const) {
      await rig.run(rig.hints.put(a, place, first ?? emptyRecord, kind));
    }
    await rig.run(rig.hints.put(a, place, second ?? emptyRecord, 'courtesy'));
    expect(rig.tallies.slice(0, 2)).to.deep.equal([1, 1]);
    await rig.end();
  });

  it('preserves hints and their counters across crashes and power failures', async () => {
    await fc.assert(
      fc.asyncProperty(fc.nat(1e6), fc.array(full, { minLength: 6 }), async (seed, records) => {
        const rig = await ReplicaRig.started(seed);
        const acknowledged = new Map<number, Record>();
        const { random } = rig.time;
        for (const record of records) {
          const key = random.below(3);
          const target = random.below(2) === 0 ? a : b;
          const kind = kinds[random.below(2)] ?? 'courtesy';
          const hint = target === a ? key : key + 3;
          const kept = rig.run(rig.hints.put(target, placeOf(`k${key}`), record, kind));
          acknowledged.set(hint, await kept);
          if (random.below(4) === 0) await rig.crash(random.below(2) === 0 ? 'power' : 'process');
          expect(rig.tallies).to.deep.equal(await counted(rig));
        }
        const before = rig.tallies;
        await rig.crash('power');
        expect(rig.tallies).to.deep.equal(before);
        expect(await rig.run(rig.store.verified)).to.deep.equal({ intact: true });
        await rig.run(rig.store.sync());
        expect(rig.tallies, 'after the check').to.deep.equal(before);
        for (const [hint, record] of acknowledged) {
          const read = rig.hints.read([hint < 3 ? a : b], placeOf(`k${hint % 3}`));
          expect(await rig.run(read)).to.deep.equal(record);
        }
        await rig.end();
      }),
      { numRuns: 25 },
    );
  });

  it('corrects the hint counters when the integrity scan finds a missing row', async () => {
    const rig = await ReplicaRig.started(5);
    const [record = emptyRecord] = fc.sample(full, { numRuns: 1, seed: 1 });
    for (const name of ['x', 'y', 'z']) {
      await rig.run(rig.hints.put(a, placeOf(name), record, 'load-bearing'));
    }
    const lost = (await rig.run(rig.hints.page(a, undefined, 9)))[0];
    const hintKeys = rig.store.cursor(familyRange('hint'));
    const [first] = await rig.run(hintKeys.next(1));
    await rig.crash();
    rig.disk.revert(first?.key ?? Buffer.alloc(0), undefined);
    await rig.crash();
    expect((await rig.run(rig.store.verified)).intact).to.equal(false);
    await rig.time.advance(100);
    expect(rig.tallies).to.deep.equal(await counted(rig));
    expect(rig.hints.pending).to.equal(2);
    expect(await rig.run(rig.hints.read([a], lost?.recordKey ?? place))).to.equal(undefined);
    await rig.end();
  });

  it('rejects new hints at the quota but accepts an update that shrinks a hint', async () => {
    const rig = await ReplicaRig.started(7);
    const value = setting('x'.repeat(100));
    const held = await rig.run(rig.hints.coordinate(a, place, value));
    rig.quotaBytes = rig.hints.bytes;
    const { tallies } = rig;
    const attempts = [
      () => rig.hints.put(b, place, held, 'load-bearing'),
      () => rig.hints.put(a, placeOf('other'), held, 'courtesy'),
      () => rig.hints.coordinate(a, placeOf('other'), value),
    ];
    for (const attempt of attempts) {
      const failure = await failureOf(rig.run((async () => attempt())()));
      expect(String(failure)).to.equal('RedisError: ERR hint quota reached');
    }
    expect(rig.tallies).to.deep.equal(tallies);
    const shorter = await rig.run(rig.replica.merge(place, held));
    const newer = await rig.run(rig.replica.mutate(place, setting('x')));
    expect(newer.vv.length).to.equal(shorter.vv.length + 1);
    expect(await rig.run(rig.hints.put(a, place, newer, 'courtesy'))).to.deep.equal(newer);
    expect(rig.hints.bytes).to.be.below(rig.quotaBytes);
    await rig.end();
  });

  it('counts uncommitted hints toward the quota', async () => {
    const rig = await ReplicaRig.started(8);
    const [record = emptyRecord] = fc.sample(full, { numRuns: 1, seed: 1 });
    await rig.run(rig.hints.put(a, place, record, 'courtesy'));
    const each = rig.hints.bytes;
    rig.quotaBytes = each * 3;
    const kept = ['p', 'q', 'r', 's'].map((name) =>
      failureOf((async () => rig.hints.put(a, placeOf(name), record, 'courtesy'))()),
    );
    const failures = (await rig.run(Promise.all(kept))).filter((failure) => failure !== undefined);
    expect(failures).to.have.length(2);
    expect(rig.hints.bytes).to.equal(rig.quotaBytes);
    await rig.end();
  });

  it('removes a delivered hint only if it has not changed since it was read', async () => {
    await fc.assert(
      fc.asyncProperty(fc.nat(1e6), full, full, async (seed, first, second) => {
        const rig = await ReplicaRig.started(seed);
        await rig.run(rig.hints.put(a, place, first, 'load-bearing'));
        const [hint] = await rig.run(rig.hints.page(a, undefined, 1));
        const row = hint?.row ?? Buffer.alloc(0);
        const kept = rig.hints.put(a, place, second, 'courtesy');
        const removed = rig.hints.removeIfUnchanged(a, place, row);
        const merged = mergeRecords(first, second);
        const unchanged = merged === first;
        expect(await rig.run(removed)).to.equal(unchanged);
        await rig.run(kept);
        const left = await rig.run(rig.hints.read([a], place));
        expect(left).to.deep.equal(unchanged ? undefined : merged);
        expect(rig.tallies).to.deep.equal(await counted(rig));
        await rig.end();
      }),
      { numRuns: 40 },
    );
  });

  it('keeps a new hint written while the delivered one is being removed', async () => {
    const rig = await ReplicaRig.started(9);
    const [first = emptyRecord, second = emptyRecord] = fc.sample(full, { numRuns: 2, seed: 3 });
    await rig.run(rig.hints.put(a, place, first, 'load-bearing'));
    const [hint] = await rig.run(rig.hints.page(a, undefined, 1));
    const removed = rig.hints.removeIfUnchanged(a, place, hint?.row ?? Buffer.alloc(0));
    const kept = rig.hints.put(a, place, second, 'courtesy');
    expect(await rig.run(removed)).to.equal(true);
    expect(await rig.run(kept)).to.deep.equal(second);
    expect(await rig.run(rig.hints.list(place, [a]))).to.deep.equal([[a, 'courtesy']]);
    await rig.end();
  });

  it('uses a new actor for fallback writes after the hint has been handed off', async () => {
    const rig = await ReplicaRig.started(10);
    const first = await rig.run(rig.hints.coordinate(a, place, setting('1')));
    const second = await rig.run(rig.hints.coordinate(a, place, setting('2')));
    expect(second.vv.map(({ actor }) => actor)).to.deep.equal(first.vv.map(({ actor }) => actor));
    expect(await rig.run(rig.hints.list(place, [a]))).to.deep.equal([[a, 'load-bearing']]);
    const [hint] = await rig.run(rig.hints.page(a, undefined, 1));
    expect(await rig.run(rig.hints.removeIfUnchanged(a, place, hint?.row ?? a))).to.equal(true);
    const third = await rig.run(rig.hints.coordinate(a, place, setting('3')));
    expect(third.vv).to.have.length(1);
    expect(third.vv[0]?.actor).to.not.equal(second.vv[0]?.actor);
    const forOther = await rig.run(rig.hints.coordinate(b, place, setting('4')));
    expect(forOther.vv[0]?.actor).to.not.equal(third.vv[0]?.actor);
    await rig.end();
  });

  it('reuses the actor of a hint after a merge but not after a crash', async () => {
    const rig = await ReplicaRig.started(11);
    const own = await rig.run(rig.hints.coordinate(a, place, setting('1')));
    const peers = await rig.run(rig.replica.mutate(place, setting('2')));
    await rig.run(rig.hints.put(a, place, peers, 'courtesy'));
    const next = await rig.run(rig.hints.coordinate(a, place, setting('3')));
    expect(next.vv).to.have.length(2);
    expect(next.siblings[0]?.dot.actor).to.equal(own.vv[0]?.actor);
    await rig.crash();
    const later = await rig.run(rig.hints.coordinate(a, place, setting('4')));
    expect(later.vv).to.have.length(3);
    await rig.end();
  });

  it('rolls back hints and their counters when the commit fails', async () => {
    const rig = await ReplicaRig.started(12);
    const first = await rig.run(rig.hints.coordinate(a, place, setting('1')));
    const { tallies } = rig;
    rig.disk.failBatches = 1;
    rig.disk.failedBatches = 'lose';
    const failed = rig.hints.coordinate(a, place, setting('2'));
    const kept = rig.hints.put(b, place, first, 'load-bearing');
    for (const work of [failed, kept]) {
      expect(await failureOf(rig.run(work))).to.be.instanceOf(StoreError);
    }
    await rig.awaitFenceLifted();
    expect(rig.tallies).to.deep.equal(tallies);
    expect(await rig.run(rig.hints.read([a, b], place))).to.deep.equal(first);
    const next = await rig.run(rig.hints.coordinate(a, place, setting('3')));
    expect(next.vv, 'a new actor').to.have.length(2);
    rig.quotaBytes = rig.hints.bytes + 1000;
    await rig.run(rig.hints.put(b, place, first, 'load-bearing'));
    await rig.end();
  });

  it('pages through the hints of each target in key order', async () => {
    const rig = await ReplicaRig.started(13);
    const [record = emptyRecord] = fc.sample(full, { numRuns: 1, seed: 1 });
    expect(await rig.run(rig.hints.targets())).to.deep.equal([]);
    const names = Array.from({ length: 20 }, (_, index) => `k${index}`);
    const targets = [nodeId(0), a, b];
    for (const name of names) {
      for (const target of targets) {
        await rig.run(rig.hints.put(target, placeOf(name, 2), record, 'courtesy'));
      }
    }
    expect(await rig.run(rig.hints.targets())).to.deep.equal(targets);
    for (const target of targets) {
      const found: string[] = [];
      let behind: Buffer | undefined;
      for (;;) {
        const page = await rig.run(rig.hints.page(target, behind, 7));
        if (page.length === 0) break;
        for (const hint of page) {
          expect(hint.record).to.deep.equal(record);
          expect(hint.recordKey.db).to.equal(2);
          found.push(hint.recordKey.id);
        }
        behind = page.at(-1)?.recordKey.storageKey;
      }
      expect(found).to.deep.equal(names.map((name) => placeOf(name, 2).id).sort());
    }
    await rig.end();
  });

  it('reports the creation time of the oldest hint, including after a restart', async () => {
    const rig = await ReplicaRig.started(15);
    const [record = emptyRecord] = fc.sample(full, { numRuns: 1, seed: 1 });
    expect(rig.hints.oldestAtMs).to.equal(0);
    await rig.run(rig.hints.put(a, placeOf('x'), record, 'courtesy'));
    const firstAtMs = rig.hints.oldestAtMs;
    expect(firstAtMs).to.be.above(0);
    await rig.time.advance(5000);
    await rig.run(rig.hints.put(a, placeOf('y'), record, 'courtesy'));
    await rig.run(rig.hints.put(a, placeOf('x'), record, 'load-bearing'));
    expect(rig.hints.oldestAtMs, 'a merge keeps the original creation time').to.equal(firstAtMs);
    await rig.crash();
    await rig.time.advance(100);
    expect(rig.hints.oldestAtMs).to.equal(firstAtMs);
    const remove = async (name: string): Promise<void> => {
      const hints = await rig.run(rig.hints.page(a, undefined, 9));
      const hint = hints.find((found) => found.recordKey.id === placeOf(name).id);
      const removed = rig.hints.removeIfUnchanged(a, placeOf(name), hint?.row ?? a);
      expect(await rig.run(removed)).to.equal(true);
    };
    await remove('x');
    await rig.time.advance(20_000);
    expect(rig.hints.oldestAtMs).to.be.at.least(firstAtMs);
    await rig.time.advance(100);
    expect(rig.hints.oldestAtMs - firstAtMs).to.be.within(4900, 5100);
    await remove('y');
    expect(rig.hints.oldestAtMs).to.equal(0);
    await rig.end();
  });
});
