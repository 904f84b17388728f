/** Tests that the store detects and counts silent disk corruption and never serves corrupt data. */
import { expect } from 'chai';
import { noop } from '../../../lib/base/later.ts';
import { singleNodeFileName } from '../../../lib/storage/engine/clean-stop.ts';
import { nodeMetadataKey } from '../../../lib/storage/engine/keys.ts';
import { codeOf } from '../../contract/storage-contract.ts';
import { keyOf } from '../../contract/store-contract.ts';
import { StoreRig } from './store-rig.ts';

const isRecord = (key: Buffer): boolean => key[0] === keyOf('')[0];

async function filled(seed: number, count = 40, salvages = false): Promise<StoreRig> {
  const rig = new StoreRig(seed, { appendfsync: 'always', salvages });
  await rig.start();
  for (let index = 0; index < count; index += 1) {
    await rig.run(rig.writer.write(`k${index}`, `v${index}`));
  }
  await rig.time.advance(600);
  return rig;
}

describe('Store with disk corruption', () => {
  it('reports a batch lost from the middle of the log only on the first restart', async () => {
    const rig = await filled(1);
    rig.crash('process');
    expect(rig.disk.damageLog('middle', false)).to.equal(true);
    const report = await rig.start();
    expect(report.lost).to.equal(1);
    expect(report.problems).to.have.length(1);
    expect(await rig.sound()).to.equal(false);
    expect(rig.store.lostRecords).to.be.within(1, 2);
    expect(rig.store.state).to.equal('degraded');
    await rig.time.advance(100);
    await rig.run(rig.store.close({ epoch: 1, lastTimestamp: 1 }));
    const again = await rig.start();
    expect(again).to.include({ lost: 0 });
    expect(again.problems).to.deep.equal([]);
    expect(await rig.sound()).to.equal(true);
    expect(rig.store.lostRecords).to.equal(0);
    expect(rig.store.state).to.equal('ok');
  });

  it('detects batches silently lost from the end of the log', async () => {
    for (let seed = 0; seed < 10; seed += 1) {
      const rig = await filled(seed);
      rig.crash('process');
      rig.disk.damageLog('tail', false);
      const report = await rig.start();
      expect(report.lost, `seed ${seed}`).to.be.within(1, 2);
      expect(await rig.sound()).to.equal(false);
    }
  });

  it('refuses to start a single node that lost its log tail after a clean shutdown, unless salvage is on', async () => {
    const cut = async (salvages: boolean): Promise<StoreRig> => {
      const rig = await filled(3, 40, salvages);
      await rig.run(rig.disk.files.write(singleNodeFileName, Buffer.of(1), true));
      await rig.run(rig.store.close({ epoch: 1, lastTimestamp: 1 }));
      rig.disk.damageLog('tail', false);
      return rig;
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
    const rig = await filled(3);
    await rig.run(rig.store.close({ epoch: 1, lastTimestamp: 1 }));
    rig.disk.damageLog('tail', false);
    expect((await rig.start()).marker).to.equal(undefined);
  });

  it('discards the clean shutdown marker when a batch is missing from the middle of the log', async () => {
    const rig = await filled(3);
    await rig.run(rig.store.close({ epoch: 1, lastTimestamp: 1 }));
    rig.disk.damageLog('middle', false);
    expect((await rig.start()).marker).to.equal(undefined);
  });

  it('uses a clean shutdown marker only once, even if nothing was written since', async () => {
    const rig = await filled(3);
    await rig.run(rig.store.close({ epoch: 1, lastTimestamp: 1 }));
    const first = await rig.start();
    expect(first.marker).to.include({ epoch: 1 });
    rig.crash('power');
    const second = await rig.start();
    expect(second.lastBatch).to.equal(first.lastBatch);
    expect(second.marker).to.equal(undefined);
  });

  it('reports damage when the engine logs that it dropped data', async () => {
    const rig = await filled(4);
    rig.crash('process');
    rig.disk.damageLog('middle', true);
    const report = await rig.start();
    expect(report.problems.join()).to.match(/dropping/);
    expect(await rig.sound()).to.equal(false);
  });

  it('detects a missing, stale or resurrected record even when no batch is missing', async () => {
    const changes: readonly ((rig: StoreRig) => void)[] = [
      (rig) => rig.disk.revert(keyOf('k7'), undefined),
      (rig) => rig.disk.revert(keyOf('k7'), rig.writer.rows.get('old k7')),
      (rig) => rig.disk.revert(keyOf('k8'), rig.writer.rows.get('old k8')),
    ];
    for (const change of changes) {
      const rig = await filled(5);
      for (const name of ['k7', 'k8']) {
        const old = rig.writer.rows.get(name);
        await rig.run(rig.writer.write(name, name === 'k8' ? undefined : 'newer'));
        if (old !== undefined) rig.writer.rows.set(`old ${name}`, old);
      }
      await rig.run(rig.store.close({ epoch: 1, lastTimestamp: 1 }));
      change(rig);
      expect((await rig.start()).lost).to.equal(0);
      expect(await rig.sound()).to.equal(false);
      expect(rig.store.lostRecords).to.equal(1);
      await rig.time.advance(100);
      await rig.run(rig.store.close({ epoch: 1, lastTimestamp: 1 }));
      await rig.start();
      expect(await rig.sound()).to.equal(true);
    }
  });

  it('detects a flipped bit during the scan, counts the row once and never serves it', async () => {
    for (let seed = 0; seed < 30; seed += 1) {
      const rig = await filled(seed);
      await rig.run(rig.store.close());
      const key = rig.disk.flipBit(isRecord) ?? Buffer.alloc(0);
      await rig.start();
      expect(await rig.sound(), `seed ${seed}`).to.equal(false);
      expect(rig.store.corruptRecords).to.equal(1);
      expect(rig.store.state).to.equal('degraded');
      for (let time = 0; time < 3; time += 1) {
        expect(await rig.run(codeOf(() => rig.store.get(key)))).to.equal('corrupt');
      }
      expect(rig.store.corruptRecords).to.equal(1);
    }
  });

  it('passes the integrity check again after a corrupt record is overwritten', async () => {
    for (let seed = 0; seed < 10; seed += 1) {
      const rig = await filled(seed, 5);
      await rig.run(rig.store.close());
      const key = rig.disk.flipBit(isRecord) ?? Buffer.alloc(0);
      await rig.start();
      await rig.sound();
      await rig.time.advance(100);
      const name = [...rig.writer.rows.keys()].find((known) => keyOf(known).equals(key)) ?? '';
      rig.writer.rows.delete(name);
      expect(await rig.run(codeOf(() => rig.store.get(key)))).to.equal('corrupt');
      await rig.run(rig.writer.write(name, 'repaired'));
      expect(await rig.read(name)).to.equal('repaired');
      await rig.run(rig.store.close());
      await rig.start();
      expect(await rig.sound(), `seed ${seed}`).to.equal(true);
      expect(rig.store.records).to.equal(5);
    }
  });

  it('keeps the row totals correct when the scan finds a corrupt record that was since deleted', async () => {
    for (let seed = 0; seed < 10; seed += 1) {
      const rig = await filled(seed, 5);
      await rig.run(rig.store.close());
      const key = rig.disk.flipBit(isRecord) ?? Buffer.alloc(0);
      await rig.start();
      const name = [...rig.writer.rows.keys()].find((known) => keyOf(known).equals(key)) ?? '';
      rig.writer.rows.delete(name);
      for (const value of [undefined, 'anew', undefined, 'again']) {
        await rig.run(codeOf(() => rig.store.get(key)));
        await rig.run(rig.writer.write(name, value));
        if (value === 'anew') await rig.sound();
      }
      expect(rig.store.corruptRecords).to.equal(1);
      await rig.time.advance(100);
      await rig.run(rig.store.close());
      await rig.start();
      expect(await rig.sound(), `seed ${seed}`).to.equal(true);
      expect(rig.store.records).to.equal(5);
    }
  });

  it('recomputes the counters when a read finds a corrupt row', async () => {
    const rig = await filled(11);
    await rig.run(rig.store.close());
    await rig.start();
    await rig.sound();
    await rig.time.advance(100);
    const values = 'v'.charCodeAt(0);
    expect(rig.store.counter(values)).to.equal(40);
    const key = rig.disk.flipBit(isRecord) ?? Buffer.alloc(0);
    for (let time = 0; time < 2; time += 1) {
      expect(await rig.run(codeOf(() => rig.store.get(key)))).to.equal('corrupt');
      await rig.time.advance(200);
      expect(rig.store.counter(values)).to.equal(39);
    }
    expect(rig.store.corruptRecords).to.equal(1);
  });

  it('skips an unreadable key range and completes the integrity scan', async () => {
    const rig = await filled(6);
    await rig.run(rig.store.close());
    const bad = keyOf('k3');
    rig.disk.unreadable = (key) => key.equals(bad);
    await rig.start();
    expect(await rig.sound()).to.equal(false);
    expect(rig.store.lostRecords).to.be.at.least(1);
    rig.disk.unreadable = undefined;
    expect(await rig.read('k3')).to.equal('v3');
  });

  it('falls back to the previous batch row when the last one is corrupt', async () => {
    const rig = await filled(7);
    await rig.run(rig.store.close());
    const last = Buffer.from([0x62, 0, 0, 0, 0, 0, rig.store.lastBatch]);
    rig.disk.flipBit((key) => key.equals(last));
    const report = await rig.start();
    expect(report.problems).not.to.deep.equal([]);
    expect(await rig.sound()).to.equal(false);
    await rig.time.advance(100);
    expect(rig.store.records).to.equal(40);
    await rig.run(rig.store.close());
    expect((await rig.start()).problems).to.deep.equal([]);
    expect(await rig.sound()).to.equal(true);
  });

  it('reports a corrupt watermark file or shutdown marker', async () => {
    for (const name of ['watermark', 'clean-stop']) {
      const rig = await filled(8);
      await rig.run(rig.store.close({ epoch: 1, lastTimestamp: 1 }));
      expect(rig.disk.files.flipBit(name), name).to.equal(true);
      const report = await rig.start();
      expect(report.problems.join()).to.match(/damaged/);
      expect(await rig.sound()).to.equal(false);
      expect(await rig.read('k3')).to.equal('v3');
    }
  });

  it('propagates a read error and succeeds on the next read', async () => {
    const rig = await filled(9);
    rig.disk.failReads = 1;
    expect(await rig.run(codeOf(() => rig.store.get(keyOf('k1'))))).to.equal('io');
    expect(await rig.read('k1')).to.equal('v1');
  });

  it('reports damaged node metadata as corrupt rather than absent', async () => {
    const rig = await filled(10);
    const key = nodeMetadataKey('id');
    const { row } = rig.writer.change('k1', 'under the wrong key');
    await rig.run(rig.store.write([{ key, row, previous: undefined }]));
    expect(await rig.run(codeOf(() => rig.store.get(key)))).to.equal('corrupt');
  });
});
