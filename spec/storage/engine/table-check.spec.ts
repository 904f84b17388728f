/**
 * Flips single bytes in a LevelDB table. No flip may abort the process, produce a wrong value, or
 * hide a record while the store claims to be intact.
 */
import { cp, mkdtemp, readdir, readFile, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { LevelCorruptionError } from '../../../lib/storage/engine/level/level-coding.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { type LiveTable, Manifest } from '../../../lib/storage/engine/level/manifest.ts';
import { checkTable } from '../../../lib/storage/engine/level/table-check.ts';
import { Store } from '../../../lib/storage/engine/store.ts';
import { storeOptions, TestStoreWriter } from '../../contract/store-contract.ts';
import { SeededRandom } from '../../sim/seeded-random.ts';
import { silentLog } from '../../support/logs.ts';
import { inspectInChild } from './inspect-child.ts';
import { recordsCount, valueAt } from './inspect-store.ts';

const system = createRealSystem(silentLog);
const flipsCount = 40;

function liveTables(bytes: Buffer): readonly LiveTable[] {
  const manifest = new Manifest();
  manifest.feed(bytes);
  return manifest.tables;
}

describe('LevelDB table validation', () => {
  let home: string;
  let name: string;
  let file: Buffer;
  let table: LiveTable;
  let manifest: Buffer;

  before(async () => {
    home = await mkdtemp(join(tmpdir(), 'redynamo-'));
    for (const half of [0, 1]) {
      const storage = new LevelStorage(join(home, 'data'), system);
      const store = new Store(storage, system, storeOptions);
      await store.open();
      const writer = new TestStoreWriter(store, system);
      for (let index = half; index < recordsCount; index += 2) {
        writer.write(`k${index}`, valueAt(index));
      }
      await store.sync();
      await store.verified;
      await store.close({ epoch: 1, lastTimestamp: 1 });
    }
    const level = join(home, 'data', 'level');
    const names = await readdir(level);
    manifest = await readFile(join(level, names.find((one) => one.startsWith('MANIFEST')) ?? ''));
    const [live] = liveTables(manifest);
    if (live === undefined) throw new Error(`no live table among ${names}`);
    table = live;
    name = `${String(table.number).padStart(6, '0')}.ldb`;
    file = await readFile(join(level, name));
  });

  after(() => rm(home, { recursive: true }));

  function flipped(at: number, bits: number): Buffer {
    const copy = Buffer.from(file);
    copy[at] = (copy[at] ?? 0) ^ bits;
    return copy;
  }

  const check = (bytes: Buffer) => () => checkTable(bytes, table);

  it('accepts a complete table and rejects one truncated at any offset', () => {
    expect(check(file)).not.to.throw();
    for (let length = 0; length < file.length; length += 997) {
      expect(check(file.subarray(0, length))).to.throw(LevelCorruptionError);
    }
  });

  it('accepts a table with a corrupt value but rejects one with a corrupt length', () => {
    const start = file.indexOf('value 1');
    expect(check(flipped(start, 1))).not.to.throw();
    expect(check(flipped(2, 0x7f))).to.throw(LevelCorruptionError);
  });

  it('rejects a table with a key whose type is neither value nor deletion', () => {
    // The first entry: three lengths of a byte each, then its key, which ends with a tag of 8 bytes.
    const kindAt = 3 + (file[1] as number) - 8;
    expect(check(flipped(kindAt, 0x54))).to.throw(LevelCorruptionError, 'invalid type');
  });

  it('rejects a table with a flipped bit in its filter, index or magic number', () => {
    const end = file.length - 48;
    const filter = file.indexOf('filter.leveldb');
    for (let at = filter - 1000; at < end; at += 37) {
      expect(check(flipped(at, 1)), `at ${at}`).to.throw(LevelCorruptionError);
    }
    expect(check(flipped(file.length - 1, 1))).to.throw(LevelCorruptionError);
  });

  it('throws only LevelCorruptionError, whichever table byte is flipped', () => {
    for (let at = 0; at < file.length; at += 61) {
      try {
        checkTable(flipped(at, 255), table);
      } catch (error) {
        expect(error, `at ${at}`).to.be.instanceOf(LevelCorruptionError);
      }
    }
  });

  it('ignores an unfinished table that is not listed in the manifest', async () => {
    const directory = await damaged('unfinished', file);
    await writeFile(join(directory, 'level', '000900.ldb'), file.subarray(0, 1000));
    expect(await inspectInChild([directory])).to.deep.equal({ signal: null, outcomes: [sound] });
  });

  it('accepts a manifest with a torn or zero-filled tail but rejects a corrupt one', () => {
    expect(liveTables(manifest)).to.deep.equal([table]);
    expect(liveTables(Buffer.concat([manifest, Buffer.alloc(100_000)]))).to.have.length(1);
    expect(liveTables(Buffer.concat([manifest, manifest.subarray(0, 9)]))).to.have.length(1);
    for (const at of [0, 6, 8]) {
      const copy = Buffer.from(manifest);
      copy[at] = (copy[at] ?? 0) ^ 1;
      expect(() => liveTables(copy), `at ${at}`).to.throw(LevelCorruptionError);
    }
  });

  it('names the corrupt table and the remedy when the store fails to open', async () => {
    const directory = await damaged('refused', flipped(file.length - 1, 3));
    const store = new Store(new LevelStorage(directory, system), system, storeOptions);
    const failure = await store.open().catch((error: unknown) => error);
    expect(failure).to.include({ code: 'cannot-open' });
    expect(String(failure)).to.match(new RegExp(`level/${name} is damaged .*restore`));
  });

  it('never aborts, returns a wrong value or silently loses a record after a random byte flip', async () => {
    const seed = system.random.u48() % 2 ** 31;
    const random = new SeededRandom(seed);
    const directories: string[] = [];
    const flips: string[] = [];
    for (let count = 0; count < flipsCount; count += 1) {
      const at = random.below(file.length);
      const bits = 1 + random.below(255);
      flips.push(`${at} ^ ${bits}`);
      directories.push(await damaged(`flip${count}`, flipped(at, bits)));
    }
    const { signal, outcomes } = await inspectInChild(directories);
    expect(signal, `seed ${seed}, at ${flips[outcomes.length]}`).to.equal(null);
    expect(outcomes).to.have.length(flipsCount);
    for (const [index, outcome] of outcomes.entries()) {
      const label = `seed ${seed}, at ${flips[index]}: ${JSON.stringify(outcome)}`;
      expect(outcome, label).to.include({ wrong: 0 });
      if (outcome['sound'] === true) expect(outcome, label).to.include({ missing: 0 });
    }
  });

  async function damaged(copy: string, bytes: Buffer): Promise<string> {
    const directory = join(home, copy);
    await cp(join(home, 'data'), directory, { recursive: true });
    await writeFile(join(directory, 'level', name), bytes);
    return directory;
  }
});

const sound = { opened: true, sound: true, problems: 0, missing: 0, wrong: 0 };
