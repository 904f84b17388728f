/** Tests for parsing and compacting LevelDB's MANIFEST. */
import { mkdtemp, readFile, rm, stat, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect } from 'chai';
import * as fc from 'fast-check';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { checkLevelFiles } from '../../../lib/storage/engine/level/engine-check.ts';
import { LevelWriter } from '../../../lib/storage/engine/level/level-coding.ts';
import {
  encodeLevelLog,
  LevelLogReader,
  logBlockBytes,
} from '../../../lib/storage/engine/level/level-log.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { Manifest, versionEditTags } from '../../../lib/storage/engine/level/manifest.ts';
import { captureError, put } from '../../contract/storage-contract.ts';
import { RecordingLog } from '../../support/logs.ts';

function read(log: Buffer, pieceBytes = log.length): Manifest {
  const manifest = new Manifest();
  for (let at = 0; at < log.length; at += pieceBytes) {
    manifest.feed(log.subarray(at, at + pieceBytes));
  }
  return manifest;
}

function internalKey(name: string): Buffer {
  return Buffer.from(name.padEnd(28, '.'));
}

function addTable(edit: LevelWriter, level: number, number: number): void {
  edit.varint(versionEditTags.newFile).varint(level).varint(number).varint(1_060_000);
  edit.string(internalKey(`a${number}`)).string(internalKey(`b${number}`));
}

function deleteTable(edit: LevelWriter, level: number, number: number): void {
  edit.varint(versionEditTags.deletedFile).varint(level).varint(number);
}

describe('LevelDB log format', () => {
  it('round-trips log records whether read at once or block by block', async () => {
    const lengths = fc.oneof(
      fc.integer({ min: 0, max: 40 }),
      fc.integer({ min: logBlockBytes - 20, max: logBlockBytes + 20 }),
      fc.constant(3 * logBlockBytes),
    );
    await fc.assert(
      fc.property(fc.array(lengths, { maxLength: 12 }), (sizes) => {
        const records = sizes.map((size, index) => Buffer.alloc(size, index + 1));
        const log = encodeLevelLog(records);
        for (const pieceBytes of [logBlockBytes, 2 * logBlockBytes, log.length + 1]) {
          const reader = new LevelLogReader();
          const found: Buffer[] = [];
          for (let at = 0; at < log.length; at += pieceBytes) {
            found.push(...reader.records(log.subarray(at, at + pieceBytes)));
          }
          expect(found.map((record) => record.length)).to.deep.equal(sizes);
          expect(Buffer.concat(found).equals(Buffer.concat(records))).to.equal(true);
        }
      }),
      { numRuns: 50 },
    );
  });
});

describe('Manifest', () => {
  it('preserves the set of live tables when compacted into a single edit', async () => {
    const level = fc.integer({ min: 0, max: 6 });
    const number = fc.integer({ min: 1, max: 9 });
    const step = fc.oneof(
      fc.tuple(fc.constant('came' as const), level, number),
      fc.tuple(fc.constant('left' as const), level, number),
      fc.tuple(fc.constant('pointer' as const), level, number),
      fc.tuple(fc.constant('next' as const), level, number),
    );
    await fc.assert(
      fc.property(fc.array(step, { maxLength: 60 }), (steps) => {
        const live = new Set<number>();
        const records = steps.map(([action, of, which]) => {
          const edit = new LevelWriter();
          if (action === 'came') addTable(edit, of, which);
          else if (action === 'left') deleteTable(edit, of, which);
          else if (action === 'next') edit.varint(versionEditTags.nextFile).varint(which * 2 ** 40);
          else
            edit
              .varint(versionEditTags.compactPointer)
              .varint(of)
              .string(internalKey(`${which}`));
          if (action === 'came') live.add(which);
          if (action === 'left') live.delete(which);
          return edit.bytes;
        });
        const manifest = read(encodeLevelLog(records));
        const numbers = manifest.tables.map((table) => table.number);
        expect(numbers).to.have.members([...live]);
        const again = read(manifest.compacted);
        expect(again.tables).to.deep.equal(manifest.tables);
        expect(again.compacted.equals(manifest.compacted)).to.equal(true);
      }),
    );
  });
});

