/** LevelDB in a real directory whose free space is computed from a quota, so no mount is needed. */
import { rmSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { directoryBytes } from '../../../lib/storage/engine/level/disk-files.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { BufferedStorage } from '../../../lib/storage/engine/log/buffered-storage.ts';
import { Store } from '../../../lib/storage/engine/store.ts';
import {
  rowText,
  storeOptions,
  TestStoreWriter,
  testDataKey,
} from '../../contract/store-contract.ts';
import { silentLog } from '../../support/logs.ts';
import { until } from '../../support/ring-process.ts';
import { createTempDirectory } from '../../support/server-process.ts';

const mb = 1024 * 1024;
const system = createRealSystem(silentLog);
const value = 'v'.repeat(mb / 4);
const names = Array.from({ length: 64 }, (_, index) => `key${index}`);

describe('reclaiming disk space', () => {
  let directory: string;
  let quotaBytes: number;
  let cacheBytes: number;
  let store: Store;
  let writer: TestStoreWriter;

  const usedBytes = async (): Promise<number> =>
    (await directoryBytes(directory)) + (await directoryBytes(join(directory, 'level')));
  const shrinks = () => until('the space is free', async () => (await usedBytes()) < mb);
  const writeAll = (text: string | undefined) =>
    Promise.all(names.map((name) => writer.write(name, text)));

  async function open(rows?: TestStoreWriter['rows'], ballastBytes = 1024): Promise<void> {
    const engine = new LevelStorage(directory, system, { cacheBytes });
    engine.files.freeBytes = async () => Math.max(0, quotaBytes - (await usedBytes()));
    store = new Store(new BufferedStorage(engine, system), system, {
      ...storeOptions,
      ballastBytes,
    });
    await store.open();
    await store.verified;
    writer = new TestStoreWriter(store, system, rows);
  }

  async function restart(ballastBytes?: number): Promise<void> {
    await store.close();
    await open(writer.rows, ballastBytes);
  }

  beforeEach(async () => {
    directory = createTempDirectory();
    quotaBytes = 2 ** 40;
    cacheBytes = 0;
    await open();
    await writeAll(value);
  });

  afterEach(async () => {
    await store.close();
    rmSync(directory, { recursive: true });
  });

  it('frees tables and logs after large values are replaced by small ones', async () => {
    await writeAll('small');
    await shrinks();
    for (const name of names) expect(rowText(await store.get(testDataKey(name)))).to.equal('small');
  });

  it('frees data that was removed just before a restart', async () => {
    await restart();
    await writeAll('small');
    await restart();
    await shrinks();
  });

  it('counts queued writes against the free space', async () => {
    quotaBytes = 1024 * mb;
    await restart();
    const before = store.space.freeBytes;
    const written = writer.write('more', value);
    expect(store.space.freeBytes).to.be.below(before - value.length);
    await written;
  });

  it('extends the ballast for larger tables once it writes, and releases that part too', async () => {
    const extraBytes = () =>
      statSync(join(directory, 'ballast-extra'), { throwIfNoEntry: false })?.size;
    cacheBytes = 192 * mb;
    await restart(30 * mb);
    expect(extraBytes()).to.equal(undefined);
    await writeAll(value);
    await until('the ballast has grown', async () => extraBytes() === 60 * mb);
    quotaBytes = await usedBytes();
    await until('the ballast is lent', async () => extraBytes() === undefined);
  });

  it('releases the ballast file so that deletes work on a full disk, then restores it', async () => {
    await restart(30 * mb);
    quotaBytes = await usedBytes();
    await until('the ballast is lent', async () => (await usedBytes()) < quotaBytes - 20 * mb);
    await restart(30 * mb);
    expect(store.space.isFull).to.equal(true);
    await writeAll(undefined);
    await until('the data is gone', async () => (await usedBytes()) < 6 * mb);
    quotaBytes += 32 * mb;
    await until('the ballast is back', async () => (await usedBytes()) >= 30 * mb);
    expect(store.space.isFull).to.equal(false);
  });
});
