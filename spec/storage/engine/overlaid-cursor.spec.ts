/** Tests cursors over a mix of buffered rows and rows already flushed to the engine. */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { mapKey } from '../../../lib/base/bytes.ts';
import {
  cleanupIndexKey,
  cleanupIndexRange,
  dataKey,
  slotRange,
} from '../../../lib/storage/engine/keys.ts';
import { BufferedStorage } from '../../../lib/storage/engine/log/buffered-storage.ts';
import type { Cursor, KeyRange, RowChange } from '../../../lib/storage/engine/storage.ts';
import { SimStorage } from '../../sim/sim-storage.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const slotsCount = 200;

interface Kind {
  keyOf(slot: number, hash32: number, name: string): Buffer;
  /** Returns the key range of slots [`from`, `to`), or to the end if `to` is undefined. */
  rangeOf(from: number, to: number | undefined): KeyRange;
}

const records: Kind = {
  keyOf: (slot, hash32, name) => dataKey({ slot, hash32, db: 0 }, Buffer.from(name)),
  rangeOf: (from, to = 16384) => slotRange(from, to),
};

/** Generates cleanup index keys, mapping consecutive slot numbers to times `stepMs` apart. */
function cleanupEntries(stepMs: number): Kind {
  const startMs = 1_700_000_000_000;
  return {
    keyOf: (slot, hash32, name) =>
      cleanupIndexKey('expires', startMs + slot * stepMs, records.keyOf(hash32, hash32, name)),
    rangeOf: (from, to) => ({
      ...cleanupIndexRange(
        'expires',
        startMs + (to ?? slotsCount) * stepMs - 1,
        startMs + from * stepMs,
      ),
      keysOnly: false,
    }),
  };
}

class Model {
  readonly time: VirtualTime;
  readonly storage: BufferedStorage;
  readonly rows = new Map<string, string>();
  readonly #random;
  readonly #kind: Kind;
  #count = 0;

  constructor(seed: number, bufferBytes: number, kind = records) {
    this.#kind = kind;
    this.time = new VirtualTime(seed);
    this.#random = this.time.stream('model');
    const disk = new SimStorage(this.time.timers(), this.time.random);
    const system = this.time.system(() => true);
    this.storage = new BufferedStorage(disk, system, { bufferBytes });
  }

  below(count: number): number {
    return this.#random.below(count);
  }

  /** Writes or deletes `changesCount` random records and returns their keys. */
  async write(changesCount: number, slot = this.below(slotsCount)): Promise<Set<string>> {
    const changes: RowChange[] = [];
    for (let at = 0; at < changesCount; at += 1) {
      const name = `k${this.below(3)}`;
      const key = this.#kind.keyOf((slot + at) % slotsCount, this.below(8), name);
      this.#count += 1;
      const row = this.below(4) === 0 ? undefined : `${this.#count}`;
      changes.push({ key, row: row === undefined ? row : Buffer.from(row) });
      if (row === undefined) this.rows.delete(mapKey(key));
      else this.rows.set(mapKey(key), row);
    }
    await this.time.run(this.storage.batch(changes, false));
    return new Set(changes.map(({ key }) => mapKey(key)));
  }

  /** Returns the rows that a cursor over the range should produce. */
  expectedRows(
    { from, to }: KeyRange,
    without: ReadonlySet<string> = new Set(),
  ): readonly string[] {
    const [first, end] = [mapKey(from), mapKey(to)];
    return [...this.rows]
      .filter(([key]) => key >= first && key < end && !without.has(key))
      .sort(([a], [b]) => (a < b ? -1 : 1))
      .map(([key, row]) => `${key}=${row}`);
  }

  async read(cursor: Cursor, without: ReadonlySet<string> = new Set()): Promise<string[]> {
    const found: string[] = [];
    for (;;) {
      const count = 1 + this.below(300);
      const page = await this.time.run(cursor.next(count));
      if (page.length === 0) break;
      expect(page.length).to.be.at.most(count);
      for (const { key, value } of page) {
        if (!without.has(mapKey(key))) found.push(`${mapKey(key)}=${value}`);
      }
    }
    await this.time.run(cursor.close());
    return found;
  }
}

describe('MergingCursor', () => {
  const kinds = fc.constantFrom(
    records,
    cleanupEntries(7),
    cleanupEntries(900),
    cleanupEntries(100_000),
  );

  it('returns the latest version of each buffered or flushed row in key order', async () => {
    await fc.assert(
      fc.property(fc.nat(2 ** 31), fc.constantFrom(14, 16), kinds, async (seed, bits, kind) => {
        const model = new Model(seed, 2 ** bits, kind);
        await model.time.run(model.storage.open());
        for (let step = 0; step < 40; step += 1) {
          await model.write(1 + model.below(60));
          if (model.below(3) > 0) continue;
          const from = model.below(slotsCount);
          const isLast = model.below(4) === 0;
          const range = kind.rangeOf(from, isLast ? undefined : from + 1 + model.below(slotsCount));
          const cursor = model.storage.cursor(range);
          const expected = model.expectedRows(range);
          if (model.below(2) === 0) expect(await model.read(cursor)).to.deep.equal(expected);
          else {
            // Concurrent writes may or may not be visible, but must not affect other rows.
            const written = await model.write(60);
            const found = await model.read(cursor, written);
            expect(found).to.deep.equal(model.expectedRows(range, written));
          }
          if (model.below(4) === 0) await model.time.advance(model.below(2000));
        }
        await model.time.run(model.storage.close());
      }),
      { numRuns: 120 },
    );
  });

  it('waits for a flush when a slot has too many buffered rows to copy in one tick', async () => {
    const { time, storage } = new Model(1, 2 ** 20);
    await time.run(storage.open());
    const place = { slot: 7, hash32: 1, db: 0 };
    const keyOf = (at: number): Buffer => dataKey(place, Buffer.from(`${at}`.padStart(5, '0')));
    const changes = Array.from({ length: 3000 }, (_, at) => ({ key: keyOf(at), row: keyOf(at) }));
    await time.run(storage.batch(changes, false));
    const cursor = storage.cursor(slotRange(0, 16384));
    let count = 0;
    for (;;) {
      const page = await time.run(cursor.next(500));
      if (page.length === 0) break;
      for (const { key } of page) expect(key.equals(keyOf(count++))).to.equal(true);
    }
    expect(count).to.equal(3000);
    await time.run(storage.close());
  });
});
