import { expect } from 'chai';
import { timestampFromMs } from '../../../lib/model/causal/hybrid-clock.ts';
import { initialBatchRow, maxBatchRows } from '../../../lib/storage/engine/batch-row.ts';
import { type Appendfsync, GroupCommit } from '../../../lib/storage/engine/group-commit.ts';
import { batchKey } from '../../../lib/storage/engine/keys.ts';
import { checkBatchRows } from '../../../lib/storage/engine/open-check.ts';
import type { RowChange } from '../../../lib/storage/engine/storage.ts';
import { SimStorage } from '../../sim/sim-storage.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

interface Batch {
  readonly atMs: number;
  readonly sync: boolean;
  readonly changes: readonly RowChange[];
}

/** Records when each batch started and whether it was synced. */
class RecordingStorage extends SimStorage {
  readonly batches: Batch[] = [];
  nowMs: () => number = () => 0;

  override batch(changes: readonly RowChange[], sync: boolean): Promise<void> {
    this.batches.push({ atMs: this.nowMs(), sync, changes: [...changes] });
    return super.batch(changes, sync);
  }

  override sync(): Promise<void> {
    this.batches.push({ atMs: this.nowMs(), sync: true, changes: [] });
    return super.sync();
  }
}

async function createHarness(appendfsync: Appendfsync, lastTimestamp: () => number = () => 0) {
  const time = new VirtualTime(1);
  const system = time.system();
  const storage = new RecordingStorage(time.timers(), time.random);
  storage.nowMs = () => time.nowMs;
  const commit = new GroupCommit(storage, system, {
    appendfsync,
    lastTimestamp,
    onCommitted: () => undefined,
    onFailed: () => undefined,
  });
  await time.run(storage.open());
  commit.resume({ ...initialBatchRow, ceiling: 10_000 * 4096 });
  return { time, storage, commit, crc32: system.hashes.crc32 };
}

const change = (name: string) => ({
  key: Buffer.from(name),
  row: Buffer.from('v'),
  previous: undefined,
});

describe('group commit', () => {
  it('commits an atomic group of writes as its own batch, even above the size limit', async () => {
    const { time, storage, commit } = await createHarness('no');
    const many = Array.from({ length: 1500 }, (_, at) => change(`${at}`));
    const before = commit.write([change('before')], []);
    const [first, second] = commit.atomically(() => [
      commit.write(many, []),
      commit.write(many, []),
    ]);
    await time.run(Promise.all([before, first, second, commit.write(many, [])]));
    const sizes = storage.batches.map(({ changes }) => changes.length - 1);
    expect(sizes).to.deep.equal([1, 2 * many.length, many.length]);
  });

  it('syncs every batch with appendfsync always', async () => {
    const { time, storage, commit } = await createHarness('always');
    await time.run(commit.write([change('a')], []));
    await time.run(commit.write([change('b')], []));
    expect(storage.batches.map(({ sync }) => sync)).to.deep.equal([true, true]);
  });

  it('syncs within a second with appendfsync everysec, even if writes have stopped', async () => {
    const { time, storage, commit } = await createHarness('everysec');
    for (let count = 0; count < 5; count += 1) {
      await time.run(commit.write([change('a')], []));
      await time.advance(50);
    }
    await time.advance(5000);
    expect(storage.batches.map(({ sync }) => sync)).to.deep.equal([
      ...Array.from({ length: 5 }, () => false),
      true,
    ]);
    const [first] = storage.batches;
    expect((storage.batches.at(-1)?.atMs ?? 0) - (first?.atMs ?? 0)).to.be.at.most(1010);
  });

  it('syncs only on request with appendfsync no', async () => {
    const { time, storage, commit } = await createHarness('no');
    await time.run(commit.write([change('a')], []));
    await time.advance(5000);
    expect(storage.batches.map(({ sync }) => sync)).to.deep.equal([false]);
    await time.run(commit.sync());
    await time.run(commit.sync());
    expect(storage.batches.map(({ sync }) => sync)).to.deep.equal([false, true]);
  });

  it('syncs outstanding writes when appendfsync changes to a stricter mode', async () => {
    for (const mode of ['always', 'everysec'] as const) {
      const { time, storage, commit } = await createHarness('no');
      await time.run(commit.write([change('a')], []));
      commit.setAppendfsync(mode);
      await time.advance(1100);
      expect(storage.batches.map(({ sync }) => sync)).to.deep.equal([false, true]);
    }
  });

  it('syncs a new timestamp ceiling before the clock reaches the old one', async () => {
    let last = 0;
    const { time, storage, commit } = await createHarness('no', () => last);
    await time.run(commit.write([change('a')], []));
    last = 5001 * 4096;
    await time.run(commit.write([change('a')], []));
    await time.run(commit.write([change('a')], []));
    expect(storage.batches.map(({ sync }) => sync)).to.deep.equal([false, true, false]);
    expect(commit.committed.ceiling).to.equal(last + 10_000 * 4096);
  });

  it('keeps the timestamp ceiling close to wall time across rapid restarts', async () => {
    let last = 0;
    const { time, commit } = await createHarness('no', () => last);
    const nowTimestamp = timestampFromMs(time.system().clock.wallMs());
    for (let restarts = 0; restarts < 20; restarts += 1) {
      last = Math.max(nowTimestamp, commit.committed.ceiling) + 1;
      await time.run(commit.write([change('a')], []));
      expect(commit.committed.ceiling).to.be.above(last);
    }
    expect(commit.committed.ceiling).to.be.below(nowTimestamp + 15_000 * 4096);
  });

  it('starts a batch at the end of the tick and groups later writes into the next batch', async () => {
    const { time, storage, commit } = await createHarness('no');
    commit.write([change('a')], []);
    commit.write([change('b')], []);
    expect(storage.batches).to.have.length(0);
    await time.advance(0);
    commit.write([change('c')], []);
    const last = commit.write([change('d')], []);
    await time.run(last);
    const sizes = storage.batches.map(({ changes }) => changes.length);
    expect(sizes).to.deep.equal([3, 3]);
  });

  it('deletes batch rows as they leave the retention window', async () => {
    const { time, storage, commit, crc32 } = await createHarness('no');
    const number = maxBatchRows + 100;
    const rows = [100, 101, 102, 103].map((old) => ({ key: batchKey(old), row: Buffer.of(1) }));
    await time.run(storage.batch(rows, false));
    commit.resume({ ...initialBatchRow, number, first: 101, ceiling: 10_000 * 4096 });
    await time.run(commit.write([], []));
    await time.run(commit.write([], []));
    expect(commit.committed.first).to.equal(103);
    const remaining = [...storage.recovered().keys()].map((name) => Buffer.from(name, 'latin1'));
    const numbers = remaining.map((key) => key.readUIntBE(1, 6));
    expect(numbers).to.deep.equal([100, 103, number + 1, number + 2]);
    const check = await time.run(checkBatchRows(storage, 0, crc32));
    expect(check).to.include({
      lastNumber: number + 2,
      missing: maxBatchRows - 3,
      hasStaleRows: true,
    });
  });
});
