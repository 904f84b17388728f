import { expect } from 'chai';
import { fromMapKey, mapKey } from '../../../lib/base/bytes.ts';
import { StoreError } from '../../../lib/base/errors.ts';
import { elementKey, elementRange } from '../../../lib/storage/engine/element-keys.ts';
import { InlineEngine } from '../../../lib/storage/engine/inline/inline-engine.ts';
import { inlineKey } from '../../../lib/storage/engine/inline/inline-row.ts';
import { dataKey, familyRange, nodeMetadataKey } from '../../../lib/storage/engine/keys.ts';
import { encodeMetadataRow } from '../../../lib/storage/engine/node-metadata.ts';
import type { KeyRange, RowChange, Storage } from '../../../lib/storage/engine/storage.ts';
import { captureErrorCode } from '../../contract/storage-contract.ts';
import { SeededRandom } from '../../sim/seeded-random.ts';
import { SimStorage } from '../../sim/sim-storage.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const range = (length: number): number[] => Array.from({ length }, (_, at) => at);
const metaOf = (n: number): Buffer =>
  dataKey({ slot: n >> 1, hash32: 7, db: 0 }, Buffer.from(`k${n}`));
const fieldOf = (n: number, field: number): Buffer =>
  elementKey(metaOf(n), 'hash', 'f'.repeat(field));
const put = (key: Buffer, text = 'value'): RowChange => ({ key, row: Buffer.from(text) });
const remove = (key: Buffer): RowChange => ({ key, row: undefined });
const records = familyRange('data');
const allKeys = { ...records, skipsElements: true };

class Harness {
  readonly time: VirtualTime;
  readonly disk: SimStorage;
  engine!: InlineEngine;

  constructor(seed = 1) {
    this.time = new VirtualTime(seed);
    this.disk = new SimStorage(this.time.timers(), this.time.random);
  }

  async open(): Promise<this> {
    const limits = { maxInlineBytes: 60, maxNewInlineBytes: 120, stepBytes: 50 };
    this.engine = new InlineEngine(
      this.disk,
      this.time.system(() => true),
      limits,
    );
    await this.time.run(this.engine.open());
    return this;
  }

  /** Opens a store that an earlier process has created, so that its collections need a conversion. */
  async openExisting(): Promise<this> {
    await this.open();
    await this.time.run(this.engine.close());
    return this.open();
  }

  write(changes: readonly RowChange[]): Promise<void> {
    return this.time.run(this.engine.batch(changes, true));
  }

  async convertAll(): Promise<void> {
    while (await this.time.run(this.engine.convertRows()));
  }

  get(key: Buffer): Promise<string | undefined> {
    return this.time.run((async () => (await this.engine.get(key))?.toString())());
  }

  async read(keys: KeyRange, view: Pick<Storage, 'cursor'> = this.engine): Promise<string[][]> {
    const cursor = view.cursor(keys);
    const found: string[][] = [];
    for (let page = await this.time.run(cursor.next(3)); page.length > 0;) {
      expect(page.length).to.be.at.most(3);
      found.push(...page.map(({ key, value }) => [mapKey(key), value.toString()]));
      page = await this.time.run(cursor.next(3));
    }
    await cursor.close();
    return found;
  }

  /** Returns a function that gives the number of point reads from now on. */
  countReads(): () => number {
    const get = this.disk.get.bind(this.disk);
    let reads = 0;
    this.disk.get = (key) => {
      reads += 1;
      return get(key);
    };
    return () => reads;
  }

  get storedRecords(): number {
    return [...this.disk.rows.keys()].filter((name) => name.startsWith('d')).length;
  }
}

function applied(model: ReadonlyMap<string, string>, changes: readonly RowChange[]) {
  const next = new Map(model);
  for (const { key, row } of changes) {
    if (row === undefined) next.delete(mapKey(key));
    else next.set(mapKey(key), row.toString());
  }
  return next;
}

function rowsOf(model: ReadonlyMap<string, string>, { from, to, keysOnly }: KeyRange): string[][] {
  return [...model]
    .filter(([name]) => name >= mapKey(from) && name < mapKey(to))
    .sort(([a], [b]) => (a < b ? -1 : 1))
    .map(([name, value]) => [name, keysOnly ? '' : value]);
}

