/**
 * What a crash leaves of a buffered storage, against a model that knows every state that the map has
 * ever had: it must be one of these, none older than what was promised.
 */
import { expect } from 'chai';
import fc from 'fast-check';
import { mapKey } from '../../../lib/base/bytes.ts';
import { nothing } from '../../../lib/base/later.ts';
import { BufferedStorage } from '../../../lib/storage/engine/log/buffered-storage.ts';
import type { Cursor, OpenNotes, RowChange } from '../../../lib/storage/engine/storage.ts';
import { SimStorage } from '../../sim/sim-storage.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const keysCount = 12;
const bufferBytes = 2 ** 12;
const ends = ['process', 'power', 'stop'] as const;
const everything = { from: Buffer.of(0), to: Buffer.of(255) };

/** At times it says that it has dropped something, so that the log is read further back. */
class DoubtfulDisk extends SimStorage {
  doubts = false;

  override async open(): Promise<OpenNotes> {
    const notes = await super.open();
    const dropped = this.doubts ? ['something may be missing'] : [];
    this.doubts = false;
    return { ...notes, dropped };
  }
}

class Model {
  readonly time: VirtualTime;
  readonly disk: DoubtfulDisk;
  readonly #random;
  #life = 0;
  #storage: BufferedStorage;
  /** As texts, the newest last. */
  #states = [''];
  #rows = new Map<string, string>();
  /** Indices of states: acknowledged, and on the disk. */
  #written = 0;
  #synced = 0;
  #count = 0;

  constructor(seed: number) {
    this.time = new VirtualTime(seed);
    this.#random = this.time.stream('model');
    this.disk = new DoubtfulDisk(this.time.timers(), this.time.random);
    this.#storage = this.#process();
  }

  below(count: number): number {
    return this.#random.below(count);
  }

  /** The map is what it was at one moment, not before `#written`; it goes on from there. */
  async start(): Promise<void> {
    this.#storage = this.#process();
    const doubts = this.below(2) === 0;
    this.disk.doubts = doubts;
    const { dropped } = await this.time.run(this.#storage.open());
    expect(dropped).to.have.length(doubts ? 1 : 0);
    this.#rows = await this.#read(this.#storage.cursor(everything));
    const found = textOf(this.#rows);
    const at = this.#states.lastIndexOf(found);
    expect(at, `${found} after ${this.#written} of\n${this.#states.join('\n')}\n`).to.be.at.least(
      this.#written,
    );
    this.#states = [found];
    this.#written = 0;
    this.#synced = 0;
  }

  /** A process that may not get as far as to serve. */
  async tryToStart(): Promise<void> {
    this.disk.doubts = this.below(2) === 0;
    void this.#process().open();
    await this.time.advance(this.below(60));
    this.#die(this.below(2) === 0 ? 'process' : 'power');
  }

  write(sync: boolean): Promise<void> {
    return this.time.run(this.#begin(sync));
  }

  async #begin(sync: boolean): Promise<void> {
    const life = this.#life;
    const changes: RowChange[] = [];
    const size = this.below(20) === 0 ? bufferBytes : this.below(300);
    for (let count = 1 + this.below(4); count > 0; count -= 1) {
      const key = `k${this.below(keysCount)}`;
      this.#count += 1;
      const row = this.below(4) === 0 ? undefined : `${this.#count}`.padEnd(size, '.');
      changes.push({ key: Buffer.from(key), row: row === undefined ? row : Buffer.from(row) });
      if (row === undefined) this.#rows.delete(key);
      else this.#rows.set(key, row);
    }
    this.#states.push(textOf(this.#rows));
    const at = this.#states.length - 1;
    await this.#storage.batch(changes, sync);
    if (life !== this.#life) return;
    this.#written = at;
    if (sync) this.#synced = at;
  }

  async sync(): Promise<void> {
    const at = this.#written;
    await this.time.run(this.#storage.sync());
    this.#synced = Math.max(this.#synced, at);
  }

  /** A cursor shows the moment in which it was made, and a read the newest row. */
  async look(): Promise<void> {
    const cursor = this.#storage.cursor(everything);
    const expected = this.#states.at(-1);
    const key = `k${this.below(keysCount)}`;
    const row = await this.time.run(this.#storage.get(Buffer.from(key)));
    expect(row?.toString()).to.equal(this.#rows.get(key));
    if (this.below(2) === 0) await this.write(false);
    expect(textOf(await this.#read(cursor))).to.equal(expected);
  }

  async end(kind: 'process' | 'power' | 'stop'): Promise<void> {
    if (kind === 'stop') {
      await this.time.run(this.#storage.close());
      this.#synced = this.#written;
      // The machine may go down any time later.
      this.#die('power');
      return;
    }
    // One that is under way may be there or not.
    if (this.below(2) === 0) this.#begin(false).catch(nothing);
    await this.time.advance(this.below(8));
    this.#die(kind);
  }

  #die(kind: 'process' | 'power'): void {
    this.#life += 1;
    this.disk.crash(kind);
    if (kind === 'power') this.#written = this.#synced;
  }

  async #read(cursor: Cursor): Promise<Map<string, string>> {
    const rows = new Map<string, string>();
    for (;;) {
      const page = await this.time.run(cursor.next(5));
      if (page.length === 0) break;
      for (const { key, value } of page) if (key[0] === 0x6b) rows.set(mapKey(key), `${value}`);
    }
    await this.time.run(cursor.close());
    return rows;
  }

  #process(): BufferedStorage {
    const life = this.#life;
    const system = this.time.system(() => life === this.#life);
    // The engine is opened again every now and then.
    return new BufferedStorage(this.disk, system, {
      bufferBytes,
      historyBytesMax: bufferBytes / 4,
      lookEveryMs: 5,
    });
  }
}

/** Every row has a number of its own, and is filled up with points. */
function textOf(rows: ReadonlyMap<string, string>): string {
  const texts = [...rows].map(([key, row]) => `${key}=${row.replace(/\.+/, '')}`);
  return texts.sort().join(' ');
}

describe('a buffered storage that crashes', () => {
  it('finds a moment again that is not older than what it has promised', async () => {
    await fc.assert(
      fc.asyncProperty(fc.nat(2 ** 31), async (seed) => {
        const model = new Model(seed);
        for (let life = 0; life < 5; life += 1) {
          await model.start();
          for (let step = 5 + model.below(60); step > 0; step -= 1) {
            const what = model.below(12);
            if (what === 0) await model.look();
            else if (what === 1) await model.sync();
            else await model.write(what === 2);
          }
          await model.end(ends[model.below(ends.length)] ?? 'stop');
          if (model.below(3) === 0) await model.tryToStart();
        }
        await model.start();
      }),
      { numRuns: 100 },
    );
  });
});
