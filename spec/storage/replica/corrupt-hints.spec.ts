import { expect } from 'chai';
import * as fc from 'fast-check';
import { StoreError } from '../../../lib/base/errors.ts';
import { emptyRecord, type Record } from '../../../lib/model/causal/record.ts';
import { familyRange, hintKey } from '../../../lib/storage/engine/keys.ts';
import { elementRecordKey } from '../../../lib/storage/records/record-key.ts';
import type { HintKind } from '../../../lib/storage/records/record-state.ts';
import { captureError } from '../../contract/storage-contract.ts';
import { smallRecord } from '../../model/causal/arbitraries.ts';
import { nodeId, ReplicaHarness, recordKeyOf } from './replica-harness.ts';

const a = nodeId(1);
const names = ['x', 'y', 'z'];
const [record = emptyRecord, other = emptyRecord] = await fc.sample(
  smallRecord().filter(({ vv }) => vv.length > 0),
  { numRuns: 2, seed: 3 },
);

function isHintOf(name: string): (key: Buffer) => boolean {
  const wanted = hintKey(a, recordKeyOf(name).storageKey);
  return (key) => key.equals(wanted);
}

/** Stores hints x, y and z for node `a`, then restarts so that they are not cached. */
async function restarted(seed: number, kind: HintKind): Promise<ReplicaHarness> {
  const harness = await ReplicaHarness.started(seed);
  for (const name of names)
    await harness.run(harness.hints.put(a, recordKeyOf(name), record, kind));
  await harness.crash();
  return harness;
}

/** Like `restarted`, but also corrupts hint y on disk before a restart. */
async function damaged(seed: number, kind: HintKind = 'load-bearing'): Promise<ReplicaHarness> {
  const harness = await restarted(seed, kind);
  harness.disk.flipBit(isHintOf('y'));
  await harness.crash();
  return harness;
}

async function namesOf(harness: ReplicaHarness): Promise<readonly string[]> {
  const hints = await harness.run(harness.hints.page(a, undefined, 9));
  return names.filter((name) =>
    hints.some(({ recordKey }) => recordKey.id === recordKeyOf(name).id),
  );
}

async function rowsOnDisk(harness: ReplicaHarness): Promise<number> {
  const cursor = harness.store.cursor(familyRange('hint'));
  const rows = await harness.run(cursor.next(100));
  await harness.run(cursor.close());
  return rows.length;
}

/**
 * Checks that the corrupt hint was removed and logged once, the counters are correct, and a restart
 * finds no damage.
 */
async function expectGone(harness: ReplicaHarness, remaining: readonly HintKind[]): Promise<void> {
  await harness.run(harness.store.verified);
  await harness.time.advance(200);
  expect(await rowsOnDisk(harness)).to.equal(remaining.length);
  const { pending, loadBearing } = harness.hints;
  expect([pending, loadBearing]).to.deep.equal([
    remaining.length,
    remaining.filter((kind) => kind === 'load-bearing').length,
  ]);
  const { hintCounters } = harness;
  expect(harness.store.corruptRecords).to.equal(1);
  const reports = harness.warnings.filter(([message]) => message.includes('corrupt hint'));
  expect(reports.map(([, fields]) => fields)).to.deep.equal([
    { target: a.toString('hex'), key: recordKeyOf('y').storageKey.toString('hex') },
  ]);
  await harness.crash();
  expect(await harness.run(harness.store.verified)).to.deep.equal({ intact: true });
  await harness.time.advance(100);
  expect(harness.hintCounters).to.deep.equal(hintCounters);
  await harness.end();
}

