import { cp, mkdtemp, readdir, readFile, rm, truncate, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import {
  encodeLevelTable,
  readableEntries,
} from '../../../lib/storage/engine/level/salvaged-table.ts';
import { Store } from '../../../lib/storage/engine/store.ts';
import { storeOptions, TestStoreWriter } from '../../contract/store-contract.ts';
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

describe('salvaging corrupt storage', () => {
  let home: string;
  let copies = 0;

  /** Each reopen flushes one table. The last table has the newest values. */
  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'redynamo-'));
    const rows = new Map<string, Buffer>();
    for (const round of ['oldest', 'older', '']) {
      const store = new Store(new LevelStorage(join(home, 'data'), system), system, storeOptions);
      await store.open();
      const writer = new TestStoreWriter(store, system, rows);
      for (let index = 0; index < recordsCount; index += 1) {
        writer.write(`k${index}`, round || valueAt(index));
      }
      await store.sync();
      await store.verified;
      await store.close({ epoch: 1, lastTimestamp: 1 });
    }
    const last = new Store(new LevelStorage(join(home, 'data'), system), system, storeOptions);
    await last.open();
    await last.close({ epoch: 1, lastTimestamp: 1 });
  });

  after(() => rm(home, { recursive: true }));

  async function damaged(
    pattern: RegExp,
    damage: (path: string) => Promise<void>,
  ): Promise<string> {
    copies += 1;
    const directory = join(home, `copy${copies}`);
    await cp(join(home, 'data'), directory, { recursive: true });
    const level = join(directory, 'level');
    const names = (await readdir(level)).filter((name) => pattern.test(name));
    expect(names).not.to.have.length(0);
    for (const name of names) await damage(join(level, name));
    return directory;
  }

  /**
   * For each directory that fails to open normally, returns the outcomes of the salvage and of the
   * following open.
   */
  async function salvaged(
    directories: readonly string[],
  ): Promise<readonly (readonly InspectionOutcome[])[]> {
    const { outcomes: plain } = await inspectInChild(directories);
    const damagedOnes = directories.filter((_, at) => plain[at]?.opened === false);
    const twice = damagedOnes.flatMap((directory) => [directory, directory]);
    const { signal, outcomes } = await inspectInChild(twice, true);
    expect(signal).to.equal(null);
    expect(outcomes.every(({ opened }) => opened)).to.equal(true);
    return damagedOnes.map((_, at) => outcomes.slice(2 * at, 2 * at + 2));
  }

  it('salvages all latest values when MANIFEST or CURRENT is lost, and is intact on the next open', async () => {
    const directories: string[] = [];
    for (const pattern of [/^MANIFEST/, /^CURRENT$/]) {
      for (const damage of [rm, (path: string) => truncate(path, 0)]) {
        directories.push(await damaged(pattern, damage));
      }
    }
    const found = await salvaged(directories);
    expect(found).to.have.length(4);
    for (const [first, next] of found) {
      expect(first).to.include({ missing: 0, wrong: 0, sound: false });
      expect(next).to.include({ missing: 0, wrong: 0, sound: true });
    }
  });

  /** Counts stale values as lost too: losing the newest value can expose an older one. */
  const lostOf = ({ missing, wrong }: InspectionOutcome): number => missing + wrong;

  it('salvages the entries that precede a long run of zeros in a table', () => {
    const key = Buffer.from('key\x01\x05\0\0\0\0\0\0', 'latin1');
    const entries = [{ key, value: Buffer.from('value') }];
    const table = Buffer.concat([
      encodeLevelTable(entries).subarray(0, -20),
      Buffer.alloc(2 ** 20),
    ]);
    expect(readableEntries(table)).to.deep.equal(entries);
  });

  it('loses only a few records from a table with flipped bits and reports the damage', async () => {
    const random = new SeededRandom(1);
    const flip = async (path: string): Promise<void> => {
      const bytes = await readFile(path);
      const at = random.below(bytes.length);
      // A single bit would be corrected without a salvage.
      bytes[at] = (bytes[at] ?? 0) ^ (3 << random.below(7));
      await writeFile(path, bytes);
    };
    const directories: string[] = [];
    for (let count = 0; count < 8; count += 1) directories.push(await damaged(/\.ldb$/, flip));
    const found = await salvaged(directories);
    expect(found).not.to.have.length(0);
    for (const [first = failedOpenOutcome] of found) {
      expect(first.sound).to.equal(false);
      expect(lostOf(first)).to.be.below(recordsCount / 10);
    }
  });

  it('salvages the remaining records of a truncated table', async () => {
    const halve = async (path: string) => truncate(path, (await readFile(path)).length >> 1);
    const [[first = failedOpenOutcome] = []] = await salvaged([await damaged(/\.ldb$/, halve)]);
    expect(first.sound).to.equal(false);
    expect(lostOf(first)).to.be.within(1, recordsCount - 1);
  });
});
