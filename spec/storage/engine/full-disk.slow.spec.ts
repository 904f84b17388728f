/**
 * Tests against a real full disk. They mount a small tmpfs, so they are skipped unless run as root.
 */
import { execFile } from 'node:child_process';
import { mkdir, mkdtemp, open, readdir, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect } from 'chai';
import { StoreError } from '../../../lib/base/errors.ts';
import { Deferred } from '../../../lib/base/maybe-promise.ts';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { dataRange } from '../../../lib/storage/engine/keys.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { BufferedStorage } from '../../../lib/storage/engine/log/buffered-storage.ts';
import { Store } from '../../../lib/storage/engine/store.ts';
import { readRowPages } from '../../../lib/storage/replica/rows/row-pages.ts';
import { captureError } from '../../contract/storage-contract.ts';
import {
  rowText,
  storeOptions,
  TestStoreWriter,
  testDataKey,
} from '../../contract/store-contract.ts';
import { RecordingLog, silentLog } from '../../support/logs.ts';

const run = promisify(execFile);
const system = createRealSystem(silentLog);

/**
 * Reports a compaction backlog larger than the ballast, so the store must wait for space to be
 * freed externally.
 */
class BackloggedStorage extends LevelStorage {
  override async consolidationBytes(): Promise<number> {
    return Number.POSITIVE_INFINITY;
  }
}

/**
 * A compaction that ends or fails after the disk has filled frees a varying amount of space, which
 * is sometimes enough to resume writes. This storage reports none of it while `isTaken` returns true,
 * as if another program took it at once.
 */
class ContendedStorage extends BackloggedStorage {
  constructor(directory: string, isTaken: () => boolean) {
    super(directory, system);
    const freeBytes = this.files.freeBytes.bind(this.files);
    this.files.freeBytes = async () => (isTaken() ? 0 : freeBytes());
  }

  override async orphanedBytes(): Promise<number> {
    return 0;
  }
}

async function fillUp(path: string): Promise<void> {
  const file = await open(path, 'w');
  const failure = await captureError(
    (async () => {
      for (;;) await file.write(Buffer.alloc(2 ** 20));
    })(),
  );
  await file.close();
  expect(failure).to.include({ code: 'ENOSPC' });
}

/** Creates empty files until the file system runs out of inodes. */
async function exhaustInodes(folder: string): Promise<void> {
  const tryCreate = (index: number): Promise<boolean> =>
    captureError(writeFile(join(folder, `${index}`), '')).then((error) => error === undefined);
  for (let index = 0; await tryCreate(index); index += 1);
}

/** A fenced store may reopen its storage at any moment. That ends a scan, but a point read waits. */
async function countRecords(store: Store, attempts = 5): Promise<number> {
  try {
    let count = 0;
    for await (const { rows } of readRowPages(store, dataRange(), 100)) count += rows.length;
    return count;
  } catch (error) {
    const isInterrupted =
      error instanceof StoreError &&
      (error.code === 'closed' || /being reopened/.test(error.message));
    if (!isInterrupted || attempts === 1) throw error;
    await store.get(testDataKey('k0'));
    return countRecords(store, attempts - 1);
  }
}

