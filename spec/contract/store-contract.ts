/** Contract tests for `Store` on top of any undamaged `Storage` implementation. */
import { expect } from 'chai';
import { andThen, type Deferred } from '../../lib/base/maybe-promise.ts';
import type { System } from '../../lib/base/runtime/interfaces.ts';
import type { StoreChange } from '../../lib/storage/engine/batch-row.ts';
import { cleanupIndexKey, dataKey, nodeMetadataKey } from '../../lib/storage/engine/keys.ts';
import { buildChecksummedRow, rowBodyEnd, rowBodyStart } from '../../lib/storage/engine/row.ts';
import { Store, type StoreOptions } from '../../lib/storage/engine/store.ts';
import { captureErrorCode, type StorageHarness } from './storage-contract.ts';

export const storeOptions: StoreOptions = {
  appendfsync: 'everysec',
  ballastBytes: 64 * 1024,
  lastTimestamp: () => 0,
  background: { slice: () => Promise.resolve() },
  /** The first byte of each value selects the counter to increment. */
  startRecount: async () => ({
    visit: (_key, row, count, isIntact) => {
      if (isIntact) count(row[rowBodyStart] ?? 0, 1);
    },
    end: () => undefined,
  }),
  onFence: () => undefined,
};

export function testDataKey(name: string): Buffer {
  const hash32 = [...name].reduce((hash, letter) => hash * 31 + letter.charCodeAt(0), 7) % 2 ** 32;
  return dataKey({ slot: hash32 % 16384, hash32, db: 0 }, Buffer.from(name));
}

export function checksummedRow(key: Buffer, value: string, { hashes }: System): Buffer {
  const body = Buffer.from(value);
  return buildChecksummedRow(key, body.length, (target, at) => target.set(body, at), hashes.crc32);
}

/** Writes values by name and tracks the previous row that each write replaces. */
export class TestStoreWriter {
  readonly store: Store;
  readonly #system: System;
  readonly rows = new Map<string, Buffer>();

  constructor(store: Store, system: System, rows: ReadonlyMap<string, Buffer> = new Map()) {
    this.store = store;
    this.#system = system;
    this.rows = new Map(rows);
  }

