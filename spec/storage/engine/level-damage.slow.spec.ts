/**
 * Opens real LevelDB files that were corrupted offline. The store must either fail to open with a
 * `StoreError`, report the damage, or have lost nothing. It must never return wrong data, miss a
 * record while claiming to be intact, or abort on a LevelDB assertion.
 */

import { cp, mkdir, mkdtemp, readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { StoreError } from '../../../lib/base/errors.ts';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { BufferedStorage } from '../../../lib/storage/engine/log/buffered-storage.ts';
import { singleNodeFileName } from '../../../lib/storage/engine/shutdown-marker.ts';
import { Store } from '../../../lib/storage/engine/store.ts';
import {
  rowText,
  storeOptions,
  TestStoreWriter,
  testDataKey,
} from '../../contract/store-contract.ts';
import { SeededRandom } from '../../sim/seeded-random.ts';
import { silentLog } from '../../support/logs.ts';
import { inspectInChild } from './inspect-child.ts';
import {
  failedOpenOutcome,
  type InspectionOutcome,
  recordsCount,
  valueAt,
} from './inspect-store.ts';

const system = createRealSystem(silentLog);

function storeIn(directory: string): Store {
  return new Store(new LevelStorage(directory, system), system, storeOptions);
}

async function inspect(directories: readonly string[]): Promise<readonly InspectionOutcome[]> {
  const { signal, outcomes } = await inspectInChild(directories);
  expect(signal, 'the child process must not abort').to.equal(null);
  expect(outcomes).to.have.length(directories.length);
  return outcomes;
}

const intact: InspectionOutcome = { opened: true, sound: true, problems: 0, missing: 0, wrong: 0 };

describe('Store with corrupt LevelDB files', () => {
  let home: string;
  let copies = 0;

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'redynamo-'));
    for (const half of [0, 1]) {
      const store = storeIn(join(home, 'data'));
      await store.open();
      const writer = new TestStoreWriter(store, system);
      for (let index = half; index < recordsCount; index += 2) {
        const write = writer.write(`k${index}`, valueAt(index));
        if (index % 100 > 97) await write;
      }
      await store.sync();
      await store.verified;
      await store.close({ epoch: 1, lastTimestamp: 1 });
    }
  });

  after(() => rm(home, { recursive: true }));

  async function copy(): Promise<string> {
    copies += 1;
    const directory = join(home, `copy${copies}`);
    await cp(join(home, 'data'), directory, { recursive: true });
    return directory;
  }

  async function pathOf(directory: string, pattern: RegExp): Promise<string> {
    const names = await readdir(directory, { recursive: true });
    const name = names.find((candidate) => pattern.test(candidate));
    if (name === undefined) throw new Error(`no file ${pattern} among ${names}`);
    return join(directory, name);
  }

  async function flipped(pattern: RegExp, seed: number, bytesCount: number): Promise<string> {
    const directory = await copy();
    const path = await pathOf(directory, pattern);
    const random = new SeededRandom(seed);
    const content = await readFile(path);
    for (let count = 0; count < bytesCount; count += 1) {
      const at = random.below(content.length);
      content[at] = (content[at] ?? 0) ^ (1 + random.below(255));
    }
    await writeFile(path, content);
    return directory;
  }

  async function halved(pattern: RegExp): Promise<string> {
    const directory = await copy();
    const path = await pathOf(directory, pattern);
    await truncate(path, Math.floor((await readFile(path)).length / 2));
    return directory;
  }

  it('reports undamaged files as intact', async () => {
    expect(await inspect([await copy()])).to.deep.equal([intact]);
  });

  /** Removes the clean shutdown marker, as if the previous process had crashed. */
  const removeMarker = (directory: string): Promise<void> => rm(join(directory, 'clean-stop'));

  const files: readonly (readonly [string, RegExp, isUnmarked?: boolean])[] = [
    ['log', /level\/\d+\.log$/],
    ['log after a crash', /level\/\d+\.log$/, true],
    ['table', /level\/\d+\.ldb$/],
    ['MANIFEST', /level\/MANIFEST-\d+$/],
    ['CURRENT', /level\/CURRENT$/],
  ];
  for (const [name, pattern, isUnmarked = false] of files) {
    it(`never returns wrong data or hides a loss with a corrupt ${name}`, async () => {
      const directories: string[] = [await halved(pattern)];
      for (const [seed, bytesCount] of [1, 1, 1, 20, 20, 200].entries()) {
        directories.push(await flipped(pattern, seed, bytesCount));
      }
      if (isUnmarked) await Promise.all(directories.map(removeMarker));
      for (const [index, outcome] of (await inspect(directories)).entries()) {
        const label = `${name}, case ${index}: ${JSON.stringify(outcome)}`;
        expect(outcome.wrong, label).to.equal(0);
        if (outcome.missing > 0) expect(outcome.sound, label).to.equal(false);
      }
    });
  }

  it('names the file and the remedy when a power failure has emptied the MANIFEST', async () => {
    const directory = await copy();
    await truncate(await pathOf(directory, /level\/MANIFEST-\d+$/), 0);
    const failure = await storeIn(directory)
      .open()
      .catch((error: unknown) => error);
    expect(String(failure)).to.match(/level\/MANIFEST-\d+ is damaged \(it is truncated\): restore/);
  });

  it('rejects a log that was appended to itself, and salvages it without loss', async () => {
    const directory = await copy();
    await removeMarker(directory);
    const path = await pathOf(directory, /level\/\d+\.log$/);
    const log = await readFile(path);
    await writeFile(path, Buffer.concat([log, log]));
    expect(await inspect([directory])).to.deep.equal([failedOpenOutcome]);
    const { signal, outcomes } = await inspectInChild([directory], true);
    expect(signal).to.equal(null);
    expect(outcomes[0]).to.include({ opened: true, missing: 0, wrong: 0 });
  });

  it('reports damage for a truncated log, a corrupt shutdown marker or a corrupt watermark', async () => {
    const halfALog = await halved(/level\/\d+\.log$/);
    await removeMarker(halfALog);
    const outcomes = await inspect([
      halfALog,
      await flipped(/clean-stop$/, 1, 1),
      await flipped(/watermark$/, 1, 1),
    ]);
    for (const outcome of outcomes) expect(outcome).to.include({ opened: true, sound: false });
  });

  const buffered = (directory: string): Store =>
    new Store(
      new BufferedStorage(new LevelStorage(directory, system), system),
      system,
      storeOptions,
    );

  it('recovers rows lost from a corrupt LevelDB log by replaying the commit log', async () => {
    const store = buffered(join(home, 'moved'));
    await store.open();
    const writer = new TestStoreWriter(store, system);
    for (let index = 0; index < 20; index += 1) {
      await writer.write(`k${index}`, valueAt(index).repeat(50));
      const cursor = store.cursor({ from: Buffer.of(0), to: Buffer.of(255), reverse: true });
      await cursor.next(1).finally(() => cursor.close());
    }
    const killed = join(home, 'killed-after-moving');
    await cp(join(home, 'moved'), killed, { recursive: true });
    await store.close();

    const path = await pathOf(killed, /level\/\d+\.log$/);
    const log = await readFile(path);
    const at = log.indexOf(valueAt(5));
    expect(at).to.be.above(0);
    log[at] = 0;
    await writeFile(path, log);
    const reopened = buffered(killed);
    const { lost, problems } = await reopened.open();
    expect(lost).to.equal(0);
    expect(problems.join()).to.match(/dropping/);
    for (let index = 0; index < 20; index += 1) {
      expect(rowText(await reopened.get(testDataKey(`k${index}`)))).to.equal(
        valueAt(index).repeat(50),
      );
    }
    await reopened.close();
  });

  it('counts the batches lost from a corrupt commit log tail using the frames that follow', async () => {
    const store = buffered(join(home, 'running'));
    await store.open();
    const writer = new TestStoreWriter(store, system);
    for (let index = 0; index < 20; index += 1) await writer.write(`k${index}`, valueAt(index));
    await store.verified;
    const killed = join(home, 'killed');
    const survivesCrash = (path: string): boolean => !path.includes('watermark');
    await cp(join(home, 'running'), killed, { recursive: true, filter: survivesCrash });
    await store.close();

    const path = await pathOf(killed, /commit-log-\d+$/);
    const frames = await readFile(path);
    const at = frames.indexOf(valueAt(15));
    frames[at] = 0;
    await writeFile(path, frames);
    const reopened = buffered(killed);
    expect((await reopened.open()).lost).to.be.within(1, 5);
    await reopened.close();
  });

  it('ignores corruption in the diagnostic LOG file of LevelDB', async () => {
    const [outcome] = await inspect([await flipped(/level\/LOG$/, 1, 20)]);
    expect(outcome).to.include({ sound: true, missing: 0 });
  });

  it('reports data loss when the LevelDB directory is missing but the watermark remains', async () => {
    const directory = await copy();
    await rm(join(directory, 'level'), { recursive: true });
    await removeMarker(directory);
    const store = storeIn(directory);
    const report = await store.open();
    expect(report.created).to.equal(true);
    expect(report.lost).to.be.above(0);
    expect(await store.verified).to.deep.equal({ intact: false });
    await store.close();
  });

  it('keeps the unread marker file from each open until the integrity scan completes', async () => {
    const directory = await copy();
    const isUnread = async (): Promise<boolean> => (await readdir(directory)).includes('unread');
    const store = storeIn(directory);
    await store.open();
    expect(await isUnread(), 'after opening').to.equal(true);
    expect(await store.verified).to.deep.equal({ intact: true });
    expect(await isUnread(), 'after the scan').to.equal(false);
    await store.close();
    const another = storeIn(directory);
    await another.open();
    expect(await isUnread(), 'after reopening').to.equal(true);
    expect(await another.verified).to.deep.equal({ intact: true });
    expect(await isUnread(), 'after the second scan').to.equal(false);
    await another.close();
  });

  it('prevents a second process from opening the same directory', async () => {
    const directory = await copy();
    const store = storeIn(directory);
    await store.open();
    expect(await inspect([directory])).to.deep.equal([failedOpenOutcome]);
    await store.close();
  });

  it('lets one of several concurrent opens succeed and reports the lock to the others', async () => {
    for (let round = 0; round < 5; round++) {
      const stores = [1, 2, 3].map(() => storeIn(join(home, `together-${round}`)));
      const outcomes = await Promise.all(
        stores.map((store) =>
          store.open().then(
            () => 'open',
            (error: StoreError) => error.code,
          ),
        ),
      );
      expect(outcomes.sort()).to.deep.equal(['locked', 'locked', 'open']);
      for (const store of stores) await store.close().catch(() => undefined);
    }
  });

  /** Expects the store to fail to open, and returns the error text. */
  async function openErrorOf(directory: string): Promise<string> {
    const failure = await storeIn(directory)
      .open()
      .catch((error: unknown) => error);
    expect(failure).to.include({ code: 'cannot-open' });
    return String(failure);
  }

  it('reports ENOTDIR when the data directory path goes through a file', async () => {
    const path = join(await copy(), 'a-file');
    await writeFile(path, '');
    expect(await openErrorOf(join(path, 'data'))).to.match(/ENOTDIR/);
  });

  const needed = [
    'watermark',
    'level/LOG',
    'level/CURRENT',
    'level/\\d+\\.log',
    'level/\\d+\\.ldb',
  ];
  for (const name of needed) {
    it(`names the file and the remedy when ${name} is a directory`, async () => {
      const directory = await copy();
      const path = await pathOf(directory, new RegExp(`${name}$`));
      await rm(path);
      await mkdir(path);
      const text = await openErrorOf(directory);
      expect(text)
        .to.include(path)
        .and.match(/: restore the data directory from a backup, or/);
    });
  }

  it('refuses to open when the write-ahead log of LevelDB has been deleted', async () => {
    const directory = await copy();
    const path = await pathOf(directory, /level\/\d+\.log$/);
    const rows = await readFile(path);
    await rm(path);
    expect(await openErrorOf(directory)).to.match(/level\/\d+\.log is damaged \(it is missing\)/);
    await writeFile(path, rows);
    expect(await inspect([directory])).to.deep.equal([intact]);
  });

  const changes: readonly (readonly [string, RegExp, (rows: Buffer) => Buffer, string])[] = [
    ['a truncated log', /level\/\d+\.log$/, (rows) => rows.subarray(0, -1), 'it is truncated'],
    [
      'a log that ends in zeros',
      /level\/\d+\.log$/,
      (rows) => Buffer.concat([rows.subarray(0, -900), Buffer.alloc(900)]),
      'it has changed',
    ],
    ['an empty marker', /clean-stop$/, () => Buffer.alloc(0), 'it is truncated'],
    ['an empty file inventory', /clean-files$/, () => Buffer.alloc(0), 'it fails its checksum'],
  ];
  /**
   * Copies the directory and marks it as a single-node ring, which has no replicas to recover lost
   * data from.
   */
  const copyAsSingleNode = async (): Promise<string> => {
    const directory = await copy();
    await writeFile(join(directory, singleNodeFileName), '');
    return directory;
  };

  it('refuses to start a single node whose files changed after a clean shutdown until they are restored', async () => {
    const directory = await copyAsSingleNode();
    for (const [label, pattern, change, reason] of changes) {
      const path = await pathOf(directory, pattern);
      const rows = await readFile(path);
      await writeFile(path, change(rows));
      for (const _ of [1, 2]) {
        expect(await openErrorOf(directory), label).to.include(`(${reason}): restore`);
      }
      await writeFile(path, rows);
    }
    expect(await inspect([directory])).to.deep.equal([intact]);
  });

  it('opens a truncated log on a ring member but discards the shutdown marker', async () => {
    const directory = await copy();
    const path = await pathOf(directory, /level\/\d+\.log$/);
    await truncate(path, (await readFile(path)).length - 1);
    const store = storeIn(directory);
    expect((await store.open()).marker).to.equal(undefined);
    await store.close();
  });

  it('refuses to open a backup restored over newer files until those files are removed', async () => {
    const directory = await copyAsSingleNode();
    const store = storeIn(directory);
    await store.open();
    await new TestStoreWriter(store, system).write('later', 'value');
    await store.close();
    const restoreBackup = (): Promise<void> =>
      cp(join(home, 'data'), directory, { recursive: true });
    await restoreBackup();
    expect(await openErrorOf(directory)).to.match(/\.log is newer .*: empty the data/);
    await rm(directory, { recursive: true });
    await restoreBackup();
    expect(await inspect([directory])).to.deep.equal([intact]);
  });

  it('ignores a stale file inventory after a shutdown by a release that writes none', async () => {
    const directory = await copy();
    const list = await readFile(join(directory, 'clean-files'));
    const store = storeIn(directory);
    await store.open();
    await store.verified;
    await store.close({ epoch: 2, lastTimestamp: 2 });
    await writeFile(join(directory, 'clean-files'), list);
    expect(await inspect([directory])).to.deep.equal([intact]);
  });

  it('refuses to open without CURRENT and leaves the existing tables untouched', async () => {
    const directory = await copy();
    const path = await pathOf(directory, /level\/CURRENT$/);
    const current = await readFile(path);
    await rm(path);
    for (const _ of [1, 2]) {
      expect(await openErrorOf(directory)).to.match(
        /level\/CURRENT is damaged \(it is missing\): restore/,
      );
    }
    await writeFile(path, current);
    expect(await inspect([directory])).to.deep.equal([intact]);
  });
});