describe('startup check of a database too large to read in full', () => {
  it('refuses to open when a table is missing or has the wrong size', async () => {
    const edit = new LevelWriter();
    for (const tag of [
      versionEditTags.logNumber,
      versionEditTags.nextFile,
      versionEditTags.lastSequence,
    ])
      edit.varint(tag).varint(1);
    for (let table = 1; table <= 600; table += 1) addTable(edit, 1, table);
    const small = new Map([
      ['CURRENT', Buffer.from('MANIFEST-000001\n')],
      ['MANIFEST-000001', encodeLevelLog([edit.bytes])],
    ]);
    const checkWithSize = (bytes: number | undefined): Promise<unknown> => {
      const files = {
        names: async () => [],
        read: async (name: string) => small.get(name),
        size: async (name: string) => (name === '000600.ldb' ? bytes : 1_060_000),
      };
      return checkLevelFiles(files, { fullCheck: false, stoppedCleanly: false }).catch(String);
    };
    expect(await checkWithSize(1_060_000)).to.equal(undefined);
    expect(await checkWithSize(1_059_999)).to.match(
      /000600.ldb is damaged \(its length is wrong\)/,
    );
    expect(await checkWithSize(undefined)).to.match(/000600.ldb is damaged \(it is missing\)/);
  });
});

/** Inflates a MANIFEST with table additions and deletions, as months of compaction would. */
async function grow(path: string): Promise<void> {
  const records = [...new LevelLogReader().records(await readFile(path))];
  const rounds = 40_000;
  const tablesEach = 6;
  let next = 1000;
  for (let round = 0; round <= rounds; round += 1) {
    const edit = new LevelWriter();
    for (let table = 0; table < tablesEach; table += 1, next += 1) {
      if (round > 0) deleteTable(edit, 2, next - tablesEach);
      if (round < rounds) addTable(edit, 2, next);
    }
    records.push(edit.bytes);
  }
  records.push(new LevelWriter().varint(versionEditTags.nextFile).varint(next).bytes);
  await writeFile(path, encodeLevelLog(records));
}

describe('startup with an oversized MANIFEST', () => {
  let home: string;
  let log: RecordingLog;
  const storage = (): LevelStorage => new LevelStorage(home, createRealSystem(log));
  const manifest = async (): Promise<string> => {
    const current = await readFile(join(home, 'level', 'CURRENT'), 'latin1');
    return join(home, 'level', current.trimEnd());
  };

  beforeEach(async () => {
    home = await mkdtemp(join(tmpdir(), 'redynamo-'));
    log = new RecordingLog();
    for (const name of ['a', 'b']) {
      const earlier = storage();
      await earlier.open();
      await earlier.batch([put(name, `${name} is here`)], true);
      await earlier.close();
    }
  });

  afterEach(() => rm(home, { recursive: true }));

  it('logs a warning and shortens an oversized MANIFEST without losing data', async () => {
    await grow(await manifest());
    expect((await stat(await manifest())).size).to.be.above(16 * 1024 * 1024);
    const opened = storage();
    expect(await opened.open()).to.deep.equal({ created: false, dropped: [] });
    expect(log.warnings).to.have.length(1);
    expect(log.warnings[0]).to.include('the LevelDB MANIFEST is large');
    for (const name of ['a', 'b']) {
      expect(String(await opened.get(Buffer.from(name)))).to.equal(`${name} is here`);
    }
    await opened.close();
    expect((await stat(await manifest())).size).to.be.below(1000);
  });

  it('does not rewrite the MANIFEST while another process has the database open', async () => {
    const running = storage();
    await running.open();
    await grow(await manifest());
    const before = await stat(await manifest());
    expect(await captureError(storage().open())).to.include({ code: 'locked' });
    expect(await stat(await manifest())).to.deep.include({ ino: before.ino, size: before.size });
    await running.close();
  });
});