describe('Store on a full disk', () => {
  let directory = '';

  before(async function () {
    directory = await mkdtemp(join(tmpdir(), 'redynamo-full-'));
    try {
      await run('mount', ['-t', 'tmpfs', '-o', 'size=240m,nr_inodes=400', 'tmpfs', directory]);
    } catch {
      await rm(directory, { recursive: true });
      directory = '';
      this.skip(); // Only root may mount a disk small enough to fill.
    }
  });

  afterEach(async () => {
    for (const name of directory === '' ? [] : await readdir(directory)) {
      await rm(join(directory, name), { recursive: true });
    }
  });

  after(async () => {
    if (directory === '') return;
    await run('umount', ['--lazy', directory]);
    await rm(directory, { recursive: true });
  });

  it('rejects writes but serves reads on a full disk, and recovers without loss once space is freed', async () => {
    let reopened = (): void => undefined;
    const writable = new Promise<void>((resolve) => {
      reopened = resolve;
    });
    const make = (): Store =>
      new Store(new BackloggedStorage(join(directory, 'data'), system), system, {
        ...storeOptions,
        appendfsync: 'always',
        ballastBytes: 6 * 1024 * 1024,
        onReopened: () => reopened(),
      });
    let store = make();
    await store.open();
    let writer = new TestStoreWriter(store, system);
    await writeFile(join(directory, 'filler'), Buffer.alloc(220 * 1024 * 1024));
    const acknowledged: string[] = [];
    let failure: unknown;
    for (let index = 0; failure === undefined; index += 1) {
      failure = await captureError(writer.write(`k${index}`, `${index} `.repeat(2000)));
      if (failure === undefined) acknowledged.push(`k${index}`);
    }
    expect(failure).to.be.instanceOf(StoreError).and.include({ code: 'unknown' });
    expect(acknowledged.length).to.be.above(10);
    expect(store.state).to.equal('fenced');
    expect(await captureError(writer.write('late', 'v'))).to.include({ code: 'full' });
    expect(rowText(await store.get(testDataKey('k3')))).to.equal('3 '.repeat(2000));

    await rm(join(directory, 'filler'));
    await writable;
    writer = new TestStoreWriter(store, system);
    for (let index = 0; index < 50; index += 1) {
      await writer.write(`later${index}`, 'v');
      acknowledged.push(`later${index}`);
    }
    await store.close();
    store = make();
    expect((await store.open()).problems).to.deep.equal([]);
    for (const name of acknowledged)
      expect(await store.get(testDataKey(name)), name).not.to.equal(undefined);
    expect(await store.verified).to.deep.equal({ intact: true });
    await store.close();
    expect(await readdir(join(directory, 'data'))).to.include.members(['ballast', 'level']);
  });

  it('serves reads when the disk has free bytes but no free inodes', async () => {
    const log = new RecordingLog();
    const writable = new Deferred<void>();
    const store = new Store(
      new BackloggedStorage(join(directory, 'data'), system),
      createRealSystem(log),
      {
        ...storeOptions,
        ballastBytes: 1024 * 1024,
        onReopened: () => writable.resolve(),
      },
    );
    await store.open();
    const writer = new TestStoreWriter(store, system);
    await writer.write('kept', 'v');
    const others = join(directory, 'others');
    await mkdir(others);
    await exhaustInodes(others);
    const refusal = log.line(/storage is not \w+ yet/);
    const value = 'v'.repeat(1024 * 1024);
    while (store.state !== 'fenced') await captureError(writer.write('big', value));
    expect(await refusal).to.include('not writable');
    expect(rowText(await store.get(testDataKey('kept')))).to.equal('v');
    await rm(others, { recursive: true });
    await writable;
    await writer.write('late', 'v');
    await store.close();
  });

  it('serves reads after restarting on a disk with no free inodes', async () => {
    const writable = new Deferred<void>();
    const start = async (): Promise<Store> => {
      const engine = new BackloggedStorage(join(directory, 'data'), system);
      const store = new Store(new BufferedStorage(engine, system), system, {
        ...storeOptions,
        onReopened: () => writable.resolve(),
      });
      await store.open();
      return store;
    };
    let store = await start();
    await new TestStoreWriter(store, system).write('kept', 'v');
    const others = join(directory, 'others');
    await mkdir(others);
    await store.close();
    await exhaustInodes(others);
    store = await start();
    expect(rowText(await store.get(testDataKey('kept')))).to.equal('v');
    await rm(others, { recursive: true });
    await writable;
    await new TestStoreWriter(store, system).write('late', 'v');
    expect(store.lostRecords).to.equal(0);
    await store.close();
  });

  it('resumes writes by deleting the output of a failed compaction', async () => {
    const writable = new Deferred<void>();
    const store = new Store(new BackloggedStorage(join(directory, 'data'), system), system, {
      ...storeOptions,
      ballastBytes: 6 * 1024 * 1024,
      onReopened: () => writable.resolve(),
    });
    await store.open();
    const writer = new TestStoreWriter(store, system);
    await writer.write('kept', 'v');
    // Simulate an orphaned table. LevelDB deletes such files only after a successful open or
    // compaction.
    await fillUp(join(directory, 'data', 'level', '999999.ldb'));
    const isRefused = (index: number): Promise<boolean> =>
      captureError(writer.write(`k${index}`, 'v'.repeat(2000))).then(
        (error) => error !== undefined,
      );
    for (let index = 0; !(await isRefused(index)); index += 1);
    expect(store.state).to.equal('fenced');
    await writable;
    await writer.write('late', 'v');
    expect(rowText(await store.get(testDataKey('kept')))).to.equal('v');
    expect(store.lostRecords).to.equal(0);
    await store.close();
  });

  it('serves all data after restarting on a full disk, and resumes writes once space is freed', async function () {
    this.timeout(120_000);
    let reopened = (): void => undefined;
    const writable = new Promise<void>((resolve) => {
      reopened = resolve;
    });
    let isFreed = false;
    const start = async (): Promise<Store> => {
      const isTaken = (): boolean => !isFreed && store.state === 'fenced';
      const engine = new ContendedStorage(join(directory, 'data'), isTaken);
      const store: Store = new Store(new BufferedStorage(engine, system), system, {
        ...storeOptions,
        ballastBytes: 24 * 1024 * 1024,
        onReopened: () => reopened(),
      });
      await store.open();
      return store;
    };
    const expectAll = async (store: Store): Promise<void> => {
      for (const name of acknowledged) {
        expect(rowText(await store.get(testDataKey(name)))).to.equal(name.repeat(2000));
      }
      // The write that hit the full disk may have been applied.
      expect(await countRecords(store)).to.be.within(acknowledged.length, acknowledged.length + 1);
    };
    const acknowledged: string[] = [];
    let store = await start();
    // Leave space for enough tables that LevelDB starts a compaction every time it opens.
    await writeFile(join(directory, 'filler'), Buffer.alloc(144 * 1024 * 1024));
    const writer = new TestStoreWriter(store, system);
    for (let index = 0; store.state !== 'fenced'; index += 1) {
      const failure = await captureError(writer.write(`k${index}`, `k${index}`.repeat(2000)));
      if (failure === undefined) acknowledged.push(`k${index}`);
    }
    expect(acknowledged.length).to.be.above(1000);
    await expectAll(store);
    // Without free space, closing cannot flush the commit log, so each start has to replay it.
    await fillUp(join(directory, 'rest'));
    for (let restart = 0; restart < 2; restart += 1) {
      await store.close();
      // Simulate another program using up all remaining space.
      await fillUp(join(directory, `more${restart}`));
      store = await start();
      expect(store.state).to.equal('fenced');
      expect(await captureError(new TestStoreWriter(store, system).write('late', 'v'))).to.include({
        code: 'full',
      });
      await expectAll(store);
    }
    for (const name of ['filler', 'rest', 'more0', 'more1']) await rm(join(directory, name));
    isFreed = true;
    await writable;
    await new TestStoreWriter(store, system).write('late', 'late'.repeat(2000));
    acknowledged.push('late');
    await expectAll(store);
    expect(store.lostRecords).to.equal(0);
    await store.close();
  });
});