async function withSmallHash(seed = 1): Promise<Harness> {
  const harness = await new Harness(seed).openExisting();
  await harness.write([put(metaOf(0)), ...range(3).map((field) => put(fieldOf(0, field)))]);
  await harness.convertAll();
  return harness;
}

describe('InlineEngine', () => {
  it('behaves like a sorted map through spills, conversions and crashes', async () => {
    for (let seed = 1; seed <= 50; seed += 1) {
      const harness = new Harness(seed);
      await (seed <= 40 ? harness.openExisting() : harness.open());
      const random = new SeededRandom(seed);
      const anyKey = (): Buffer => {
        const n = random.below(6);
        return random.chance(0.2) ? metaOf(n) : fieldOf(n, random.below(2 + 2 * n));
      };
      let model = new Map<string, string>();
      for (let step = 0; step < 60; step += 1) {
        const deleteShare = step % 20 < 12 ? 0.2 : 0.9;
        const changes = range(1 + random.below(8)).map(() =>
          random.chance(deleteShare)
            ? { key: anyKey(), row: undefined }
            : put(anyKey(), `v${step}`),
        );
        const before = model;
        const snapshot = harness.engine.snapshot();
        const scan = harness.engine.cursor(allKeys);
        const work = [harness.engine.batch(changes, true)];
        if (step > seed % 20 && random.chance(0.3))
          work.push(harness.engine.convertRows() as never);
        model = applied(before, changes);
        if (random.chance(0.1)) {
          await harness.time.advance(8 * random.unit());
          harness.disk.crash('process');
          const found = await (await harness.open()).read(records);
          if (JSON.stringify(found) === JSON.stringify(rowsOf(before, records))) model = before;
        } else {
          // The keys that the batch does not change must stay readable while it is written.
          const other = anyKey();
          await harness.time.advance(4 * random.unit());
          if (!changes.some(({ key }) => key.equals(other)))
            expect(await harness.get(other), `seed ${seed}`).to.equal(model.get(mapKey(other)));
          if (random.chance(0.5)) await harness.read(allKeys);
          await harness.time.run(Promise.all(work));
          await harness.time.run(scan.next(100).then(() => scan.close()));
          for (const { key } of changes)
            expect(await harness.get(key), `seed ${seed}`).to.equal(model.get(mapKey(key)));
          expect(await harness.read(records, snapshot)).to.deep.equal(rowsOf(before, records));
          expect((await harness.time.run(snapshot.get(other)))?.toString()).to.equal(
            before.get(mapKey(other)),
          );
        }
        if (random.chance(0.5)) await harness.read(allKeys);
        const [from, to] = [anyKey(), anyKey()].sort(Buffer.compare) as [Buffer, Buffer];
        const some = { from, to, keysOnly: random.chance(0.3) };
        for (const keys of [records, some, elementRange(metaOf(random.below(6)))])
          expect(await harness.read(keys), `seed ${seed}`).to.deep.equal(rowsOf(model, keys));
      }
      await harness.convertAll();
      const names = [...model.keys(), ...range(6).map((n) => mapKey(metaOf(n)))];
      if (seed % 2) names.sort();
      for (const name of names) await harness.write([{ key: fromMapKey(name), row: undefined }]);
      expect(harness.storedRecords, `seed ${seed}`).to.equal(0);
    }
  });

  it('keeps the elements that are written during or after a scan that precedes a removal', async () => {
    for (let seed = 1; seed <= 150; seed += 1) {
      const harness = await withSmallHash(seed);
      const random = new SeededRandom(seed);
      const elements = elementRange(metaOf(0));
      let model = new Map((await harness.read(records)) as [string, string][]);
      const write = (changes: readonly RowChange[]): Promise<void> => {
        model = applied(model, changes);
        return harness.engine.batch(changes, true);
      };
      const maybeAdd = async (): Promise<void> => {
        if (random.chance(0.6)) return;
        await write(range(1 + random.below(6)).map(() => put(fieldOf(0, random.below(9)))));
      };
      for (let step = 0; step < 12; step += 1) {
        const concurrent = maybeAdd();
        await harness.time.advance(4 * random.unit());
        const found = await harness.read({ ...elements, precedesRemoval: true });
        await harness.time.run(concurrent);
        await harness.time.run(maybeAdd());
        const names = found.map(([name = '']) => name).slice(random.chance(0.2) ? 1 : 0);
        await harness.time.run(write(names.map((name) => remove(fromMapKey(name)))));
        await harness.time.run(maybeAdd());
        if (random.chance(0.5)) await harness.time.run(write([remove(metaOf(0))]));
        expect(await harness.read(records), `seed ${seed}`).to.deep.equal(rowsOf(model, records));
        expect(await harness.read(elements), `seed ${seed}`).to.deep.equal(rowsOf(model, elements));
      }
    }
  });

  for (const fields of [3, 10])
    for (const origin of ['written', 'scanned'])
      it(`removes ${fields} elements that it has ${origin}, and their key, without a read`, async () => {
        const harness = await withSmallHash();
        const keys = range(fields).map((field) => fieldOf(0, field));
        await harness.write(keys.map((key) => put(key)));
        if (origin === 'scanned') {
          await harness.time.run(harness.engine.close());
          await harness.open();
          await harness.read({ ...elementRange(metaOf(0)), precedesRemoval: true });
        }
        const reads = harness.countReads();
        await harness.write(keys.map(remove));
        await harness.write([remove(metaOf(0))]);
        expect([reads(), harness.storedRecords]).to.deep.equal([0, 0]);
      });

  it('leaves inline elements out of a scan of keys, and then serves them without a read', async () => {
    const harness = await withSmallHash();
    expect(await harness.read(allKeys)).to.deep.equal([[mapKey(metaOf(0)), 'value']]);
    const reads = harness.countReads();
    expect(await harness.get(metaOf(0))).to.equal('value');
    expect(await harness.read(elementRange(metaOf(0)))).to.have.length(3);
    expect(reads()).to.equal(0);
  });

  it('serves the right rows after a scan that passes more than it can keep', async () => {
    const harness = await new Harness().open();
    const textOf = (n: number): string => `${n}`.padEnd(n % 7 === 0 ? 15_000 : 3000, '.');
    await harness.write(range(900).map((n) => put(metaOf(n), textOf(n))));
    await harness.read({ ...allKeys, to: metaOf(2) });
    const early = await harness.engine.get(metaOf(1));
    await harness.read(allKeys);
    const reads = harness.countReads();
    for (const n of range(900)) expect(await harness.get(metaOf(n))).to.equal(textOf(n));
    expect(reads()).to.be.within(200, 850);
    expect(early?.toString()).to.equal(textOf(1));
  });

  it('stores the elements of a small collection in one row, and reads them without an iterator', async () => {
    const harness = await withSmallHash();
    await harness.write([put(metaOf(1)), ...range(3).map((field) => put(fieldOf(1, field)))]);
    expect(harness.storedRecords).to.equal(4);
    harness.disk.unreadable = () => true;
    // As in LevelDB, an urgent read is synchronous.
    harness.disk.get = (key) => harness.disk.rows.get(mapKey(key));
    for (const n of [0, 1]) expect(await harness.read(elementRange(metaOf(n)))).to.have.length(3);
  });

  it('stores a larger collection inline until it is first updated', async () => {
    const harness = await withSmallHash();
    const fields = (n: number, count: number) => range(count).map((at) => put(fieldOf(n, at)));
    const rowsAddedBy = async (changes: readonly RowChange[]): Promise<number> => {
      const before = harness.storedRecords;
      await harness.write(changes);
      return harness.storedRecords - before;
    };
    // Eight of these fields take 92 bytes, and twelve take 162.
    expect(await rowsAddedBy(fields(1, 8))).to.equal(1);
    expect(await rowsAddedBy(fields(2, 12))).to.equal(13);
    expect(await rowsAddedBy([put(metaOf(1), 'new expiry')])).to.equal(1);
    expect(await rowsAddedBy([put(fieldOf(1, 3), 'other')])).to.equal(8);
    const values = (await harness.read(elementRange(metaOf(1)))).map(([, value]) => value);
    expect(values).to.deep.equal(range(8).map((at) => (at === 3 ? 'other' : 'value')));
  });

  it('converts a collection whose metadata record alone fills a step', async () => {
    const harness = await new Harness().openExisting();
    await harness.write([put(metaOf(0), 'x'.repeat(100)), put(fieldOf(0, 1)), put(fieldOf(0, 2))]);
    const step = (): Promise<boolean> => harness.time.run(harness.engine.convertRows());
    expect([await step(), await step()]).to.deep.equal([true, false]);
    expect(harness.storedRecords).to.equal(2);
  });

  it('stores the first collection of a new store inline, and never converts it', async () => {
    const harness = await new Harness().open();
    await harness.write([put(metaOf(1))]);
    await harness.write([put(metaOf(0)), ...range(3).map((field) => put(fieldOf(0, field)))]);
    expect(harness.storedRecords).to.equal(3);
    harness.disk.crash('power');
    await harness.open();
    expect(await harness.get(fieldOf(0, 2))).to.equal('value');
    expect(await harness.time.run(harness.engine.convertRows())).to.equal(false);
  });

  it("finds a new store's inline elements after its first batch of elements has failed", async () => {
    const harness = await new Harness().open();
    const { disk } = harness;
    const batch = disk.batch.bind(disk);
    disk.batch = () => Promise.reject(new StoreError('full'));
    const write = () => harness.write([put(metaOf(0)), put(fieldOf(0, 1)), put(fieldOf(0, 2))]);
    expect(await captureErrorCode(write)).to.equal('full');
    disk.batch = batch;
    await write();
    disk.crash('power');
    await harness.open();
    expect(await harness.get(fieldOf(0, 2))).to.equal('value');
  });

  it('writes nothing that earlier releases cannot read while there are only strings', async () => {
    const harness = await new Harness().open();
    await harness.write([put(metaOf(0))]);
    await harness.read(records);
    await harness.convertAll();
    expect(harness.disk.rows.size).to.equal(1);
  });

  it('reports an element in an unparsable row as corrupt, not as missing', async () => {
    const harness = await withSmallHash();
    const key = inlineKey(metaOf(0));
    harness.disk.revert(key, harness.disk.rows.get(mapKey(key))?.subarray(0, -1));
    expect(await harness.get(fieldOf(0, 0))).to.equal('value');
    expect(await captureErrorCode(() => harness.get(fieldOf(0, 2)))).to.equal('corrupt');
    const values = (await harness.read(elementRange(metaOf(0)))).map(([, value]) => value);
    expect(values.filter((value) => value !== 'value')).to.have.length(1);
  });

  it('finds the same elements with point reads as with a cursor, whichever bit is flipped', async () => {
    const harness = await withSmallHash();
    const key = inlineKey(metaOf(0));
    const intact = harness.disk.rows.get(mapKey(key)) as Buffer;
    for (const bit of range(8 * intact.length)) {
      const row = Buffer.from(intact);
      row[bit >> 3] = (row[bit >> 3] as number) ^ (1 << (bit % 8));
      harness.disk.revert(key, row);
      for (const [name, value] of await harness.read(records))
        expect(await harness.get(fromMapKey(name as string)), `bit ${bit}`).to.equal(value);
    }
  });

  it('restores a lost spill marker once a scan has passed the elements', async () => {
    const harness = await withSmallHash();
    await harness.write(range(10).map((field) => put(fieldOf(1, field))));
    harness.disk.revert(inlineKey(metaOf(1)), undefined);
    expect(await harness.read(records)).to.have.length(14);
    await harness.write([put(fieldOf(1, 10))]);
    await harness.convertAll();
    await harness.write([put(fieldOf(1, 11))]);
    expect(await harness.read(elementRange(metaOf(1)))).to.have.length(12);
  });

  it('refuses a later version of the format', async () => {
    const harness = await withSmallHash();
    const { crc32 } = harness.time.system(() => true).hashes;
    const { key, row } = encodeMetadataRow(nodeMetadataKey('inline-rows'), Buffer.of(2), crc32);
    harness.disk.revert(key, row);
    harness.disk.crash('process');
    expect(await captureErrorCode(() => harness.open())).to.equal('format');
  });
});
