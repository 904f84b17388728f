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
import { captureError } from '../../contract/storage-contract.ts';
import {
  rowText,
  storeOptions,
  TestStoreWriter,
  testDataKey,
} from '../../contract/store-contract.ts';
import { silentLog } from '../../support/logs.ts';
import { StoreHarness } from './store-harness.ts';

const checkIntervalMs = 50;

async function createHarness(seed: number): Promise<StoreHarness> {
  const buffered = { bufferBytes: 2 ** 12, maxManifestBytes: 1000, checkIntervalMs };
  const harness = new StoreHarness(seed, { appendfsync: 'always', buffered });
  await harness.start();
  await harness.isIntact();
  return harness;
}

/** Writes enough to push the engine's manifest past the reopen threshold. */
async function fill(harness: StoreHarness, round: number): Promise<void> {
  for (let index = 0; index < 20; index += 1) {
    await harness.run(harness.writer.write(`k${index}`, `${round} `.repeat(100)));
  }
}

async function expectAll(harness: StoreHarness, round: number): Promise<void> {
  for (let index = 0; index < 20; index += 1) {
    expect(await harness.read(`k${index}`)).to.equal(`${round} `.repeat(100));
  }
}

describe('ReopeningEngine', () => {
  it('reopens the engine when its manifest grows, without failing reads or writes', async () => {
    const harness = await createHarness(1);
    for (let round = 1; round < 30; round += 1) {
      await fill(harness, round);
      await expectAll(harness, round);
    }
    expect(harness.disk.openCount).to.be.above(10);
    expect(harness.store.state).to.equal('ok');
    const { openCount } = harness.disk;
    await harness.time.advance(20 * checkIntervalMs);
    expect(harness.disk.openCount, 'while nothing is written').to.be.at.most(openCount + 1);
  });

  it('postpones reopening the engine until all cursors and snapshots are closed', async () => {
    const harness = await createHarness(2);
    await fill(harness, 1);
    await harness.time.advance(10 * checkIntervalMs);
    const { openCount } = harness.disk;
    for (const view of [harness.store.cursor(dataRange()), harness.store.snapshot()]) {
      await fill(harness, 2);
      await harness.time.advance(10 * checkIntervalMs);
      expect(harness.disk.openCount).to.equal(openCount);
      if ('next' in view) expect(await harness.run(view.next(50))).to.have.length(20);
      else expect(await harness.run(view.get(testDataKey('k1')))).not.to.equal(undefined);
      await harness.run(view.close());
    }
    await harness.time.advance(10 * checkIntervalMs);
    expect(harness.disk.openCount).to.be.above(openCount);
    await expectAll(harness, 2);
  });

  it('makes reads wait when a reopen fails, and later resumes writes', async () => {
    for (let seed = 0; seed < 20; seed += 1) {
      const harness = await createHarness(seed);
      await fill(harness, 1);
      await harness.time.advance(10 * checkIntervalMs);
      harness.disk.failOpens = 1 + (seed % 3);
      while (harness.disk.failOpens > 0) {
        await harness.run(captureError(harness.writer.write('other', 'x'.repeat(200))));
        await expectAll(harness, 1);
      }
      while (harness.store.state === 'fenced') await harness.time.advance(50);
      harness.writer.rows.delete('other');
      await fill(harness, 2);
      await expectAll(harness, 2);
      expect(harness.store.lostRecords).to.equal(0);
    }
  });

  it('recovers batches lost during a reopen from the commit log', async () => {
    const harness = await createHarness(3);
    await fill(harness, 1);
    harness.disk.loseBatches = 100;
    await harness.time.advance(1000);
    harness.disk.loseBatches = 0;
    await harness.time.advance(3000);
    await expectAll(harness, 1);
    expect(harness.store.lostRecords).to.equal(0);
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
    const writer = new TestStoreWriter(store, system);
    const seen = new Set<string>();
    for (let round = 0; seen.size < 5; round += 1) {
      for (let index = 0; index < 100; index += 1) {
        await writer.write(`k${index}`, `${round} `.repeat(500));
      }
      for (let index = 0; index < 100; index += 1) {
        const row = await store.get(testDataKey(`k${index}`));
        expect(rowText(row)).to.equal(`${round} `.repeat(500));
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
