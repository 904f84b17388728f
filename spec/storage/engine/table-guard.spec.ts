/**
 * Flips bits in the tables of a real LevelDB, open or closed. Every read must return what was written.
 * `FLIP_STEP=1 npx mocha --timeout 0 spec/storage/engine/table-guard.spec.ts` tries every bit.
 */

import { closeSync, openSync, readdirSync, readFileSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'chai';
import type { StoreError } from '../../../lib/base/errors.ts';
import { createRealSystem } from '../../../lib/base/runtime/system.ts';
import { LevelStorage } from '../../../lib/storage/engine/level/level-storage.ts';
import { TableIndex } from '../../../lib/storage/engine/level/table-reader.ts';
import type { Cursor, RowChange } from '../../../lib/storage/engine/storage.ts';
import { silentLog } from '../../support/logs.ts';
import { createTempDirectory } from '../../support/server-process.ts';

const real = createRealSystem(silentLog);
const range = (length: number): number[] => Array.from({ length }, (_, at) => at);
const keyAt = (at: number): Buffer => Buffer.from(`key-${1e5 + at}`);
const all = { from: Buffer.from('key'), to: Buffer.from('kez') };
const footerBytes = 48;
/** Odd, so that every position in a byte has its turn. */
const flipStep = Number(process.env['FLIP_STEP'] ?? 397);

class Database {
  readonly model = new Map<string, string>();
  readonly #directory = createTempDirectory();
  readonly #readMs: number;
  #nowMs = 0;
  storage: LevelStorage;

  /** A slow disk makes the reads asynchronous. */
  constructor(disk: 'fast' | 'slow' = 'fast') {
    this.#readMs = disk === 'slow' ? 0.5 : 0;
    this.storage = this.#create();
  }

  #create(): LevelStorage {
    const monotonicMs = (): number => {
      this.#nowMs += this.#readMs;
      return this.#nowMs;
    };
    return new LevelStorage(this.#directory, { ...real, clock: { ...real.clock, monotonicMs } });
  }

  async restart(whileClosed: () => void): Promise<void> {
    await this.storage.close();
    whileClosed();
    this.storage = this.#create();
    await this.storage.open();
  }

  /** Writes one table, and returns its path. */
  async addTable(changes: readonly RowChange[]): Promise<string> {
    for (const { key, row } of changes) {
      if (row === undefined) this.model.delete(`${key}`);
      else this.model.set(`${key}`, `${row}`);
    }
    await this.storage.batch(changes, false);
    await this.storage.flush();
    return this.newestTable;
  }

  get newestTable(): string {
    const level = join(this.#directory, 'level');
    const tables = readdirSync(level).filter((name) => name.endsWith('.ldb'));
    return join(level, tables.sort().at(-1) as string);
  }

  /** Overwrites part of a file, long after it was last read. */
  damage(path: string, offset: number, bytes: Buffer): void {
    this.#nowMs += 1000;
    const fd = openSync(path, 'r+');
    writeSync(fd, bytes, 0, bytes.length, offset);
    closeSync(fd);
  }

  flip(path: string, bit: number): void {
    const at = bit >>> 3;
    this.damage(path, at, Buffer.of((readFileSync(path)[at] as number) ^ (1 << (bit & 7))));
  }

  get rows(): string[] {
    return [...this.model].map(([key, value]) => `${key}=${value}`).sort();
  }
}

async function drain(cursor: Cursor, limit = Number.POSITIVE_INFINITY): Promise<string[]> {
  const rows: string[] = [];
  try {
    while (rows.length < limit) {
      const page = await cursor.next(Math.min(100, limit - rows.length));
      if (page.length === 0) break;
      rows.push(...page.map(({ key, value }) => `${key}=${value}`));
    }
    return rows;
  } finally {
    await cursor.close();
  }
}

const put = (at: number, text: string): RowChange => ({
  key: keyAt(at),
  row: Buffer.from(`${text} ${at} `.repeat(12)),
});
const remove = (at: number): RowChange => ({ key: keyAt(at), row: undefined });
const keys = range(150);

type Read = (storage: LevelStorage) => Promise<string[]>;
const reads: Readonly<Record<string, Read>> = {
  'point reads': async (storage) => {
    const rows: string[] = [];
    for (const key of keys.map(keyAt)) {
      const value = await storage.get(key);
      if (value !== undefined) rows.push(`${key}=${value}`);
    }
    return rows;
  },
  'a cursor': (storage) => drain(storage.cursor(all)),
  'a reverse cursor': async (storage) =>
    (await drain(storage.cursor({ ...all, reverse: true }))).reverse(),
  'cursors over short ranges of a snapshot': async (storage) => {
    const snapshot = storage.snapshot();
    const rows: string[] = [];
    for (let at = 0; at < keys.length; at += 15)
      rows.push(...(await drain(snapshot.cursor({ from: keyAt(at), to: keyAt(at + 15) }))));
    await snapshot.close();
    return rows;
  },
};

describe('a damaged LevelDB table', () => {
  let database: Database;

  afterEach(() => database.storage.close());

  async function open(disk?: 'fast' | 'slow'): Promise<void> {
    database = new Database(disk);
    await database.storage.open();
  }

  /** Returns a table that replaces and deletes rows of an older one, so that a miss uncovers them. */
  async function createTables(disk?: 'slow'): Promise<string> {
    await open(disk);
    await database.addTable(keys.filter((at) => at % 3 > 0).map((at) => put(at, 'old')));
    return database.addTable(keys.map((at) => (at % 4 === 0 ? remove(at) : put(at, 'new'))));
  }

  /** Samples the data blocks, and more densely the filter, index and footer. */
  function bitsOf(table: string, step: number): number[] {
    const bits = 8 * readFileSync(table).length;
    const tailBit = bits - 8 * (footerBytes + 400);
    const tailStep = 1 + 2 * Math.floor(step / 25);
    return range(bits).filter((bit) => bit % (bit < tailBit ? step : tailStep) === 0);
  }

  for (const [name, read] of Object.entries(reads)) {
    for (const disk of [undefined, 'slow'] as const) {
      it(`gives ${name} the right rows after any bit flip${disk ? ' on a slow disk' : ''}`, async () => {
        const table = await createTables(disk);
        const intact = readFileSync(table);
        for (const [count, bit] of bitsOf(table, disk ? 10 * flipStep + 1 : flipStep).entries()) {
          // LevelDB would compact a table after thousands of cursors, and copy the flipped bit.
          if (count % 500 === 499) await database.restart(() => {});
          database.flip(table, bit);
          expect(await read(database.storage), `bit ${bit}`).to.deep.equal(database.rows);
          // The footer's padding needs no correction, nor does the bit that extends a number into it.
          const isPadding = bit >= 8 * (intact.length - 42) - 1 && bit < 8 * (intact.length - 8);
          if (isPadding) database.damage(table, 0, intact);
          expect(readFileSync(table).equals(intact), `bit ${bit}`).to.equal(true);
        }
      });
    }
  }

  it('is corrected when the database opens', async () => {
    const table = await createTables();
    const intact = readFileSync(table);
    for (const bit of [
      3,
      8 * 5,
      8 * 11,
      ...[400, 150, 70, 47, 1].map((back) => 8 * (intact.length - back)),
    ]) {
      await database.restart(() => database.flip(table, bit));
      expect(readFileSync(table).equals(intact), `bit ${bit}`).to.equal(true);
    }
  });

  it('is corrected if a compaction wrote it', async () => {
    await createTables();
    await database.storage.compact(all);
    const table = database.newestTable;
    database.flip(table, 8 * readFileSync(table).indexOf('key-'));
    expect(await drain(database.storage.cursor(all))).to.deep.equal(database.rows);
  });

  for (const reverse of [false, true]) {
    it(`uncovers no row far into a run of deleted ones, with reverse ${reverse}`, async () => {
      await open();
      const many = range(30_000);
      await database.addTable(many.map((at) => ({ key: keyAt(at), row: Buffer.from('old') })));
      const table = await database.addTable(many.slice(20, -20).map(remove));
      // A restart point has the whole key. The byte after it turns a deletion into a value.
      const stored = readFileSync(table);
      const middle = many.slice(15_000).find((at) => stored.includes(keyAt(at))) as number;
      database.flip(table, 8 * (stored.indexOf(keyAt(middle)) + keyAt(middle).length));
      const expected = reverse ? database.rows.reverse() : database.rows;
      const cursor = database.storage.cursor({ ...all, reverse });
      expect(await drain(cursor, 30)).to.deep.equal(expected.slice(0, 30));
    });
  }

  for (const disk of ['fast', 'slow'] as const) {
    it(`reads a large index once for many keys on a ${disk} disk`, async () => {
      await open(disk);
      const keys = range(500).map((at) => Buffer.concat([Buffer.alloc(20_000, 'k'), keyAt(at)]));
      await database.addTable(keys.map((key) => ({ key, row: Buffer.from('v') })));
      const { seek } = TableIndex.prototype;
      const indexes = new Set<TableIndex>();
      TableIndex.prototype.seek = function (key) {
        indexes.add(this);
        return seek.call(this, key);
      };
      try {
        const rows = await Promise.all(keys.slice(0, 30).map((key) => database.storage.get(key)));
        expect(rows.join('')).to.equal('v'.repeat(30));
      } finally {
        TableIndex.prototype.seek = seek;
      }
      expect([...indexes].map(({ bytes }) => bytes > 8 * 2 ** 20)).to.deep.equal([true]);
    });
  }

  const outcomeOf = (key: Buffer): Promise<unknown> =>
    (async () => `${await database.storage.get(key)}`)().catch(({ code }: StoreError) => code);

  it('fails the reads of a block that LevelDB cannot parse, but no others', async () => {
    const table = await createTables();
    database.damage(table, 0, Buffer.of(0, 2, 0, 0));
    expect(await outcomeOf(keyAt(1))).to.equal('corrupt');
    const scanned = await drain(database.storage.cursor(all)).catch((error: unknown) => error);
    expect(scanned).to.include({ code: 'corrupt' });
    expect(await outcomeOf(keyAt(149))).to.equal(database.model.get(`${keyAt(149)}`));
  });

  it('fails all reads while its filter has several flipped bits', async () => {
    const table = await createTables();
    database.damage(table, readFileSync(table).indexOf('filter.leveldb') - 100, Buffer.alloc(8));
    expect(await outcomeOf(keyAt(149))).to.equal('corrupt');
  });

  it('reports wider damage to a block once, and fails the read that finds it', async () => {
    const table = await createTables();
    const problems: string[] = [];
    database.storage.onDamage((problem) => problems.push(problem));
    database.damage(table, readFileSync(table).indexOf('new 1 '), Buffer.from('other'));
    expect(await outcomeOf(keyAt(2))).to.equal('io');
    expect(await outcomeOf(keyAt(2))).to.equal(database.model.get(`${keyAt(2)}`));
    expect(problems).to.have.length(1);
  });
});

describe('a large LevelDB row', () => {
  for (const disk of ['fast', 'slow'] as const)
    it(`is announced before it is written or read, unlike small ones, on a ${disk} disk`, async () => {
      const database = new Database(disk);
      const { storage } = database;
      const row = Buffer.alloc(3e6, 'x');
      const announced: number[] = [];
      const takeMegabytes = (): number[] =>
        announced.splice(0).map((bytes) => Math.round(bytes / 1e6));
      await storage.open();
      try {
        storage.onLargeRow((bytes) => announced.push(bytes));
        await database.addTable([...keys.map((at) => put(at, 'small')), { key: keyAt(150), row }]);
        expect(takeMegabytes()).to.deep.equal([3]);
        expect(`${await storage.get(keyAt(0))}`).to.equal(database.model.get(`${keyAt(0)}`));
        expect(takeMegabytes()).to.deep.equal([]);
        expect((await storage.get(keyAt(150)))?.equals(row)).to.equal(true);
        expect(takeMegabytes()).to.deep.equal([3]);
      } finally {
        await storage.close();
      }
    });
});