describe('corrupt hints', () => {
  it('removes a corrupt hint when hints are read for handoff', async () => {
    for (let seed = 0; seed < 20; seed += 1) {
      const kind = seed % 2 === 0 ? 'load-bearing' : 'courtesy';
      const harness = await damaged(seed, kind);
      if (seed % 3 === 0) await harness.run(harness.store.verified);
      expect(await namesOf(harness)).to.deep.equal(['x', 'z']);
      await expectGone(harness, [kind, kind]);
    }
  });

  it('removes a corrupt hint even if its target never returns', async () => {
    const harness = await damaged(21);
    await expectGone(harness, ['load-bearing', 'load-bearing']);
  });

  it('counts a corrupt hint as pending until its removal commits', async () => {
    const harness = await restarted(22, 'load-bearing');
    // Wait for the startup scan, which would otherwise remove the corrupt hint.
    await harness.time.advance(200);
    harness.disk.flipBit(isHintOf('y'));
    harness.disk.failBatches = 1;
    harness.disk.failedBatches = 'lose';
    expect(await captureError(harness.run(harness.hints.page(a, undefined, 9)))).to.be.instanceOf(
      StoreError,
    );
    await harness.awaitFenceLifted();
    await harness.run(harness.store.sync());
    await harness.time.advance(200);
    expect([harness.hints.pending, harness.hints.loadBearing]).to.deep.equal([3, 2]);
    expect(await rowsOnDisk(harness)).to.equal(3);
    expect(await namesOf(harness)).to.deep.equal(['x', 'z']);
    await expectGone(harness, ['load-bearing', 'load-bearing']);
  });

  it('treats a corrupt hint as absent on reads', async () => {
    const harness = await damaged(23);
    expect(await harness.run(harness.hints.read([a], recordKeyOf('y')))).to.equal(undefined);
    expect(await harness.run(harness.hints.list(recordKeyOf('y'), [a]))).to.deep.equal([]);
    expect(await harness.run(harness.hints.read([a], recordKeyOf('x')))).to.deep.equal(record);
    await harness.end();
  });

  it('keeps a new hint that overwrites a corrupt one', async () => {
    const changes: readonly ((harness: ReplicaHarness) => PromiseLike<Record> | Record)[] = [
      (harness) => harness.hints.put(a, recordKeyOf('y'), other, 'courtesy'),
      (harness) => harness.hints.put(a, recordKeyOf('y'), other, 'load-bearing'),
    ];
    for (const [index, change] of changes.entries()) {
      for (let seed = 0; seed < 10; seed += 1) {
        const harness = await damaged(seed);
        const page = harness.run(harness.hints.page(a, undefined, 9));
        const stored = await harness.run(change(harness));
        await page;
        const hint = await harness.run(harness.hints.find(a, recordKeyOf('y')));
        expect(hint?.record).to.deep.equal(stored);
        expect(await namesOf(harness)).to.deep.equal(names);
        const kind = index === 0 ? 'courtesy' : 'load-bearing';
        await expectGone(harness, ['load-bearing', kind, 'load-bearing']);
      }
    }
  });

  it('hands off the cached copy of a hint that is corrupt on disk', async () => {
    const harness = await ReplicaHarness.started(24);
    const meta = recordKeyOf('y');
    const recordKeys = [
      meta,
      elementRecordKey(meta, 'hash', Buffer.from('field')),
      recordKeyOf('z'),
    ];
    for (const recordKey of recordKeys) {
      await harness.run(harness.hints.put(a, recordKey, record, 'load-bearing'));
    }
    await harness.run(harness.store.verified);
    for (const { storageKey } of recordKeys.slice(0, 2)) {
      harness.disk.flipBit((key) => key.equals(hintKey(a, storageKey)));
    }
    const hints = await harness.run(harness.hints.page(a, undefined, 9));
    expect(hints).to.have.length(3);
    for (const hint of hints) {
      expect(hint.record).to.deep.equal(record);
      const removed = harness.hints.removeIfUnchanged(a, hint.recordKey, hint.row);
      expect(await harness.run(removed)).to.equal(true);
    }
    await harness.time.advance(200);
    expect(harness.hintCounters).to.deep.equal([0, 0, 0]);
    expect(await rowsOnDisk(harness)).to.equal(0);
    await harness.end();
  });

  it('removes a hint whose storage key is corrupt', async () => {
    const harness = await damaged(25);
    const key = hintKey(a, recordKeyOf('y').storageKey);
    const row = harness.disk.rows.get(key.toString('latin1')) ?? Buffer.alloc(0);
    harness.disk.revert(key, undefined);
    // One key has a wrong length field, and the other an unknown target node.
    const keys = [key.with(28, 100), key.with(3, 9)].map((bytes) => Buffer.from(bytes));
    for (const one of keys) harness.disk.revert(one, row);
    await harness.crash();
    expect(await namesOf(harness)).to.deep.equal(['x', 'z']);
    await harness.run(harness.store.verified);
    await harness.time.advance(200);
    expect(await rowsOnDisk(harness)).to.equal(2);
    expect(harness.hintCounters.slice(0, 2)).to.deep.equal([2, 2]);
    await harness.crash();
    expect(await harness.run(harness.store.verified)).to.deep.equal({ intact: true });
    await harness.end();
  });
});