  change(name: string, value: string | undefined): StoreChange {
    const key = testDataKey(name);
    const previous = this.rows.get(name);
    const row = value === undefined ? undefined : checksummedRow(key, value, this.#system);
    if (row === undefined) this.rows.delete(name);
    else this.rows.set(name, row);
    return { key, row, previous };
  }

  write(name: string, value: string | undefined): Deferred<void> {
    return this.store.write([this.change(name, value)]);
  }
}

export function rowText(row: Buffer | undefined): string | undefined {
  return row?.toString('utf8', rowBodyStart, rowBodyEnd(row));
}

export function storeContract(name: string, make: () => Promise<StorageHarness>): void {
  describe(`Store contract: ${name}`, () => {
    let harness: StorageHarness;
    let store: Store;
    let writer: TestStoreWriter;
    /**
     * Every store opened by the test, including those abandoned to simulate a crash. An unclosed
     * store would run forever.
     */
    let stores: Store[] = [];
    const start = (options: Partial<StoreOptions> = {}): Store => {
      store = new Store(harness.storage, harness.system, { ...storeOptions, ...options });
      stores.push(store);
      writer = new TestStoreWriter(store, harness.system, writer?.rows);
      return store;
    };
    const restart = async (stop?: { epoch: number; lastTimestamp: number }) => {
      await harness.run(store.close(stop));
      return harness.run(start().open());
    };
    const read = async (key: string): Promise<string | undefined> =>
      rowText(await harness.run(store.get(testDataKey(key))));

    beforeEach(async () => {
      harness = await make();
      stores = [];
      start();
      writer = new TestStoreWriter(store, harness.system);
    });
    afterEach(async () => {
      for (const opened of stores) await harness.run(opened.close());
      await harness.end();
    });

    it('creates an empty, intact store without a clean-shutdown marker', async () => {
      const report = await harness.run(store.open());
      expect(report).to.deep.equal({
        created: true,
        lastBatch: 0,
        ceiling: 0,
        lost: 0,
        problems: [],
        marker: undefined,
      });
      expect(store.state).to.equal('checking');
      expect(await harness.run(store.verified)).to.deep.equal({ intact: true });
      expect(store.state).to.equal('ok');
    });

    it('reads back committed writes and deletes', async () => {
      await harness.run(store.open());
      await harness.run(writer.write('k', 'value'));
      expect(await read('k')).to.equal('value');
      expect(await read('other')).to.equal(undefined);
      await harness.run(writer.write('k', undefined));
      expect(await read('k')).to.equal(undefined);
    });

    it('groups many concurrent writes into a few batches', async () => {
      await harness.run(store.open());
      await harness.run(store.verified);
      const before = store.batches;
      const writes = Array.from({ length: 500 }, (_, index) => writer.write(`k${index}`, 'v'));
      await harness.run(Promise.all(writes));
      expect(store.batches - before).to.be.at.most(2);
      expect(store.records).to.equal(500);
    });

    it('limits the batch size and commits an oversized write in its own batch', async () => {
      await harness.run(store.open());
      await harness.run(store.verified);
      const before = store.batches;
      const big = 'x'.repeat(1_500_000);
      const writes = [writer.write('a', 'v'), writer.write('big', big), writer.write('b', 'v')];
      const many = Array.from({ length: 2500 }, (_, index) => writer.write(`k${index}`, 'v'));
      await harness.run(Promise.all([...writes, ...many]));
      expect(store.batches - before).to.be.within(4, 6);
      expect(await read('big')).to.equal(big);
    });

    it('resolves the writes of a batch in order and within one tick', async () => {
      await harness.run(store.open());
      const settled: number[] = [];
      const ticks = new Set<number>();
      let tick = 0;
      const writes = Array.from({ length: 50 }, (_, index) => {
        const write = writer.write('same', `v${index}`);
        write.listen(
          () => {
            settled.push(index);
            ticks.add(tick);
            void Promise.resolve().then(() => {
              tick += 1;
            });
          },
          () => undefined,
        );
        return write;
      });
      await harness.run(Promise.all(writes));
      expect(settled).to.deep.equal(Array.from({ length: 50 }, (_, index) => index));
      expect(ticks.size).to.equal(1);
      expect(await read('same')).to.equal('v49');
    });

    it('acknowledges a write only once it is readable', async () => {
      await harness.run(store.open());
      const seen = writer.write('k', 'v').then(() => andThen(store.get(testDataKey('k')), rowText));
      expect(await harness.run(seen)).to.equal('v');
    });

    it('applies counter updates in write order and preserves them across restarts', async () => {
      await harness.run(store.open());
      store.write([], [{ index: 3, add: 5 }]);
      store.write([], [{ index: 3, reset: true }]);
      store.write(
        [],
        [
          { index: 3, add: 1 },
          { index: 9, add: 2 },
        ],
      );
      await harness.run(store.sync());
      expect([store.counter(3), store.counter(9), store.counter(1)]).to.deep.equal([1, 2, 0]);
      await harness.run(store.close());
      start();
      await harness.run(store.open());
      expect([store.counter(3), store.counter(9)]).to.deep.equal([1, 2]);
    });

    it('corrects counters during the background scan without reporting data loss', async () => {
      await harness.run(store.open());
      await harness.run(
        store.write([writer.change('k', 'Av'), writer.change('l', 'Bv')], [{ index: 65, add: 7 }]),
      );
      await restart();
      expect(await harness.run(store.verified)).to.deep.equal({ intact: true });
      await harness.run(store.sync());
      expect([store.counter(65), store.counter(66)]).to.deep.equal([1, 1]);
      expect(store.lostRecords).to.equal(0);
    });

    it('preserves a counter reset that occurs during the background scan', async () => {
      await harness.run(store.open());
      await harness.run(store.write([writer.change('k', 'Av')], [{ index: 65, add: 7 }]));
      await harness.run(store.close());
      let counted = (): void => undefined;
      const scanning = new Promise<void>((resolve) => {
        counted = resolve;
      });
      start({
        startRecount: async () => ({
          visit: (_key, row, count) => {
            counted();
            count(row[rowBodyStart] ?? 0, 1);
          },
          end: () => undefined,
        }),
      });
      await harness.run(store.open());
      await harness.run(scanning);
      await harness.run(store.write([], [{ index: 65, reset: true }]));
      await harness.run(store.verified);
      await harness.run(store.sync());
      expect(store.counter(65)).to.equal(0);
    });

    it('continues batch numbering and passes verification across restarts', async () => {
      await harness.run(store.open());
      for (let round = 0; round < 5; round += 1) {
        for (let index = 0; index < 20; index += 1) writer.write(`k${index}`, `v${round}`);
        writer.write(`k${round}`, undefined);
        store.write([
          {
            key: nodeMetadataKey('fact'),
            row: checksummedRow(nodeMetadataKey('fact'), 'x', harness.system),
            previous: undefined,
          },
          {
            key: cleanupIndexKey('expires', round, testDataKey('k')),
            row: Buffer.alloc(0),
            previous: undefined,
          },
        ]);
        await harness.run(store.sync());
        const { lastBatch } = store;
        const report = await restart();
        expect(report).to.include({ created: false, lost: 0 });
        expect(report.lastBatch).to.be.at.least(lastBatch);
        expect(report.problems).to.deep.equal([]);
        expect(await harness.run(store.verified)).to.deep.equal({ intact: true });
      }
      expect(store.records).to.equal(19);
    });

    it('returns the clean-shutdown marker only on the next startup', async () => {
      await harness.run(store.open());
      await harness.run(writer.write('k', 'v'));
      const nonce = store.bootNonce;
      const report = await restart({ epoch: 77, lastTimestamp: 2 ** 50 + 1 });
      expect(report.marker).to.deep.equal({
        epoch: 77,
        lastBatch: report.lastBatch,
        lastTimestamp: 2 ** 50 + 1,
        bootNonce: nonce,
      });
      // Let the abandoned store finish its writes first, or it would reopen the storage.
      await harness.run(store.verified);
      await harness.run(harness.storage.close());
      start();
      expect((await harness.run(store.open())).marker).to.equal(undefined);
    });

    it('persists a clock ceiling above every issued timestamp', async () => {
      let lastTimestamp = 0;
      start({ lastTimestamp: () => lastTimestamp });
      await harness.run(store.open());
      for (const timestamp of [1000 * 4096, 100_000 * 4096, 100_001 * 4096]) {
        lastTimestamp = timestamp;
        await harness.run(writer.write('k', 'v'));
      }
      const report = await restart();
      expect(report.ceiling).to.be.within(lastTimestamp + 1, lastTimestamp + 10_000 * 4096);
    });

    it('commits pending writes on close and rejects later operations', async () => {
      await harness.run(store.open());
      const write = writer.write('k', 'v');
      const closed = store.close();
      const late = writer.write('l', 'v');
      await harness.run(closed);
      await harness.run(write);
      expect(await captureErrorCode(() => late)).to.equal('closed');
      expect(await captureErrorCode(() => store.get(testDataKey('k')))).to.equal('closed');
      expect(await captureErrorCode(() => store.sync())).to.equal('closed');
      start();
      await harness.run(store.open());
      expect(await read('k')).to.equal('v');
      expect(await read('l')).to.equal(undefined);
    });
  });
}
