/** Tests that the store detects and counts silent disk corruption and never serves corrupt data. */
import { expect } from 'chai';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { nodeMetadataKey } from '../../../lib/storage/engine/keys.ts';
import { singleNodeFileName } from '../../../lib/storage/engine/shutdown-marker.ts';
import { captureErrorCode } from '../../contract/storage-contract.ts';
import { testDataKey } from '../../contract/store-contract.ts';
import { StoreHarness } from './store-harness.ts';

const isRecord = (key: Buffer): boolean => key[0] === testDataKey('')[0];

async function populatedHarness(seed: number, count = 40, salvages = false): Promise<StoreHarness> {
  const harness = new StoreHarness(seed, { appendfsync: 'always', salvages });
  await harness.start();
  for (let index = 0; index < count; index += 1) {
    await harness.run(harness.writer.write(`k${index}`, `v${index}`));
  }
  await harness.time.advance(600);
  return harness;
}

describe('Store with disk corruption', () => {
  it('reports a batch lost from the middle of the log only on the first restart', async () => {
    const harness = await populatedHarness(1);
    harness.crash('process');
    expect(harness.disk.damageLog('middle', false)).to.equal(true);
    const report = await harness.start();
    expect(report.lost).to.equal(1);
    expect(report.problems).to.have.length(1);
    expect(await harness.isIntact()).to.equal(false);
    expect(harness.store.lostRecords).to.be.within(1, 2);
    expect(harness.store.state).to.equal('degraded');
    await harness.time.advance(100);
    await harness.run(harness.store.close({ epoch: 1, lastTimestamp: 1 }));
    const again = await harness.start();
    expect(again).to.include({ lost: 0 });
    expect(again.problems).to.deep.equal([]);
    expect(await harness.isIntact()).to.equal(true);
    expect(harness.store.lostRecords).to.equal(0);
    expect(harness.store.state).to.equal('ok');
  });

  it('detects batches silently lost from the end of the log', async () => {
    for (let seed = 0; seed < 10; seed += 1) {
      const harness = await populatedHarness(seed);
      harness.crash('process');
      harness.disk.damageLog('tail', false);
      const report = await harness.start();
      expect(report.lost, `seed ${seed}`).to.be.within(1, 2);
      expect(await harness.isIntact()).to.equal(false);
    }
  });

  it('refuses to start a single node that lost its log tail after a clean shutdown, unless salvage is on', async () => {
    const cut = async (salvages: boolean): Promise<StoreHarness> => {
      const harness = await populatedHarness(3, 40, salvages);
      await harness.run(harness.disk.files.write(singleNodeFileName, Buffer.of(1), true));
      await harness.run(harness.store.close({ epoch: 1, lastTimestamp: 1 }));
      harness.disk.damageLog('tail', false);
      return harness;
    };
    const refused = await cut(false);
    for (const _ of [1, 2]) {
      expect(await refused.start().then(noop, String)).to.match(
        /level is damaged \(it ends at batch \d+, but was shut down at batch \d+\): restore/,
      );
    }
    const report = await (await cut(true)).start();
    expect(report.lost).to.be.at.least(1);
    expect(report.marker).to.equal(undefined);
  });

  it('discards the clean shutdown marker when the log tail is lost', async () => {
    const harness = await populatedHarness(3);
    await harness.run(harness.store.close({ epoch: 1, lastTimestamp: 1 }));
    harness.disk.damageLog('tail', false);
    expect((await harness.start()).marker).to.equal(undefined);
  });

  it('discards the clean shutdown marker when a batch is missing from the middle of the log', async () => {
    const harness = await populatedHarness(3);
    await harness.run(harness.store.close({ epoch: 1, lastTimestamp: 1 }));
    harness.disk.damageLog('middle', false);
    expect((await harness.start()).marker).to.equal(undefined);
  });

  it('uses a clean shutdown marker only once, even if nothing was written since', async () => {
    const harness = await populatedHarness(3);
    await harness.run(harness.store.close({ epoch: 1, lastTimestamp: 1 }));
    const first = await harness.start();
    expect(first.marker).to.include({ epoch: 1 });
    harness.crash('power');
    const second = await harness.start();
    expect(second.lastBatch).to.equal(first.lastBatch);
    expect(second.marker).to.equal(undefined);
  });

  it('reports damage when the engine logs that it dropped data', async () => {
    const harness = await populatedHarness(4);
    harness.crash('process');
    harness.disk.damageLog('middle', true);
    const report = await harness.start();
    expect(report.problems.join()).to.match(/dropping/);
    expect(await harness.isIntact()).to.equal(false);
  });

  it('detects a missing, stale or resurrected record even when no batch is missing', async () => {
    const changes: readonly ((harness: StoreHarness) => void)[] = [
      (harness) => harness.disk.revert(testDataKey('k7'), undefined),
      (harness) => harness.disk.revert(testDataKey('k7'), harness.writer.rows.get('old k7')),
      (harness) => harness.disk.revert(testDataKey('k8'), harness.writer.rows.get('old k8')),
    ];
    for (const change of changes) {
      const harness = await populatedHarness(5);
      for (const name of ['k7', 'k8']) {
        const old = harness.writer.rows.get(name);
        await harness.run(harness.writer.write(name, name === 'k8' ? undefined : 'newer'));
        if (old !== undefined) harness.writer.rows.set(`old ${name}`, old);
      }
      await harness.run(harness.store.close({ epoch: 1, lastTimestamp: 1 }));
      change(harness);
      expect((await harness.start()).lost).to.equal(0);
      expect(await harness.isIntact()).to.equal(false);
      expect(harness.store.lostRecords).to.equal(1);
      await harness.time.advance(100);
      await harness.run(harness.store.close({ epoch: 1, lastTimestamp: 1 }));
      await harness.start();
      expect(await harness.isIntact()).to.equal(true);
    }
  });

  it('detects a flipped bit during the scan, counts the row once and never serves it', async () => {
    for (let seed = 0; seed < 30; seed += 1) {
      const harness = await populatedHarness(seed);
      await harness.run(harness.store.close());
      const key = harness.disk.flipBit(isRecord) ?? Buffer.alloc(0);
      await harness.start();
      expect(await harness.isIntact(), `seed ${seed}`).to.equal(false);
      expect(harness.store.corruptRecords).to.equal(1);
      expect(harness.store.state).to.equal('degraded');
      for (let time = 0; time < 3; time += 1) {
        expect(await harness.run(captureErrorCode(() => harness.store.get(key)))).to.equal(
          'corrupt',
        );
      }
      expect(harness.store.corruptRecords).to.equal(1);
    }
  });

  it('passes the integrity check again after a corrupt record is overwritten', async () => {
    for (let seed = 0; seed < 10; seed += 1) {
      const harness = await populatedHarness(seed, 5);
      await harness.run(harness.store.close());
      const key = harness.disk.flipBit(isRecord) ?? Buffer.alloc(0);
      await harness.start();
      await harness.isIntact();
      await harness.time.advance(100);
      const name =
        [...harness.writer.rows.keys()].find((known) => testDataKey(known).equals(key)) ?? '';
      harness.writer.rows.delete(name);
      expect(await harness.run(captureErrorCode(() => harness.store.get(key)))).to.equal('corrupt');
      await harness.run(harness.writer.write(name, 'repaired'));
      expect(await harness.read(name)).to.equal('repaired');
      await harness.run(harness.store.close());
      await harness.start();
      expect(await harness.isIntact(), `seed ${seed}`).to.equal(true);
      expect(harness.store.records).to.equal(5);
    }
  });

  it('keeps the row totals correct when the scan finds a corrupt record that was since deleted', async () => {
    for (let seed = 0; seed < 10; seed += 1) {
      const harness = await populatedHarness(seed, 5);
      await harness.run(harness.store.close());
      const key = harness.disk.flipBit(isRecord) ?? Buffer.alloc(0);
      await harness.start();
      const name =
        [...harness.writer.rows.keys()].find((known) => testDataKey(known).equals(key)) ?? '';
      harness.writer.rows.delete(name);
      for (const value of [undefined, 'anew', undefined, 'again']) {
        await harness.run(captureErrorCode(() => harness.store.get(key)));
        await harness.run(harness.writer.write(name, value));
        if (value === 'anew') await harness.isIntact();
      }
      expect(harness.store.corruptRecords).to.equal(1);
      await harness.time.advance(100);
      await harness.run(harness.store.close());
      await harness.start();
      expect(await harness.isIntact(), `seed ${seed}`).to.equal(true);
      expect(harness.store.records).to.equal(5);
    }
  });

  it('recomputes the counters when a read finds a corrupt row', async () => {
    const harness = await populatedHarness(11);
    await harness.run(harness.store.close());
    await harness.start();
    await harness.isIntact();
    await harness.time.advance(100);
    const values = 'v'.charCodeAt(0);
    expect(harness.store.counter(values)).to.equal(40);
    const key = harness.disk.flipBit(isRecord) ?? Buffer.alloc(0);
    for (let time = 0; time < 2; time += 1) {
      expect(await harness.run(captureErrorCode(() => harness.store.get(key)))).to.equal('corrupt');
      await harness.time.advance(200);
      expect(harness.store.counter(values)).to.equal(39);
    }
    expect(harness.store.corruptRecords).to.equal(1);
  });

  it('skips an unreadable key range and completes the integrity scan', async () => {
    const harness = await populatedHarness(6);
    await harness.run(harness.store.close());
    const bad = testDataKey('k3');
    harness.disk.unreadable = (key) => key.equals(bad);
    await harness.start();
    expect(await harness.isIntact()).to.equal(false);
    expect(harness.store.lostRecords).to.be.at.least(1);
    harness.disk.unreadable = undefined;
    expect(await harness.read('k3')).to.equal('v3');
  });

  it('falls back to the previous batch row when the last one is corrupt', async () => {
    const harness = await populatedHarness(7);
    await harness.run(harness.store.close());
    const last = Buffer.from([0x62, 0, 0, 0, 0, 0, harness.store.lastBatch]);
    harness.disk.flipBit((key) => key.equals(last));
    const report = await harness.start();
    expect(report.problems).not.to.deep.equal([]);
    expect(await harness.isIntact()).to.equal(false);
    await harness.time.advance(100);
    expect(harness.store.records).to.equal(40);
    await harness.run(harness.store.close());
    expect((await harness.start()).problems).to.deep.equal([]);
    expect(await harness.isIntact()).to.equal(true);
  });

  it('reports a corrupt watermark file or shutdown marker', async () => {
    for (const name of ['watermark', 'clean-stop']) {
      const harness = await populatedHarness(8);
      await harness.run(harness.store.close({ epoch: 1, lastTimestamp: 1 }));
      expect(harness.disk.files.flipBit(name), name).to.equal(true);
      const report = await harness.start();
      expect(report.problems.join()).to.match(/damaged/);
      expect(await harness.isIntact()).to.equal(false);
      expect(await harness.read('k3')).to.equal('v3');
    }
  });

  it('propagates a read error and succeeds on the next read', async () => {
    const harness = await populatedHarness(9);
    harness.disk.failReads = 1;
    expect(
      await harness.run(captureErrorCode(() => harness.store.get(testDataKey('k1')))),
    ).to.equal('io');
    expect(await harness.read('k1')).to.equal('v1');
  });

  it('reports damaged node metadata as corrupt rather than absent', async () => {
    const harness = await populatedHarness(10);
    const key = nodeMetadataKey('id');
    const { row } = harness.writer.change('k1', 'under the wrong key');
    await harness.run(harness.store.write([{ key, row, previous: undefined }]));
    expect(await harness.run(captureErrorCode(() => harness.store.get(key)))).to.equal('corrupt');
  });
});
