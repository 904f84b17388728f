/**
 * Model-based crash test for `BufferedStorage`. The model records every state that storage has been
 * in. The recovered state must be one of them, and must include every write that was acknowledged
 * as durable.
 */
import { expect } from 'chai';
import * as fc from 'fast-check';
import { mapKey } from '../../../lib/base/bytes.ts';
import { noop } from '../../../lib/base/maybe-promise.ts';
import { sleepFor } from '../../../lib/base/runtime/interfaces.ts';
import { BufferedStorage } from '../../../lib/storage/engine/log/buffered-storage.ts';
import type { Cursor, OpenResult, RowChange } from '../../../lib/storage/engine/storage.ts';
import { SimStorage } from '../../sim/sim-storage.ts';
import { VirtualTime } from '../../sim/virtual-time.ts';

const keysCount = 12;
const bufferBytes = 2 ** 12;
const exitKinds = ['process', 'power', 'stop'] as const;
const everything = { from: Buffer.of(0), to: Buffer.of(255) };

/**
 * A simulated disk that can falsely report data loss on open, which makes recovery replay older log
 * frames.
 */
class LossReportingDisk extends SimStorage {
  reportsLoss = false;

  override async open(): Promise<OpenResult> {
    const notes = await super.open();
    const dropped = this.reportsLoss ? ['something may be missing'] : [];
    this.reportsLoss = false;
    return { ...notes, dropped };
  }
}

class Model {
  readonly time: VirtualTime;
  readonly disk: LossReportingDisk;
  readonly #random;
  #generation = 0;
  #storage: BufferedStorage;
  /** Every state since the last start, serialized, oldest first. */
  #states = [''];
  #rows = new Map<string, string>();
  /** Indexes into `#states` of the last acknowledged state and the last synced state. */
  #written = 0;
  #synced = 0;
  #count = 0;

  constructor(seed: number) {
    this.time = new VirtualTime(seed);
    this.#random = this.time.stream('model');
    this.disk = new LossReportingDisk(this.time.timers(), this.time.random);
    this.#storage = this.#createStorage();
  }

  /** Lets the deletion of a log segment overlap with later writes and crashes. */
  slowDownRemovals(): void {
    const { files } = this.disk;
    const remove = files.remove.bind(files);
    files.remove = async (name) => {
      const generation = this.#generation;
      await sleepFor(this.time.timers(), this.below(200));
      if (generation === this.#generation) await remove(name);
      else await new Promise(noop);
    };
  }

  below(count: number): number {
    return this.#random.below(count);
  }

  /**
   * Opens storage, checks that it recovered a known state no older than `#written`, and continues
   * from that state.
   */
  async start(): Promise<void> {
    this.#storage = this.#createStorage();
    const reportsLoss = this.below(2) === 0;
    this.disk.reportsLoss = reportsLoss;
    const { dropped } = await this.time.run(this.#storage.open());
    expect(dropped).to.have.length(reportsLoss ? 1 : 0);
    this.#rows = await this.#read(this.#storage.cursor(everything));
    const found = serialize(this.#rows);
    const at = this.#states.lastIndexOf(found);
    expect(at, `${found} after ${this.#written} of\n${this.#states.join('\n')}\n`).to.be.at.least(
      this.#written,
    );
    this.#states = [found];
    this.#written = 0;
    this.#synced = 0;
  }

  /** Starts a process and crashes it, possibly in the middle of recovery. */
  async crashDuringStart(): Promise<void> {
    this.disk.reportsLoss = this.below(2) === 0;
    void this.#createStorage().open();
    await this.time.advance(this.below(60));
    this.#crash(this.below(2) === 0 ? 'process' : 'power');
  }

  write(sync: boolean): Promise<void> {
    return this.time.run(this.#writeBatch(sync));
  }

  async #writeBatch(sync: boolean): Promise<void> {
    const generation = this.#generation;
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
    this.#states.push(serialize(this.#rows));
    const at = this.#states.length - 1;
    await this.#storage.batch(changes, sync);
    if (generation !== this.#generation) return;
    this.#written = at;
    if (sync) this.#synced = at;
  }

  async sync(): Promise<void> {
    const at = this.#written;
    await this.time.run(this.#storage.sync());
    this.#synced = Math.max(this.#synced, at);
  }

  /**
   * Checks that a point read returns the latest row and that a cursor sees the state at its
   * creation.
   */
  async checkReads(): Promise<void> {
    const cursor = this.#storage.cursor(everything);
    const expected = this.#states.at(-1);
    const key = `k${this.below(keysCount)}`;
    const row = await this.time.run(this.#storage.get(Buffer.from(key)));
    expect(row?.toString()).to.equal(this.#rows.get(key));
    if (this.below(2) === 0) await this.write(false);
    expect(serialize(await this.#read(cursor))).to.equal(expected);
  }

  async end(kind: 'process' | 'power' | 'stop'): Promise<void> {
    if (kind === 'stop') {
      await this.time.run(this.#storage.close());
      this.#synced = this.#written;
      // A clean shutdown must also survive a later power failure.
      this.#crash('power');
      return;
    }
    // A batch that is in flight during the crash may or may not survive.
    if (this.below(2) === 0) this.#writeBatch(false).catch(noop);
    await this.time.advance(this.below(8));
    this.#crash(kind);
  }

  #crash(kind: 'process' | 'power'): void {
    this.#generation += 1;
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

  #createStorage(): BufferedStorage {
    const generation = this.#generation;
    const system = this.time.system(() => generation === this.#generation);
    // These small limits make the engine reopen frequently.
    return new BufferedStorage(this.disk, system, {
      bufferBytes,
      maxManifestBytes: bufferBytes / 4,
      checkIntervalMs: 5,
    });
  }
}

/** Serializes a state. Each value is a unique number padded with dots, which are stripped here. */
function serialize(rows: ReadonlyMap<string, string>): string {
  const texts = [...rows].map(([key, row]) => `${key}=${row.replace(/\.+/, '')}`);
  return texts.sort().join(' ');
}

describe('BufferedStorage crash recovery', () => {
  it('recovers a consistent state that includes every durably acknowledged write', async () => {
    await fc.assert(
      fc.property(fc.nat(2 ** 31), async (seed) => {
        const model = new Model(seed);
        if (seed % 2 === 0) model.slowDownRemovals();
        for (let generation = 0; generation < 5; generation += 1) {
          await model.start();
          for (let step = 5 + model.below(60); step > 0; step -= 1) {
            const action = model.below(12);
            if (action === 0) await model.checkReads();
            else if (action === 1) await model.sync();
            else await model.write(action === 2);
          }
          await model.end(exitKinds[model.below(exitKinds.length)] ?? 'stop');
          if (model.below(3) === 0) await model.crashDuringStart();
        }
        await model.start();
      }),
      { numRuns: 400 },
    );
  });

  it('survives a crash during the replay of a log that was never synced', async () => {
    await fc.assert(
      fc.property(fc.nat(2 ** 31), async (seed) => {
        const model = new Model(seed);
        await model.start();
        for (let count = 0; count < 4; count += 1) await model.write(false);
        await model.end('process');
        await model.crashDuringStart();
        await model.start();
      }),
      { numRuns: 1000 },
    );
  });
});
