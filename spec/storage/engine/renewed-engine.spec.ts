/** Tests that periodically reopening the engine behind the commit log is invisible to clients. */
import { mkdtemp, readdir, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { dataRange } from '../../../lib/storage/engine/keys.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { BufferedStorage } from '../../../lib/storage/engine/log/buffered-storage.ts';
import { Store } from '../../../lib/storage/engine/store.ts';
import { failureOf } from '../../contract/storage-contract.ts';
import { keyOf, storeOptions, textOf, Writer } from '../../contract/store-contract.ts';
import { silentLog } from '../../support/logs.ts';
import { StoreRig } from './store-rig.ts';

const lookEveryMs = 50;

async function started(seed: number): Promise<StoreRig> {
  const buffered = { bufferBytes: 2 ** 12, maxManifestBytes: 1000, checkIntervalMs: lookEveryMs };
  const rig = new StoreRig(seed, { appendfsync: 'always', buffered });
  await rig.start();
  await rig.sound();
  return rig;
}

/** Writes enough to push the engine's manifest past the reopen threshold. */
async function fill(rig: StoreRig, round: number): Promise<void> {
  for (let index = 0; index < 20; index += 1) {
    await rig.run(rig.writer.write(`k${index}`, `${round} `.repeat(100)));
  }
}

async function expectAll(rig: StoreRig, round: number): Promise<void> {
  for (let index = 0; index < 20; index += 1) {
    expect(await rig.read(`k${index}`)).to.equal(`${round} `.repeat(100));
  }
}

describe('ReopeningEngine', () => {
  it('reopens the engine when its manifest grows, without failing reads or writes', async () => {
    const rig = await started(1);
    for (let round = 1; round < 30; round += 1) {
      await fill(rig, round);
      await expectAll(rig, round);
    }
    expect(rig.disk.openings).to.be.above(10);
    expect(rig.store.state).to.equal('ok');
    const { openings } = rig.disk;
    await rig.time.advance(20 * lookEveryMs);
    expect(rig.disk.openings, 'while nothing is written').to.be.at.most(openings + 1);
  });

  it('postpones reopening the engine until all cursors and snapshots are closed', async () => {
    const rig = await started(2);
    await fill(rig, 1);
    await rig.time.advance(10 * lookEveryMs);
    const { openings } = rig.disk;
    for (const view of [rig.store.cursor(dataRange()), rig.store.snapshot()]) {
      await fill(rig, 2);
      await rig.time.advance(10 * lookEveryMs);
      expect(rig.disk.openings).to.equal(openings);
      if ('next' in view) expect(await rig.run(view.next(50))).to.have.length(20);
      else expect(await rig.run(view.get(keyOf('k1')))).not.to.equal(undefined);
      await rig.run(view.close());
    }
    await rig.time.advance(10 * lookEveryMs);
    expect(rig.disk.openings).to.be.above(openings);
    await expectAll(rig, 2);
  });

  it('makes reads wait when a reopen fails, and later resumes writes', async () => {
    for (let seed = 0; seed < 20; seed += 1) {
      const rig = await started(seed);
      await fill(rig, 1);
      await rig.time.advance(10 * lookEveryMs);
      rig.disk.failOpens = 1 + (seed % 3);
      while (rig.disk.failOpens > 0) {
        await rig.run(failureOf(rig.writer.write('other', 'x'.repeat(200))));
        await expectAll(rig, 1);
      }
      while (rig.store.state === 'fenced') await rig.time.advance(50);
      rig.writer.rows.delete('other');
      await fill(rig, 2);
      await expectAll(rig, 2);
      expect(rig.store.lostRecords).to.equal(0);
    }
  });

  it('recovers batches lost during a reopen from the commit log', async () => {
    const rig = await started(3);
    await fill(rig, 1);
    rig.disk.loseBatches = 100;
    await rig.time.advance(1000);
    rig.disk.loseBatches = 0;
    await rig.time.advance(3000);
    await expectAll(rig, 1);
    expect(rig.store.lostRecords).to.equal(0);
  });

  it('keeps the LevelDB MANIFEST small under sustained writes', async function () {
    this.timeout(30_000);
    const directory = await mkdtemp(join(tmpdir(), 'redynamo-'));
    const system = createRealSystem(silentLog);
    const manifest = async (): Promise<string> => {
      const names = await readdir(join(directory, 'level'));
      return (
        names
          .filter((name) => name.startsWith('MANIFEST'))
          .sort()
          .at(-1) ?? ''
      );
    };
    const storage = new BufferedStorage(new LevelStorage(directory, system), system, {
      bufferBytes: 2 ** 16,
      maxManifestBytes: 0,
      checkIntervalMs: 20,
    });
    const store = new Store(storage, system, storeOptions);
    await store.open();
    await store.verified;
    const writer = new Writer(store, system);
    const seen = new Set<string>();
    for (let round = 0; seen.size < 5; round += 1) {
      for (let index = 0; index < 100; index += 1) {
        await writer.write(`k${index}`, `${round} `.repeat(500));
      }
      for (let index = 0; index < 100; index += 1) {
        const row = await store.get(keyOf(`k${index}`));
        expect(textOf(row)).to.equal(`${round} `.repeat(500));
      }
      // Compaction creates and deletes tables, which grows the MANIFEST.
      await storage.compact(dataRange());
      seen.add(await manifest());
    }
    expect(store.state).to.equal('ok');
    await store.close();
    expect((await stat(join(directory, 'level', await manifest()))).size).to.be.below(10_000);
    await rm(directory, { recursive: true });
  });
});
