/**
 * The real engine over files that were damaged while nobody looked. Whatever is flipped: the store
 * refuses to open with a StoreError, or it opens and is not sound, or nothing was lost. It never
 * answers wrong bytes, never says "not found" while it claims to be sound, and never ends the process
 * by one of the engine's assertions.
 */

import { cp, mkdir, mkdtemp, readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import type { StoreError } from '../../../lib/base/errors.ts';
import { realSystem } from '../../../lib/base/runtime/system.ts';
import { aloneName } from '../../../lib/storage/engine/clean-stop.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { BufferedStorage } from '../../../lib/storage/engine/log/buffered-storage.ts';
import { Store } from '../../../lib/storage/engine/store.ts';
import { keyOf, storeOptions, textOf, Writer } from '../../contract/store-contract.ts';
import { SeededRandom } from '../../sim/seeded-random.ts';
import { silentLog } from '../../support/logs.ts';
import { inspectInChild } from './inspect-child.ts';
import { type Outcome, recordsCount, refused, valueAt } from './inspect-store.ts';

const system = realSystem(silentLog);

function storeIn(directory: string): Store {
  return new Store(new LevelStorage(directory, system), system, storeOptions);
}

async function inspect(directories: readonly string[]): Promise<readonly Outcome[]> {
  const { signal, outcomes } = await inspectInChild(directories);
  expect(signal, 'nothing ends the process').to.equal(null);
  expect(outcomes).to.have.length(directories.length);
  return outcomes;
}

const whole: Outcome = { opened: true, sound: true, problems: 0, missing: 0, wrong: 0 };

describe('a store over damaged LevelDB files', () => {
  let home: string;
  let copies = 0;

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'redynamo-'));
    for (const half of [0, 1]) {
      const store = storeIn(join(home, 'data'));
      await store.open();
      const writer = new Writer(store, system);
      for (let index = half; index < recordsCount; index += 2) {
        const write = writer.write(`k${index}`, valueAt(index));
        if (index % 100 > 97) await write;
      }
      await store.sync();
      await store.verified;
      await store.close({ epoch: 1, lastStamp: 1 });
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

  it('is sound when nothing was damaged', async () => {
    expect(await inspect([await copy()])).to.deep.equal([whole]);
  });

  /** As if the last process had died: nothing tells what it has left. */
  const unmarked = (directory: string): Promise<void> => rm(join(directory, 'clean-stop'));

  const files: readonly (readonly [string, RegExp, isUnmarked?: boolean])[] = [
    ['log', /level\/\d+\.log$/],
    ['log of a process that died', /level\/\d+\.log$/, true],
    ['table', /level\/\d+\.ldb$/],
    ['MANIFEST', /level\/MANIFEST-\d+$/],
    ['CURRENT', /level\/CURRENT$/],
  ];
  for (const [name, pattern, isUnmarked = false] of files) {
    it(`never takes a damaged ${name} for the truth`, async () => {
      const directories: string[] = [await halved(pattern)];
      for (const [seed, bytesCount] of [1, 1, 1, 20, 20, 200].entries()) {
        directories.push(await flipped(pattern, seed, bytesCount));
      }
      if (isUnmarked) await Promise.all(directories.map(unmarked));
      for (const [index, outcome] of (await inspect(directories)).entries()) {
        const what = `${name}, case ${index}: ${JSON.stringify(outcome)}`;
        expect(outcome.wrong, what).to.equal(0);
        if (outcome.missing > 0) expect(outcome.sound, what).to.equal(false);
      }
    });
  }

  it('says which file is damaged and what to do when a power cut has emptied the MANIFEST', async () => {
    const directory = await copy();
    await truncate(await pathOf(directory, /level\/MANIFEST-\d+$/), 0);
    const failure = await storeIn(directory)
      .open()
      .catch((error: unknown) => error);
    expect(String(failure)).to.match(/level\/MANIFEST-\d+ is damaged \(it is cut off\): restore/);
  });

  it('refuses a log that was copied behind itself, and can read it without the copy', async () => {
    const directory = await copy();
    await unmarked(directory);
    const path = await pathOf(directory, /level\/\d+\.log$/);
    const log = await readFile(path);
    await writeFile(path, Buffer.concat([log, log]));
    expect(await inspect([directory])).to.deep.equal([refused]);
    const { signal, outcomes } = await inspectInChild([directory], true);
    expect(signal).to.equal(null);
    expect(outcomes[0]).to.include({ opened: true, missing: 0, wrong: 0 });
  });

  it('is not sound with half a log, a damaged marker or a damaged watermark', async () => {
    const halfALog = await halved(/level\/\d+\.log$/);
    await unmarked(halfALog);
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

  it('takes from the commit log what a damaged log of the engine has lost', async () => {
    const store = buffered(join(home, 'moved'));
    await store.open();
    const writer = new Writer(store, system);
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
      expect(textOf(await reopened.get(keyOf(`k${index}`)))).to.equal(valueAt(index).repeat(50));
    }
    await reopened.close();
  });

  it('misses what a damaged end of the commit log has cut off, by what is left behind it', async () => {
    const store = buffered(join(home, 'running'));
    await store.open();
    const writer = new Writer(store, system);
    for (let index = 0; index < 20; index += 1) await writer.write(`k${index}`, valueAt(index));
    await store.verified;
    const killed = join(home, 'killed');
    const isLasting = (path: string): boolean => !path.includes('watermark');
    await cp(join(home, 'running'), killed, { recursive: true, filter: isLasting });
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

  it('does not care about damage to the engine’s own old log', async () => {
    const [outcome] = await inspect([await flipped(/level\/LOG$/, 1, 20)]);
    expect(outcome).to.include({ sound: true, missing: 0 });
  });

  it('notices that the whole map has gone while the small files stayed', async () => {
    const directory = await copy();
    await rm(join(directory, 'level'), { recursive: true });
    await unmarked(directory);
    const store = storeIn(directory);
    const report = await store.open();
    expect(report.created).to.equal(true);
    expect(report.lost).to.be.above(0);
    expect(await store.verified).to.deep.equal({ sound: false });
    await store.close();
  });

  it('remembers that a process died before it had read everything, until one has', async () => {
    const directory = await copy();
    const isUnread = async (): Promise<boolean> => (await readdir(directory)).includes('unread');
    const store = storeIn(directory);
    await store.open();
    expect(await isUnread(), 'from the opening on').to.equal(true);
    expect(await store.verified).to.deep.equal({ sound: true });
    expect(await isUnread(), 'after reading everything').to.equal(false);
    await store.close();
    const another = storeIn(directory);
    await another.open();
    expect(await isUnread(), 'after a death').to.equal(true);
    expect(await another.verified).to.deep.equal({ sound: true });
    expect(await isUnread(), 'after reading everything again').to.equal(false);
    await another.close();
  });

  it('is refused to another process', async () => {
    const directory = await copy();
    const store = storeIn(directory);
    await store.open();
    expect(await inspect([directory])).to.deep.equal([refused]);
    await store.close();
  });

  it('is opened by one of several that start at once, and the others hear why not', async () => {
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

  /** Why a store does not open. */
  async function refusalOf(directory: string): Promise<string> {
    const failure = await storeIn(directory)
      .open()
      .catch((error: unknown) => error);
    expect(failure).to.include({ code: 'cannot-open' });
    return String(failure);
  }

  it('names what is in the way of opening', async () => {
    const path = join(await copy(), 'a-file');
    await writeFile(path, '');
    expect(await refusalOf(join(path, 'data'))).to.match(/ENOTDIR/);
  });

  const needed = [
    'watermark',
    'level/LOG',
    'level/CURRENT',
    'level/\\d+\\.log',
    'level/\\d+\\.ldb',
  ];
  for (const name of needed) {
    it(`names the file and what to do when a directory lies in the place of ${name}`, async () => {
      const directory = await copy();
      const path = await pathOf(directory, new RegExp(`${name}$`));
      await rm(path);
      await mkdir(path);
      const text = await refusalOf(directory);
      expect(text)
        .to.include(path)
        .and.match(/: restore the data directory from a copy, or/);
    });
  }

  it('refuses to go on without the engine’s log, which looks like one for people to read', async () => {
    const directory = await copy();
    const path = await pathOf(directory, /level\/\d+\.log$/);
    const rows = await readFile(path);
    await rm(path);
    expect(await refusalOf(directory)).to.match(/level\/\d+\.log is damaged \(it is missing\)/);
    await writeFile(path, rows);
    expect(await inspect([directory])).to.deep.equal([whole]);
  });

  const changes: readonly (readonly [string, RegExp, (rows: Buffer) => Buffer, string])[] = [
    ['a log cut short', /level\/\d+\.log$/, (rows) => rows.subarray(0, -1), 'it is cut off'],
    [
      'a log that ends in zeros',
      /level\/\d+\.log$/,
      (rows) => Buffer.concat([rows.subarray(0, -900), Buffer.alloc(900)]),
      'it has changed',
    ],
    ['an empty marker', /clean-stop$/, () => Buffer.alloc(0), 'it is cut off'],
    ['an empty list of the files', /clean-files$/, () => Buffer.alloc(0), 'it is not whole'],
  ];
  /** As of a node that is its whole ring: to any other the ring gives back what is lost. */
  const copyAlone = async (): Promise<string> => {
    const directory = await copy();
    await writeFile(join(directory, aloneName), '');
    return directory;
  };

  it('refuses what a clean stop has not left so, until it is as it was', async () => {
    const directory = await copyAlone();
    for (const [what, pattern, change, why] of changes) {
      const path = await pathOf(directory, pattern);
      const rows = await readFile(path);
      await writeFile(path, change(rows));
      for (const _ of [1, 2]) {
        expect(await refusalOf(directory), what).to.include(`(${why}): restore`);
      }
      await writeFile(path, rows);
    }
    expect(await inspect([directory])).to.deep.equal([whole]);
  });

  it('opens the same as a member of a ring, though a log was cut short', async () => {
    const directory = await copy();
    const path = await pathOf(directory, /level\/\d+\.log$/);
    await truncate(path, (await readFile(path)).length - 1);
    const store = storeIn(directory);
    expect((await store.open()).marker).to.equal(undefined);
    await store.close();
  });

  it('refuses an older copy that was laid over later files, until they are gone', async () => {
    const directory = await copyAlone();
    const store = storeIn(directory);
    await store.open();
    await new Writer(store, system).write('later', 'value');
    await store.close();
    const lay = (): Promise<void> => cp(join(home, 'data'), directory, { recursive: true });
    await lay();
    expect(await refusalOf(directory)).to.match(/\.log is of a later moment .*: empty the data/);
    await rm(directory, { recursive: true });
    await lay();
    expect(await inspect([directory])).to.deep.equal([whole]);
  });

  it('opens what a version has left that notes no files, whatever an older list says', async () => {
    const directory = await copy();
    const list = await readFile(join(directory, 'clean-files'));
    const store = storeIn(directory);
    await store.open();
    await store.verified;
    await store.close({ epoch: 2, lastStamp: 2 });
    await writeFile(join(directory, 'clean-files'), list);
    expect(await inspect([directory])).to.deep.equal([whole]);
  });

  it('leaves what it cannot open as it is: without CURRENT the engine would begin anew', async () => {
    const directory = await copy();
    const path = await pathOf(directory, /level\/CURRENT$/);
    const current = await readFile(path);
    await rm(path);
    for (const _ of [1, 2]) {
      expect(await refusalOf(directory)).to.match(
        /level\/CURRENT is damaged \(it is missing\): restore/,
      );
    }
    await writeFile(path, current);
    expect(await inspect([directory])).to.deep.equal([whole]);
  });
});
